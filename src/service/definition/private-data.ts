/*
 * Finds the dumps, data, server code and settings that lie in a static site's folder without being part of the site.
 * This module must not depend on Node.js, because the dashboard also uses it in the browser to pack directories.
 */
import type { ReadableFile } from './credential-content.ts'
import { findServerCode } from './server-code.ts'
import {
  findLinks,
  findOwnHosts,
  findReferences,
  isMarkdown,
  isPageOrAsset,
  SiteReferences,
} from './site-references.ts'

export interface SiteLayout {
  /** The site's folder in the bundle, with a final slash. It is empty if the whole bundle is the site. */
  prefix: string
  /** The manifest's `files`. */
  listed: readonly string[]
  /** Whether a build has written the site's folder. */
  isBuilt: boolean
  /** The hosts that the deploy gives the site. */
  hosts?: readonly string[] | undefined
}

export interface PrivateData {
  /** The paths that the site must not publish. */
  hidden: string[]
  /** The paths that are published although no reference certainly leads to them. */
  guessed: string[]
}

/**
 * Decides what it takes to publish a file that `files` does not name.
 * - `program`: nothing publishes it, because a page that refers to `contact.php` wants to run it.
 * - `dump`: a link on an HTML page.
 * - `source`: its name in a page, script or style sheet. Markdown does not count, because a README links to the project's files.
 * - `data`: any reference, even a computed one, or being part of a build's output.
 */
type DataKind = 'program' | 'dump' | 'source' | 'data'

/** The types that browsers show, play or run. Libraries often load these by paths that appear nowhere in the site. */
const BROWSER_NAME = new RegExp(
  `\\.(${[
    'x?html?|md|markdown|pdf|epub|css|s[ac]ss|less|xslt?|webmanifest|rss|atom|ics|pub|asc|sig',
    '[cm]?js|[jt]sx|ts|vue|wasm|swf|bcmap|ftl|pf_\\w+|pagefind',
    'a?png|jpe?g|jfif|gif|webp|avif|jxl|heic|svgz?|ico|cur|bmp|tiff?|dzi|lottie|riv|woff2?|[ot]tf|ttc|eot|pfb|fnt',
    'mp[34d]|m4[asv]|m3u8?|webm|og[agv]|opus|wav|flac|aac|midi?|mov|vtt|srt',
    'gl(b|tf|sl)|wgsl|vert|frag|obj|mtl|fbx|stl|usdz|drc|ktx2?|basis|dds|hdr|exr|atlas|bin|pck|unityweb|pbf|mvt|pmtiles',
  ].join('|')})$`,
  'i',
)
const PROGRAM_NAME = /\.(php\d?|phtml|cgi|jsp|aspx?|cshtml)(\.(dist|sample|example|txt))?$/i
const SOURCE_NAME =
  /\.(pyc?|rb|go|rs|java|kt|cs|pl|exs?|sh|ps1|bat|tf|tfvars(\.json)?|hcl|ini|toml|conf|cfg|config|(js|mjs|cjs|css|ts)\.map)$|(^|\/)((env|secrets?|credentials)(\.[^/]*)?|(Docker|Make|Proc|Gem|Caddy)file[^/]*|(docker-)?compose[^/]*\.ya?ml|(_?config|settings|database|application)\.ya?ml)$/i
const DUMP_NAME =
  /\.(sql|pgsql|dump|dmp|pgdump|bak|backup|old|orig|bson|rdb|aof|mdb|accdb|duckdb|(sqlite3?|db3?)(-wal|-shm|-journal)?|log([.-][\d.-]+)?)$|(^|\/)(error_log|access_log|nohup\.out)$|(backup|dump)[^/]*\.(zip|tar|tgz|7z|rar)$|~$/i
/** A site serves `prices.csv.gz` in place of `prices.csv`. */
const COMPRESSED = /\.(gz|br|bz2|xz|zst)$/i
/** Browsers and other programs ask for these by convention, or they only describe the site's own code. */
const CONVENTIONAL_NAME =
  /(^|\/)(([\w-]*[.-])?manifest|package(-lock)?|[jt]sconfig[\w.]*|composer|openapi|swagger|feed|index|version|sellers)\.json$|(^|\/)((robots|(app-)?ads|humans|security|llms(-full)?|[\da-f]{32})\.txt|(sitemap[\w-]*|feed|rss|atom|index|browserconfig|opensearch|BingSiteAuth)\.xml|(openapi|swagger)\.ya?ml|admin\/config\.yml|CNAME|LICEN[CS]E(\.txt)?|apple-app-site-association)$/i
/** Sphinx puts the files that its pages offer into these folders. */
const DOWNLOADS = /(^|\/)_(downloads|sources)\//
/** The server hides dotfiles, and `.well-known` exists in order to be public. */
const DOT_PATH = /(^|\/)\./

/** Names that say nothing about the content, so that the file's first line decides. */
const NEUTRAL_NAME = /(^|\/)[^./]+$|\.(txt|dat|data|out|bin|xml|env)$/i
const DUMP_START = /^(SQLite format 3\0|PGDMP|(--\r?\n)?-- (PostgreSQL database|MySQL|MariaDB) (cluster )?dump)/
/** A page, a feed, a sitemap, or the texture that a 3D engine keeps in an `.env` file. */
const PUBLIC_START = /^\s*(<[?!][^>]*>\s*)*<(html|rss|feed|urlset|sitemapindex)\b|^[\u0086\ufffd]\p{Cc}/iu
const START_LENGTH = 1_024
/** The files in which a site usually gives its own address. */
const HAS_OWN_HOST = /^(CNAME|index\.html|[^/]+\.xml)$/
const READ_BYTES_MAX = 16 * 2 ** 20

const BUILD_FOLDER = /^(_site|dist|build|out)$/

/** Whether a folder's name says that a build has written it. */
export function isBuildFolder(name: string): boolean {
  return BUILD_FOLDER.test(name)
}

/**
 * Sorts out the files of a site that are not of a type that browsers use.
 * @param files the bundle's files
 */
export async function findPrivateData(files: readonly ReadableFile[], layout: SiteLayout): Promise<PrivateData> {
  const served = files
    .filter(({ path }) => path.startsWith(layout.prefix))
    .map((file) => ({ ...file, path: file.path.slice(layout.prefix.length) }))
    .filter(({ path }) => !DOT_PATH.test(path))
  const serverCode = new Set((await findServerCode(served, '')).map(({ path }) => path))

  const unconfirmed = new Map<ReadableFile, DataKind>()
  for (const file of served) {
    const kind = await kindOf(file, serverCode.has(file.path))
    const isOutput = kind === 'data' && layout.isBuilt
    if (kind !== undefined && !isOutput && !isListed(layout.prefix + file.path, layout)) unconfirmed.set(file, kind)
  }
  if (unconfirmed.size === 0) return { hidden: [], guessed: [] }

  const hosts = [...(layout.hosts ?? [])]
  for (const file of served.filter(({ path }) => HAS_OWN_HOST.test(path)))
    hosts.push(...new Set(findOwnHosts(file.path, await textOf(file))))

  const existing = served.flatMap(({ path }) => [path, path.replace(COMPRESSED, '')])
  const references = {
    program: new SiteReferences([], []),
    dump: new SiteReferences(existing, hosts),
    source: new SiteReferences(existing, hosts),
    data: new SiteReferences(existing, hosts),
  }
  const candidates = [...unconfirmed]
  let unread = served.filter((file) => !unconfirmed.has(file))

  // A data file that belongs to the site may list further ones.
  while (unread.length > 0) {
    for (const file of unread.filter(({ path }) => isPageOrAsset(path))) {
      const text = await textOf(file)
      const found = findReferences(file.path, text)

      references.dump.add(file.path, findLinks(file.path, text))
      references.data.add(file.path, found)
      if (!isMarkdown(file.path)) references.source.add(file.path, found)
    }

    unread = [...unconfirmed].flatMap(([file, kind]) => (useOf(file.path, kind, references[kind]) ? file : []))
    for (const file of unread) unconfirmed.delete(file)
  }

  const pathsWith = (use: Use): string[] =>
    candidates
      .filter(([{ path }, kind]) => useOf(path, kind, references[kind]) === use)
      .map(([{ path }]) => layout.prefix + path)
      .sort()
  return { hidden: pathsWith(undefined), guessed: pathsWith('guessed') }
}

/** Returns the line that publishes a file. It names none, because each may be a secret. @param listed the value of `files` that applies now */
export function publishingLine(listed: readonly string[]): string {
  const roots = listed.some((entry) => !entry.startsWith('!')) ? listed : ['.', ...listed]
  const entries = [...roots, 'PATH'].map((entry) => JSON.stringify(entry))

  return `"files": [${entries.join(', ')}]`
}

async function textOf(file: ReadableFile): Promise<string> {
  return file.sizeBytes > READ_BYTES_MAX ? '' : file.text()
}

/** Returns undefined for a file that is always published. */
async function kindOf(file: ReadableFile, isServerCode: boolean): Promise<DataKind | undefined> {
  const name = file.path.replace(COMPRESSED, '')
  if (DUMP_NAME.test(name)) return 'dump'
  if (DOWNLOADS.test(name) || CONVENTIONAL_NAME.test(name)) return undefined
  if (PROGRAM_NAME.test(name)) return 'program'
  if (isServerCode) return 'source'

  const start = NEUTRAL_NAME.test(file.path) ? (await textOf(file)).slice(0, START_LENGTH) : ''
  if (DUMP_START.test(start)) return 'dump'
  if (BROWSER_NAME.test(name) || PUBLIC_START.test(start)) return undefined
  return SOURCE_NAME.test(name) ? 'source' : 'data'
}

/** Naming the site's own folder says nothing about the files in it, but naming one of its subfolders does. */
function isListed(path: string, { prefix, listed }: SiteLayout): boolean {
  return listed.some((entry) => {
    const named = entry.normalize('NFC').replace(/^\.\/|\/$/g, '')
    return path === named || (path.startsWith(`${named}/`) && named.startsWith(prefix))
  })
}

type Use = 'certain' | 'guessed' | undefined

function useOf(path: string, kind: DataKind, references: SiteReferences): Use {
  const uncompressed = path.replace(COMPRESSED, '')
  if (references.leadsTo(path) || references.leadsTo(uncompressed)) return 'certain'
  if (kind === 'dump') return undefined

  if (references.mayName(path) || references.mayName(uncompressed)) return 'guessed'
  return kind === 'data' && references.mayCompute(uncompressed) ? 'guessed' : undefined
}
