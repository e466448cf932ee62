import type { IncomingHttpHeaders, ServerResponse } from 'node:http'
import type { Transform } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { createBrotliDecompress, createGunzip, createInflate, createZstdDecompress } from 'node:zlib'
import type { Host } from '../../contract/gateway-admin.ts'
import { requestedName } from '../../host-name.ts'
import { encodingWeight } from '../compression.ts'
import { applyHostHeaders, type GatewayRequest } from '../host-headers.ts'
import type { ResponseInspector } from '../pass-response.ts'
import { type ResponseHeaders, setHeaders } from '../response-headers.ts'
import type { Response } from '../response-page.ts'
import { fileHeaders, isFallbackPage, isPageCode, isShareable } from './asset-rules.ts'
import type { AssetSite, RetainedAsset, RetainedAssets } from './retained-assets.ts'

const FILE_BYTES_MAX = 8 * 1024 * 1024
/** Each chunk counts at least this much, so that a file cannot arrive in millions of them. */
const CHUNK_BYTES_MIN = 1024
const SLICE_BYTES = 64 * 1024
/** What a decoder counts against the working memory: Brotli's usual window. */
const DECODER_BYTES = 4 * 1024 * 1024

/** These statuses show that a file is not for everyone, or is gone on purpose. */
const WITHDRAWN: readonly number[] = [401, 403, 410]

const DECODERS = new Map<string, () => Transform>([
  ['br', createBrotliDecompress],
  ['gzip', createGunzip],
  ['deflate', createInflate],
  ['zstd', createZstdDecompress],
])

interface Visit {
  host: Host
  request: GatewayRequest
  response: Response
  /** The headers for the instance, as alternating names and values. */
  headers: readonly string[]
}

/** A response that is being copied on its way to the client. */
interface Recording extends Pick<RetainedAsset, 'headers' | 'generation'> {
  chunks: Buffer[]
}

/**
 * One request for a file with a hash in its name. The service is always asked first. Its response is retained, and a retained file
 * is sent only if another generation of the service lacks the file. Whoever creates this must call {@link close}.
 */
export class AssetRequest {
  readonly #store: RetainedAssets
  readonly #visit: Visit
  /** Undefined for a file that is never retained. */
  readonly #site: AssetSite | undefined
  readonly #key: string
  readonly #query: string
  #recording: Recording | undefined
  #reservedBytes = 0
  #fallback: { retained: RetainedAsset; createDecoder?: () => Transform } | undefined

  constructor(store: RetainedAssets, visit: Visit) {
    const { url = '', headers } = visit.request
    const [path = ''] = url.split('?', 1)
    this.#store = store
    this.#visit = visit
    this.#site = isPageCode(path) ? store.siteOf(visit.host) : undefined
    // The names of a wildcard host may belong to different customers.
    this.#key = `${requestedName(String(headers[':authority'] ?? headers.host))}${path}`
    this.#query = url.slice(path.length)
  }

  /** @param generation of the instance that responds. Nothing is retained for a service that was not deployed, which has none */
  inspector(generation: string | undefined, hasOtherNode: boolean): ResponseInspector {
    return {
      holds: (status, headers) => {
        const site = this.#site
        const isMissing = status === 404 || (site !== undefined && isFallbackPage(status, headers))
        if (site && generation !== undefined) {
          if (isMissing) this.#onMissing(site, generation)
          else this.#onResponse(site, generation, status, headers)
        }
        return isMissing && (hasOtherNode || this.#fallback !== undefined)
      },
      onData: (chunk) => this.#record(chunk),
    }
  }

  /** Call it once the response has been forwarded completely. */
  retain(): void {
    if (!this.#site || !this.#recording) return
    const { chunks, headers, generation } = this.#recording

    // A pooled buffer would keep its whole pool in memory.
    const body = Buffer.allocUnsafeSlow(chunks.reduce((sum, { length }) => sum + length, 0))
    let offset = 0
    for (const chunk of chunks) offset += chunk.copy(body, offset)

    this.#store.set(this.#site, this.#key, { query: this.#query, headers, generation, body })
  }

  /** Responds in the place of an instance that lacks the file. @returns false if there is no retained file */
  async sendRetained(): Promise<boolean> {
    if (!this.#fallback) return false
    const { retained, createDecoder } = this.#fallback
    const { host, request, response } = this.#visit

    const headers: ResponseHeaders = new Map(Object.entries(retained.headers))
    headers.set('vary', 'Accept-Encoding, Origin')
    if (createDecoder) headers.delete('content-encoding')
    else headers.set('content-length', String(bodyOf(retained).length))
    applyHostHeaders(headers, host)
    setHeaders(response, 200, headers)

    const output = response as ServerResponse
    if (request.method === 'HEAD') output.end()
    else if (createDecoder) await pipeline(slicesOf(retained), createDecoder(), output)
    else await pipeline(slicesOf(retained), output)
    return true
  }

  close(): void {
    if (this.#site && this.#reservedBytes > 0) this.#store.release(this.#site, this.#reservedBytes)
    this.#reservedBytes = 0
    this.#recording = undefined
  }

  #onMissing(site: AssetSite, generation: string): void {
    const retained = this.#store.get(site, this.#key)
    if (!retained || (retained.query !== '' && retained.query !== this.#query)) return

    // No deploy has taken the file away, so the service has deleted it, or hides it from this visitor.
    if (retained.generation === generation) {
      this.#store.delete(site, this.#key)
      return
    }

    this.#store.markMissing(retained)
    const encoding = retained.headers['content-encoding']
    const accepted = this.#visit.request.headers['accept-encoding'] ?? ''
    if (encoding === undefined || encodingWeight(accepted, encoding) > 0) {
      this.#fallback = { retained }
      return
    }

    const createDecoder = DECODERS.get(encoding)
    if (createDecoder && this.#reserve(DECODER_BYTES)) this.#fallback = { retained, createDecoder }
  }

  #onResponse(site: AssetSite, generation: string, status: number, headers: IncomingHttpHeaders): void {
    const retained = this.#store.get(site, this.#key)
    const isSameUrl = retained?.query === this.#query
    if (isSameUrl && WITHDRAWN.includes(status)) this.#store.delete(site, this.#key)

    const isUnchanged = status === 304 || (status === 200 && retained?.generation === generation)
    if (isSameUrl && isUnchanged) {
      this.#store.confirm(site, this.#key, generation)
      return
    }

    // A path has one retained file, so that invented queries can neither fill the store nor replace the plain file.
    if (retained?.query === '' && !isSameUrl) return
    if (status !== 200 || this.#visit.request.method !== 'GET') return
    if (Number(headers['content-length']) > FILE_BYTES_MAX || !isShareable(this.#visit.headers, headers)) return
    this.#recording = { headers: fileHeaders(headers), generation, chunks: [] }
  }

  #record(chunk: Buffer): void {
    if (!this.#recording) return

    const bytes = Math.max(chunk.length, CHUNK_BYTES_MIN)
    const fits = this.#reservedBytes + bytes <= FILE_BYTES_MAX && this.#reserve(bytes)
    // The chunk may be a view of a much larger buffer.
    if (fits) this.#recording.chunks.push(Buffer.from(chunk))
    else this.close()
  }

  #reserve(bytes: number): boolean {
    if (!this.#site || !this.#store.reserve(this.#site, bytes)) return false
    this.#reservedBytes += bytes
    return true
  }
}

/** Yields cloned slices of the content, so that nothing refers to it while a client is slow. */
function* slicesOf(retained: RetainedAsset): Generator<Buffer> {
  const { length } = bodyOf(retained)
  for (let offset = 0; offset < length; offset += SLICE_BYTES)
    yield Buffer.copyBytesFrom(bodyOf(retained), offset, SLICE_BYTES)
}

function bodyOf({ body }: RetainedAsset): Buffer {
  if (!body) throw new Error("the gateway's copy of an earlier version's file was evicted during the request")
  return body
}
