import type { ServerResponse } from 'node:http'
import { type Transform, Writable } from 'node:stream'
import { constants, createBrotliCompress, createGzip } from 'node:zlib'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { abortResponse, type Response } from './response-page.ts'
import type { ResponseHeaders } from './response-headers.ts'
import type { ResponseHead } from './response-relay.ts'

/** Bodies smaller than this are not compressed, because they fit into one packet anyway. */
const BODY_BYTES_MIN = 1024
/** Maximum number of concurrent compressions per hostname and in total. Further responses are sent uncompressed. An encoder uses up to 2 MB. */
const HOST_ENCODERS_MAX = 32
const ENCODERS_MAX = 128

const COMPRESSIBLE =
  /^(?:text\/(?!event-stream)[\w.+-]+|application\/(?:json|x-ndjson|(?:x-)?javascript|xml|wasm|(?:x-)?yaml)|(?:application|image)\/(?!grpc)[\w.-]+\+(?:json|xml)|font\/(?:ttf|otf)|image\/(?:x-icon|vnd\.microsoft\.icon|bmp))\s*(?:;|$)/i
/** Headers that describe the uncompressed body. */
const STALE_HEADERS = ['content-length', 'accept-ranges', 'content-md5', 'digest', 'content-digest', 'repr-digest']

/** The encoders use fast compression levels, and flush after each write so that a streamed response is not held back. */
const ENCODERS = {
  br: () =>
    createBrotliCompress({
      flush: constants.BROTLI_OPERATION_FLUSH,
      params: { [constants.BROTLI_PARAM_QUALITY]: 4, [constants.BROTLI_PARAM_LGWIN]: 18 },
    }),
  gzip: () => createGzip({ flush: constants.Z_SYNC_FLUSH, level: 5 }),
} as const

type Encoding = keyof typeof ENCODERS

/** Compresses responses on the Node.js thread pool. Work for the same hostname is queued, so each hostname occupies at most one thread. */
export class Compression {
  readonly #hosts = new Map<string, { encoders: number; turns: SerialQueue }>()
  #encoders = 0

  /** Adjusts the headers. @returns the stream to write the body to, or undefined if the body is sent uncompressed */
  encoderFor(hostName: string, response: Response, { status, headers, length }: ResponseHead): Writable | undefined {
    const { method, headers: requestHeaders } = response.req
    if (status === 304) {
      // A 304 must repeat the validator of the response that the client has cached.
      if (requestHeaders['if-none-match']?.includes(`W/${String(headers.get('etag'))}`)) weakenEtag(headers)
      addVary(headers)
      return undefined
    }
    if (!isCompressible(status, headers) || (method !== 'HEAD' && (length ?? Infinity) < BODY_BYTES_MIN))
      return undefined
    addVary(headers)
    const encoding = preferredEncoding(requestHeaders['accept-encoding'] ?? '')
    if (
      !encoding ||
      method === 'HEAD' ||
      requestHeaders.range !== undefined ||
      forbidsChange(requestHeaders['cache-control'])
    )
      return undefined
    const host = this.#hosts.get(hostName) ?? { encoders: 0, turns: new SerialQueue() }
    if (host.encoders >= HOST_ENCODERS_MAX || this.#encoders >= ENCODERS_MAX) return undefined
    this.#hosts.set(hostName, host)
    host.encoders++
    this.#encoders++
    for (const name of STALE_HEADERS) headers.delete(name)
    headers.set('content-encoding', encoding)
    weakenEtag(headers)
    return encodeInto(response, ENCODERS[encoding](), host.turns).once('close', () => {
      this.#encoders--
      if (--host.encoders === 0) this.#hosts.delete(hostName)
    })
  }
}

/** Returns a stream that compresses each chunk through the hostname's queue. It does not block the queue while waiting for a slow client. */
function encodeInto(response: Response, encoder: Transform, turns: SerialQueue): Writable {
  const output = response as ServerResponse
  const encoded: Buffer[] = []
  encoder.on('data', (chunk: Buffer) => encoded.push(chunk))
  /** Compresses one chunk. If called without a chunk, it ends the encoder. */
  const encode = (chunk?: Buffer): Promise<Buffer> =>
    turns.run(async () => {
      if (encoder.destroyed) return Buffer.alloc(0)
      const { promise, resolve } = Promise.withResolvers<unknown>()
      encoder.once('close', resolve)
      if (chunk) encoder.write(chunk, resolve)
      else encoder.end()
      await promise
      encoder.off('close', resolve)
      return Buffer.concat(encoded.splice(0))
    })
  const send = async (chunk: Buffer | undefined, done: (error?: Error) => void): Promise<void> => {
    try {
      const bytes = await encode(chunk)
      if (input.destroyed) return
      if (chunk) output.write(bytes, () => done())
      else output.end(bytes, () => done())
    } catch (error) {
      done(error as Error)
    }
  }
  const input: Writable = new Writable({
    writev: (chunks, done) => void send(Buffer.concat(chunks.map(({ chunk }) => chunk as Buffer)), done),
    final: (done) => void send(undefined, done),
    destroy(error, done) {
      encoder.destroy()
      done(error)
    },
  })
  encoder.on('error', (error) => input.destroy(error))
  input.on('error', () => abortResponse(response))
  response.once('close', () => input.destroy())
  return input
}

function isCompressible(status: number, headers: ResponseHeaders): boolean {
  return (
    status !== 204 &&
    status !== 205 &&
    status !== 206 &&
    !headers.has('content-encoding') &&
    !headers.has('content-range') &&
    !forbidsChange(headers.get('cache-control')) &&
    COMPRESSIBLE.test(String(headers.get('content-type')))
  )
}

function forbidsChange(cacheControl: string | string[] = ''): boolean {
  return /\bno-transform\b/i.test(String(cacheControl))
}

/** The encoding with the highest weight in `Accept-Encoding`; Brotli wins a tie. */
function preferredEncoding(accepted: string): Encoding | undefined {
  const br = encodingWeight(accepted, 'br')
  const gzip = encodingWeight(accepted, 'gzip')
  if (Math.max(br, gzip) <= 0) return undefined
  return br >= gzip ? 'br' : 'gzip'
}

/** Returns the weight that `Accept-Encoding` gives an encoding, which is 0 if the client does not accept it. */
export function encodingWeight(accepted: string, encoding: string): number {
  const weights = new Map<string, number>()
  for (const item of accepted.toLowerCase().split(',')) {
    const [name = '', weight = 'q=1'] = item.split(';').map((part) => part.trim())
    weights.set(name, Number(weight.slice(2)) || 0)
  }
  return weights.get(encoding) ?? weights.get('*') ?? 0
}

function addVary(headers: ResponseHeaders): void {
  const current = [headers.get('vary') ?? []].flat()
  if (!/\*|\baccept-encoding\b/i.test(current.join())) headers.set('vary', [...current, 'Accept-Encoding'].join(', '))
}

function weakenEtag(headers: ResponseHeaders): void {
  const [etag] = [headers.get('etag') ?? []].flat()
  if (etag !== undefined && !etag.startsWith('W/')) headers.set('etag', `W/${etag}`)
}
