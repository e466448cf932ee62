/*
 * Finds the dumps, databases, logs and data files that lie in a static site's folder without being part of the site.
 * This module must not depend on Node.js, because the dashboard also uses it in the browser to pack directories.
 */
import type { ReadableFile } from './credential-content.ts'
import { findReferences, isPageOrAsset, SiteReferences } from './site-references.ts'

export interface SiteLayout {
  /** The site's folder in the bundle, with a final slash. It is empty if the whole bundle is the site. */
  prefix: string
  /** The manifest's `files`. */
  listed: readonly string[]
  /** Whether a build has written the site's folder. */
  isBuilt: boolean
}

/** A `dump` is a database, a dump or a log. Sites rarely publish those, whereas many read `data`. */
type DataKind = 'dump' | 'data'

const DUMP_NAME =
  /\.(sql|pgsql|dump|dmp|pgdump|bak|backup|old|orig|bson|rdb|aof|mdb|accdb|duckdb|(sqlite3?|db3?)(-wal|-shm|-journal)?|log([.-][\d.-]+)?)$|(^|\/)(error_log|access_log|nohup\.out)$|(backup|dump)[^/]*\.(zip|tar|tgz|7z|rar)$|~$/i
const DATA_NAME = /\.(csv|tsv|xls[xmb]?|ods|json|jsonl|ndjson|parquet|dbf|mbox|vcf|ldif|har|zip|tar|tgz|7z|rar)$/i
/** A site serves `prices.csv.gz` in place of `prices.csv`. */
const COMPRESSED = /\.(gz|br|bz2|xz|zst)$/i
/** Browsers and other programs ask for these by convention, or they only describe the site's own code. */
const CONVENTIONAL_NAME =
  /(^|\/)(([\w-]*[.-])?manifest|package(-lock)?|[jt]sconfig[\w.]*|composer|openapi|swagger|feed|index|version|sellers)\.json$/i
/** The server hides dotfiles, and `.well-known` exists in order to be public. */
const DOT_PATH = /(^|\/)\./

/** Names that say nothing about the content, so that the file's first line decides. */
const NEUTRAL_NAME = /(^|\/)[^./]+$|\.(txt|dat|data|out)$/i
const DUMP_START = /^(SQLite format 3\0|PGDMP|(--\r?\n)?-- (PostgreSQL database|MySQL|MariaDB) (cluster )?dump)/
const READ_BYTES_MAX = 16 * 2 ** 20

const BUILD_FOLDER = /^(_site|dist|build|out)$/
const NAMES_SHOWN_MAX = 8

/** Whether a folder's name says that a build has written it. */
export function isBuildFolder(name: string): boolean {
  return BUILD_FOLDER.test(name)
}

/**
 * Returns the paths of the data that a site must not publish. A file belongs to the site if `files` names it, or if a page, script or style
 * sheet refers to it. A build's data files belong to it too, but not dumps, because some builds copy every file of the source.
 * @param files the bundle's files
 */
export async function findPrivateData(files: readonly ReadableFile[], layout: SiteLayout): Promise<string[]> {
  const served = files.filter(({ path }) => path.startsWith(layout.prefix) && !DOT_PATH.test(inSite(path, layout)))

  const unconfirmed = new Map<ReadableFile, DataKind>()
  for (const file of served) {
    const kind = await kindOf(file)
    const isOutput = kind === 'data' && layout.isBuilt
    if (kind !== undefined && !isOutput && !isListed(file.path, layout)) unconfirmed.set(file, kind)
  }
  if (unconfirmed.size === 0) return []

  const references = new SiteReferences(served.map(({ path }) => inSite(path, layout).replace(COMPRESSED, '')))
  let unread = served.filter((file) => !unconfirmed.has(file))

  // A data file that belongs to the site may list further ones.
  while (unread.length > 0 && unconfirmed.size > 0) {
    for (const file of unread.filter(({ path, sizeBytes }) => isPageOrAsset(path) && sizeBytes <= READ_BYTES_MAX))
      references.add(inSite(file.path, layout), findReferences(file.path, await file.text()))

    unread = [...unconfirmed].flatMap(([file, kind]) =>
      isUsed(inSite(file.path, layout), kind, references) ? file : [],
    )
    for (const file of unread) unconfirmed.delete(file)
  }
  return Array.from(unconfirmed.keys(), ({ path }) => path).sort()
}

/** Names the files, and the value of `files` that publishes the first. @param listed the value that applies now */
export function privateDataText(paths: readonly string[], listed: readonly string[]): { names: string; line: string } {
  const more = paths.length > NAMES_SHOWN_MAX ? ` and ${paths.length - NAMES_SHOWN_MAX} more` : ''
  const roots = listed.some((entry) => !entry.startsWith('!')) ? listed : ['.', ...listed]
  const entries = [...roots, ...paths.slice(0, 1)].map((entry) => JSON.stringify(entry))

  return { names: paths.slice(0, NAMES_SHOWN_MAX).join(', ') + more, line: `"files": [${entries.join(', ')}]` }
}

function inSite(path: string, { prefix }: SiteLayout): string {
  return path.slice(prefix.length)
}

async function kindOf(file: ReadableFile): Promise<DataKind | undefined> {
  const name = file.path.replace(COMPRESSED, '')
  if (DUMP_NAME.test(name)) return 'dump'
  if (DATA_NAME.test(name)) return CONVENTIONAL_NAME.test(name) ? undefined : 'data'
  if (!NEUTRAL_NAME.test(name)) return undefined

  // Such a file's content is compressed, or too large to read.
  if (name !== file.path || file.sizeBytes > READ_BYTES_MAX) return 'data'
  return DUMP_START.test(await file.text()) ? 'dump' : undefined
}

/** Naming the site's own folder says nothing about the files in it, but naming one of its subfolders does. */
function isListed(path: string, { prefix, listed }: SiteLayout): boolean {
  return listed.some((entry) => {
    const named = entry.normalize('NFC').replace(/^\.\/|\/$/g, '')
    return path === named || (path.startsWith(`${named}/`) && named.startsWith(prefix))
  })
}

/** A dump needs its full name. For other data, a path that a script computes is enough. */
function isUsed(path: string, kind: DataKind, references: SiteReferences): boolean {
  const uncompressed = path.replace(COMPRESSED, '')
  if (references.names(path) || references.names(uncompressed)) return true
  return kind === 'data' && references.mayCompute(uncompressed)
}
