/** Files that only a database writes. SQLite is absent, because it can be copied while it is in use. */
const MARKERS: readonly (readonly [title: string, name: RegExp])[] = [
  ['PostgreSQL', /^PG_VERSION$/],
  ['MySQL or MariaDB', /^(?:ibdata1|aria_log_control)$/],
  ['MongoDB', /^WiredTiger\.turtle$/],
  ['Redis', /\.aof\.manifest$/],
  ['LevelDB or RocksDB', /^MANIFEST-\d{6,}$/],
  ['H2', /\.(?:mv|h2)\.db$/],
  ['Derby', /^logmirror\.ctrl$/],
  ['LMDB', /^(?:lock\.mdb|.+\.mdb-lock)$/],
  ['Badger', /^KEYREGISTRY$/],
  ['Bolt', /\.bolt(?:db)?$/],
  ['DuckDB', /\.duckdb$/],
  ['Lucene', /^segments_[\da-z]{1,6}$/],
]

/** Returns the database that a file belongs to, if its name says so. @param path with forward slashes */
export function databaseOfFile(path: string): string | undefined {
  const name = path.slice(path.lastIndexOf('/') + 1)
  return MARKERS.find(([, marker]) => marker.test(name))?.[0]
}
