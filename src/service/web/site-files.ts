import { readFile, stat } from 'node:fs/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { extname, join } from 'node:path'
import type { Readable } from 'node:stream'
import { promisify } from 'node:util'
import { brotliCompress, constants, gzip } from 'node:zlib'
import { LRUCache } from 'lru-cache'
import { contentType } from 'mime-types'
import send from 'send'
import { acceptsEncoding } from '../../base/net/accepts-encoding.ts'
import { isNamedByContent, mayBeNamedByContent } from '../../base/services/hashed-name.ts'
import { SiteIndex } from './site-index.ts'
import type { WebFiles } from './web-server.ts'

/** Where a service's static files are. */
export interface SiteOptions {
  /** Real path of the directory with the static files. */
  folder: string
  /** Real path of the service's folder. */
  serviceFolder: string
  /** Page to serve when no file matches. */
  fallback: string | undefined
  /** The same directory in the previous version. Pages that are already open in a browser may still request its scripts and styles. */
  earlierFolder?: string | undefined
}

const IMMUTABLE = 'public, max-age=31536000, immutable'
/** The browser caches the file but revalidates it on every use. */
const REVALIDATE = 'no-cache'
const TEXT = /^text\/|[/+](json|xml|javascript|wasm)\b|^font\/(ttf|otf)|icon/
const ENCODINGS = [
  { encoding: 'br', suffix: '.br' },
  { encoding: 'gzip', suffix: '.gz' },
] as const
/** Size range for compression. Smaller files gain too little, and larger ones would delay the response. */
const COMPRESSIBLE_BYTES = { min: 1_024, max: 8 * 1024 * 1024 }
const COMPRESSED_CACHE_BYTES = 32 * 1024 * 1024
/** This quality compresses almost as well as the maximum quality, in a tenth of the time. */
const BROTLI_QUALITY = 6

/** @throws {Error} if the directory or the fallback page does not exist */
export async function openSite(options: SiteOptions): Promise<WebFiles> {
  const { folder, serviceFolder, fallback } = options
  const index = await SiteIndex.read(folder, folder === serviceFolder)
  if (fallback !== undefined && !index.has(fallback)) {
    throw new Error(`web.fallback: ${fallback} not found in ${folder}`)
  }
  const site = new Site(options, index, await digestsOf(options))
  const { earlierFolder } = options
  if (earlierFolder === undefined) return site
  const earlier = await SiteIndex.read(earlierFolder, folder === serviceFolder).catch(() => undefined)
  return earlier ? new SiteWithEarlier(site, new Site({ ...options, folder: earlierFolder }, earlier, new Map())) : site
}

/** A site that also serves the previous version's content-hashed files. */
class SiteWithEarlier implements WebFiles {
  readonly #site: Site
  readonly #earlier: Site

  constructor(site: Site, earlier: Site) {
    this.#site = site
    this.#earlier = earlier
  }

  answer(request: IncomingMessage, response: ServerResponse): boolean {
    if (this.#site.answer(request, response)) return true
    return mayBeNamedByContent(placeOf(request).path) && this.#earlier.answer(request, response)
  }

  answerMissing(request: IncomingMessage, response: ServerResponse): void {
    this.#site.answerMissing(request, response)
  }
}

class Site implements WebFiles {
  readonly #folder: string
  readonly #fallback: string | undefined
  readonly #index: SiteIndex
  readonly #digests: ReadonlyMap<string, string>
  /** Cache of compressed files, by encoding and path. */
  readonly #compressed = new LRUCache<string, Buffer>({
    maxSize: COMPRESSED_CACHE_BYTES,
    sizeCalculation: ({ byteLength }) => byteLength + 1,
    fetchMethod: (key) => this.#compress(key),
  })

  constructor({ folder, fallback }: SiteOptions, index: SiteIndex, digests: ReadonlyMap<string, string>) {
    this.#folder = folder
    this.#fallback = fallback
    this.#index = index
    this.#digests = digests
  }

  answer(request: IncomingMessage, response: ServerResponse): boolean {
    if (!isRead(request)) return false
    const { prefix, path, query } = placeOf(request)
    // Relative links resolve against the directory, so the site root also needs a trailing "/".
    const found = path === '' ? { address: '/' } : this.#index.find(path)
    if (!found) return false
    if ('file' in found) void this.#send(found.file, 200, request, response)
    else response.writeHead(308, { location: prefix + found.address + query, 'cache-control': REVALIDATE }).end()
    return true
  }

  answerMissing(request: IncomingMessage, response: ServerResponse): void {
    if (!isRead(request)) {
      response.writeHead(405, { allow: 'GET, HEAD' }).end()
      return
    }
    const { path } = placeOf(request)
    if (this.#fallback !== undefined && isPage(path, request)) void this.#send(this.#fallback, 200, request, response)
    else if (this.#index.has('404.html')) void this.#send('404.html', 404, request, response)
    else response.writeHead(404, { 'content-type': 'text/plain', 'cache-control': REVALIDATE }).end('Not found\n')
  }

  /** Never rejects. */
  async #send(file: string, status: number, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const type = contentType(extname(file)) || 'application/octet-stream'
    const isText = TEXT.test(type)
    response.statusCode = status
    response.setHeader('content-type', type)
    response.setHeader('cache-control', status === 200 && isNamedByContent(file) ? IMMUTABLE : REVALIDATE)
    response.setHeader('x-content-type-options', 'nosniff')
    if (isText) response.setHeader('vary', 'accept-encoding')
    const path = join(this.#folder, file)
    try {
      const { size, mtimeMs } = await stat(path)
      const tag = this.#digests.get(file) ?? `${size.toString(16)}-${Math.trunc(mtimeMs).toString(16)}`
      const isPackable = isText && request.headers.range === undefined
      const packed =
        isPackable && size >= COMPRESSIBLE_BYTES.min ? await this.#compressedForm(file, size, request) : undefined
      if (!packed) {
        response.setHeader('etag', `"${tag}"`)
        // Turn off the caching headers that `send` adds, and keep the headers set above. The `etag` from `send` is based on the modification
        // time, which differs between nodes.
        const own = { index: false, dotfiles: 'allow', etag: false, lastModified: false, cacheControl: false } as const
        const sending = send(request, encodePath(file), { ...own, root: this.#folder, acceptRanges: status === 200 })
        // Unless it has an error listener, `send` writes an error page, which throws once the response has begun.
        sending.once('stream', (content: Readable) => {
          content.once('data', () => sending.on('error', () => response.destroy()))
        })
        sending.pipe(response)
        return
      }
      const { encoding, body } = packed
      const etag = `"${tag}-${encoding}"`
      response.setHeader('etag', etag)
      if (status === 200 && isKnown(etag, request)) {
        response.removeHeader('content-type')
        response.writeHead(304).end()
        return
      }
      response.writeHead(status, { 'content-encoding': encoding, 'content-length': body.byteLength })
      response.end(request.method === 'HEAD' ? undefined : body)
    } catch {
      // The file was removed while the service was running.
      if (!response.headersSent) response.writeHead(404, { 'content-type': 'text/plain' }).end('Not found\n')
      else response.destroy()
    }
  }

  /** Returns the file in the best encoding that the client accepts. Uses a precompressed file if there is one. */
  async #compressedForm(
    file: string,
    size: number,
    { headers }: IncomingMessage,
  ): Promise<{ encoding: string; body: Buffer } | undefined> {
    const accepted = headers['accept-encoding']?.toString() ?? ''
    const found = ENCODINGS.find(({ encoding }) => acceptsEncoding(accepted, encoding))
    if (!found || size > COMPRESSIBLE_BYTES.max) return undefined
    const body = await this.#compressed.fetch(found.suffix + file)
    return body && { encoding: found.encoding, body }
  }

  async #compress(key: string): Promise<Buffer> {
    const { encoding, suffix } = ENCODINGS.find((each) => key.startsWith(each.suffix)) as (typeof ENCODINGS)[number]
    const file = key.slice(suffix.length)
    if (this.#index.has(file + suffix)) return readFile(join(this.#folder, file + suffix))
    const plain = await readFile(join(this.#folder, file))
    if (encoding === 'gzip') return promisify(gzip)(plain)
    const params = {
      [constants.BROTLI_PARAM_QUALITY]: BROTLI_QUALITY,
      [constants.BROTLI_PARAM_SIZE_HINT]: plain.byteLength,
    }
    return promisify(brotliCompress)(plain, { params })
  }
}

/**
 * Returns the SHA-256 digest of each site file in a deployed service's bundle, keyed by the file's path within the site. The digests are the
 * same on every node.
 */
async function digestsOf({ folder, serviceFolder }: SiteOptions): Promise<ReadonlyMap<string, string>> {
  const text = await readFile(join(serviceFolder, 'p2p-bundle.json'), 'utf8').catch(() => undefined)
  if (text === undefined) return new Map()
  const { files } = JSON.parse(text) as { files: { path: string; sha256: string }[] }
  const above = folder.slice(serviceFolder.length + 1).replaceAll('\\', '/')
  const start = above === '' ? '' : `${above}/`
  return new Map(
    files
      .filter(({ path }) => path.startsWith(start))
      .map(({ path, sha256 }) => [path.slice(start.length), sha256.slice(0, 32)]),
  )
}

function isRead({ method }: IncomingMessage): boolean {
  return method === 'GET' || method === 'HEAD'
}

/**
 * Splits a request URL. If the site is served under a path such as `/docs`, that path is returned as `prefix`, and `path` is relative to the
 * prefix.
 */
function placeOf({ url = '/', headers }: IncomingMessage): { prefix: string; path: string; query: string } {
  const [whole = '', ...more] = url.split('?')
  const query = more.length === 0 ? '' : `?${more.join('?')}`
  const prefixHeader = headers['x-forwarded-prefix']?.toString() ?? ''
  const prefix = whole === prefixHeader || whole.startsWith(`${prefixHeader}/`) ? prefixHeader : ''
  return { prefix, path: whole.slice(prefix.length), query }
}

/** Whether the request is for a page. A missing script or image must not be answered with the fallback page. */
function isPage(path: string, { headers }: IncomingMessage): boolean {
  return headers.accept?.includes('text/html') === true || contentType(extname(path)) === false
}

function isKnown(etag: string, { headers }: IncomingMessage): boolean {
  const known = (headers['if-none-match'] ?? '').split(',').map((each) => each.trim().replace(/^W\//, ''))
  return known.includes(etag) || known.includes('*')
}

function encodePath(path: string): string {
  return path.split('/').map(encodeURIComponent).join('/')
}
