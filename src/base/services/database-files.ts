/* Recognises the files of databases, for backups and for the search outside volumes. Paths have forward slashes. */

/** How much of a file is read to recognise it. */
export const HEAD_BYTES = 128

export interface DatabaseFormat {
  kind: string
  /**
   * `linkable`: one file, which is changed in place and finds its journal through a symbolic link. `files`: a file that
   * is replaced, or has others beside it. `folder`: a whole folder.
   */
  layout: 'linkable' | 'files' | 'folder'
  /** Matches the first bytes, decoded as Latin-1. */
  head: RegExp
  /** Only for formats whose first bytes are not distinctive. The match is the file's path within a `folder`. */
  name?: RegExp
  /** Matches the name of any file that only this database writes, whatever the file holds. */
  marker?: RegExp
  /** Set if a backup gets a consistent snapshot while the database is in use. */
  isCopiedLive?: true
}

const DATABASES: readonly DatabaseFormat[] = [
  { kind: 'SQLite', layout: 'linkable', head: /^SQLite format 3[^ -~\s]/, isCopiedLive: true },
  { kind: 'H2', layout: 'linkable', head: /^(H:\d,block|H2encrypt|-- H2 0\.5\/B)/, marker: /\.(mv|h2)\.db$/ },
  { kind: 'bbolt', layout: 'linkable', head: /^.{16}\xed\xda\f\xed/s, marker: /\.bolt(db)?$/ },
  { kind: 'LMDB', layout: 'files', head: /^.{16}(.{8})?\xde\xc0\xef\xbe/s, marker: /^(lock\.mdb|.+\.mdb-lock)$/ },
  { kind: 'DuckDB', layout: 'files', head: /^.{8}DUCK..[^ -~\s]{6}/s, marker: /\.duckdb$/ },
  // Redis never changes a snapshot, but replaces it.
  { kind: 'Redis', layout: 'files', head: /^(REDIS\d{4}|VALKEY\d{3})/, isCopiedLive: true },
  { kind: 'Redis', layout: 'files', head: /^\*2\r\n\$6\r\nSELECT\r\n/, marker: /\.aof\.manifest$/ },
  { kind: 'HSQLDB', layout: 'files', head: /^#HSQL Database Engine/ },
  {
    kind: 'LevelDB or RocksDB',
    layout: 'folder',
    head: /^MANIFEST-\d+\n$/,
    name: /(^|\/)CURRENT$/,
    marker: /^MANIFEST-\d{6,}$/,
  },
  { kind: 'Badger', layout: 'folder', head: /^Bdgr/, name: /(^|\/)MANIFEST$/, marker: /^KEYREGISTRY$/ },
  { kind: 'Derby', layout: 'folder', head: /^./s, name: /(^|\/)seg0\/c[\da-f]+\.dat$/, marker: /^logmirror\.ctrl$/ },
  { kind: 'PostgreSQL', layout: 'folder', head: /^./s, name: /(^|\/)global\/pg_control$/, marker: /^PG_VERSION$/ },
  {
    kind: 'MySQL or MariaDB',
    layout: 'folder',
    head: /^./s,
    name: /(^|\/)ibdata1$/,
    marker: /^(ibdata1|aria_log_control)$/,
  },
  {
    kind: 'MongoDB',
    layout: 'folder',
    head: /^WiredTiger/,
    name: /(^|\/)WiredTiger\.turtle$/,
    marker: /^WiredTiger\.turtle$/,
  },
  {
    kind: 'Lucene',
    layout: 'folder',
    head: /^\?\xd7l/,
    name: /(^|\/)segments_[\da-z]{1,6}$/,
    marker: /^segments_[\da-z]{1,6}$/,
  },
]

/** Returns the format of a database's main file. @param head the file's first bytes, decoded as Latin-1 */
export function databaseFormatOf(path: string, head: string): DatabaseFormat | undefined {
  return DATABASES.find((format) => format.head.test(head) && (format.name?.test(path) ?? true))
}

/** Returns the database that a file belongs to, if that database must be stopped for a consistent snapshot. */
export function databaseToStopFor(path: string, head: string): string | undefined {
  const name = path.slice(path.lastIndexOf('/') + 1)
  const format = databaseFormatOf(path, head) ?? DATABASES.find(({ marker }) => marker?.test(name))
  return format?.isCopiedLive ? undefined : format?.kind
}
