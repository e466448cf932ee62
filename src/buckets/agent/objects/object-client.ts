import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { Readable } from 'node:stream'
import { backoffMs } from '../../../base/async/backoff.ts'
import { messageOf } from '../../../base/errors.ts'
import { BUCKET_SECRETS } from '../../../base/services/buckets.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import { type Clock, delay } from '../../../base/time.ts'
import { ByteStreamReader } from '../../../bundles/index.ts'
import type { ServiceHost, ServiceSpec } from '../../../runtime/index.ts'
import { type S3Content, xmlValues } from '../../../s3/index.ts'
import { S3Connection, S3Refusal, type S3Request, textOf } from './s3-connection.ts'
import { adminTokenOf } from '../bucket-spec.ts'
import { GarageAdmin } from '../garage-admin.ts'

/** Parsing a larger page would hold up the event loop. */
const KEYS_PER_PAGE = 250
/** The retries outlast the time that Garage needs to give up a dead copy. */
const RETRY = { minMs: 250, maxMs: 8_000 }
const ATTEMPTS_MAX = 8
/** Garage looks up an object's other blocks while it sends the first megabyte. From then on, an overwrite does not end the download. */
const START_BYTES = 1.25 * 2 ** 20
const SHOWN_KEY_CHARACTERS_MAX = 200

/** The headers that Garage stores with an object. */
export const STORED_HEADER =
  /^(?:content-(?:type|disposition|encoding|language)|cache-control|expires|x-amz-meta-.*|x-amz-website-redirect-location)$/

export interface BucketObject {
  key: string
  headers: Record<string, string>
  sizeBytes: number
  /** The sizes of a multipart upload's parts, which determine its ETag. */
  parts?: number[] | undefined
  /** When its upload began, or when a multipart upload was completed if the node knows. A backup may lack this, and a server cannot be told it. */
  modifiedMs?: number | undefined
  content: S3Content
}

export interface ListedObject extends ObjectVersion {
  modifiedMs: number
}

/** The server lists an object, but cannot deliver its bytes. */
export class DamagedObject extends Error {
  readonly key: string

  constructor(key: string, cause: unknown) {
    super(objectError('read', key, cause).message, { cause })
    this.key = key
  }
}

export interface ObjectClientNeeds {
  clock: Clock
  host: Pick<ServiceHost, 'stateOf'>
}

/** Lists, reads and writes the objects of a bucket whose server runs on this node. Reads are retried. */
export class ObjectClient implements Disposable {
  readonly #clock: Clock
  readonly #closed = new AbortController()
  readonly #signal: AbortSignal
  readonly #connection: S3Connection

  constructor({ clock, host }: ObjectClientNeeds, spec: Pick<ServiceSpec, 'name' | 'secrets'>, signal: AbortSignal) {
    const server = { port: serverPort(host, spec.name, 's3'), secret: spec.secrets[BUCKET_SECRETS.key] ?? '' }
    this.#clock = clock
    this.#signal = AbortSignal.any([signal, this.#closed.signal])
    this.#connection = new S3Connection(clock, server, this.#signal)
  }

  /** Lists the objects in the order of their keys. The server prepares each page while the caller works on the one before. */
  async *pages(): AsyncGenerator<ListedObject[]> {
    const first = { 'list-type': '2', 'encoding-type': 'url', 'max-keys': `${KEYS_PER_PAGE}` }
    const request = (query: Record<string, string>): Promise<string> =>
      awaitedLater(this.#retrying(async () => textOf(await this.#connection.send({ method: 'GET', query }))))

    for (let next: Promise<string> | undefined = request(first); next; ) {
      const page: string = await next
      const isLast = required(page, 'IsTruncated') === 'false'
      next = isLast ? undefined : request({ ...first, 'continuation-token': required(page, 'NextContinuationToken') })
      yield page.split('<Contents>').slice(1).map(listedIn)
    }
  }

  /** @returns undefined if there is no such object */
  async head(key: string, query: Record<string, string> = {}): Promise<IncomingHttpHeaders | undefined> {
    try {
      return await this.#retrying(() => this.#headersOf({ method: 'HEAD', key, query }))
    } catch (error) {
      if (error instanceof S3Refusal && error.status === 404) return undefined
      throw objectError('read', key, error)
    }
  }

  /** Opens one version of an object. It is `encrypted` if only the client that uploaded it has its key (SSE-C). @throws {DamagedObject} */
  async get(listed: ListedObject): Promise<BucketObject | 'deleted' | 'encrypted'> {
    const { key } = listed
    try {
      return await this.#retrying(() => this.#open(listed))
    } catch (error) {
      if (error instanceof S3Refusal && error.status === 404) return 'deleted'
      if (error instanceof S3Refusal && error.status === 400 && /encrypted/i.test(error.message)) return 'encrypted'
      throw await this.#readError(key, error)
    }
  }

  async put(object: BucketObject): Promise<void> {
    const { key, headers, parts } = object
    try {
      if (parts) await this.#putInParts(object, parts)
      else await this.#headersOf({ method: 'PUT', key, headers, body: object })
    } catch (error) {
      throw objectError('store', key, error)
    }
  }

  [Symbol.dispose](): void {
    this.#closed.abort()
    this.#connection[Symbol.dispose]()
  }

  async #open(listed: ListedObject): Promise<BucketObject> {
    const { key } = listed
    const response = await this.#connection.send({ method: 'GET', key })
    const chunks: Buffer[] = []
    let readBytes = 0
    for await (const chunk of response.iterator({ destroyOnReturn: false })) {
      chunks.push(chunk)
      readBytes += chunk.length
      if (readBytes >= START_BYTES) break
    }

    const { etag = '', 'content-length': length } = response.headers
    const stored = Object.entries(response.headers).filter(([name]) => STORED_HEADER.test(name))
    const headers = Object.fromEntries(stored) as Record<string, string>
    const version = { key, etag, sizeBytes: Number(length) }
    const parts = await this.#partsOf(version)
    const content = this.#download(version, chunks, response)

    // The header has only seconds, but is the later time if the object has changed since it was listed.
    const modifiedMs = Math.max(listed.modifiedMs, Date.parse(response.headers['last-modified'] ?? '') || 0)
    return { key, headers, sizeBytes: version.sizeBytes, parts, modifiedMs, content }
  }

  /** Continues an interrupted download for as long as the object stays the same, and each attempt brings more of it. */
  async *#download(version: ObjectVersion, start: Buffer[], first: IncomingMessage): AsyncGenerator<Uint8Array> {
    const { key, etag, sizeBytes } = version
    let offset = start.reduce((sum, chunk) => sum + chunk.length, 0)
    let response: IncomingMessage | undefined = first
    yield* start

    for (let attempt = 1; offset < sizeBytes; attempt++) {
      try {
        const headers = { range: `bytes=${offset}-`, 'if-match': etag }
        response ??= await this.#connection.send({ method: 'GET', key, headers })
        for await (const chunk of response) {
          offset += chunk.length
          attempt = 1
          yield chunk
        }
        if (offset < sizeBytes) throw new Error('it ended early')
      } catch (error) {
        const hasChanged = error instanceof S3Refusal && [404, 412].includes(error.status)
        if (hasChanged) throw objectError('read', key, 'it changed while its download was interrupted. Try again')
        if (attempt >= ATTEMPTS_MAX) throw await this.#readError(key, error)

        response = undefined
        await delay(this.#clock, backoffMs(RETRY, attempt), this.#signal)
      }
    }
    first.resume()
  }

  /** Blames the object if the server still answers for it. */
  async #readError(key: string, cause: unknown): Promise<Error> {
    const headers = await this.#headersOf({ method: 'HEAD', key }).catch(() => undefined)
    return headers ? new DamagedObject(key, cause) : objectError('read', key, cause)
  }

  /** Without its parts, an object only gets another ETag when it is restored, so a failure here is ignored. */
  async #partsOf({ key, etag, sizeBytes }: ObjectVersion): Promise<number[] | undefined> {
    const count = Number(/-(\d+)"$/.exec(etag)?.[1] ?? 0)
    if (count === 0) return undefined

    const parts: number[] = []
    for (let number = 1; number <= count; number++) {
      const headers = await this.head(key, { partNumber: `${number}` }).catch(() => undefined)
      if (headers?.etag !== etag) return undefined
      parts.push(Number(headers['content-length']))
    }
    return parts.reduce((sum, size) => sum + size) === sizeBytes ? parts : undefined
  }

  async #putInParts({ key, headers, content }: BucketObject, parts: readonly number[]): Promise<void> {
    const begun = await this.#connection.send({ method: 'POST', key, headers, query: { uploads: '' } })
    const uploadId = required(await textOf(begun), 'UploadId')

    const reader = new ByteStreamReader(Readable.from(content))
    let list = ''
    for (const [index, sizeBytes] of parts.entries()) {
      const query = { uploadId, partNumber: `${index + 1}` }
      const body = { sizeBytes, content: reader.stream(sizeBytes, undefined) }
      const { etag } = await this.#headersOf({ method: 'PUT', key, query, body })
      list += `<Part><PartNumber>${query.partNumber}</PartNumber><ETag>${etag}</ETag></Part>`
    }

    const document = Buffer.from(`<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`)
    const body = { sizeBytes: document.length, content: [document] }
    required(await textOf(await this.#connection.send({ method: 'POST', key, query: { uploadId }, body })), 'ETag')
  }

  async #headersOf(request: S3Request): Promise<IncomingHttpHeaders> {
    const response = await this.#connection.send(request)
    await textOf(response)
    return response.headers
  }

  async #retrying<T>(read: () => Promise<T>): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await read()
      } catch (error) {
        const isFinal = error instanceof S3Refusal && error.status < 500
        if (isFinal || attempt >= ATTEMPTS_MAX) throw error
        await delay(this.#clock, backoffMs(RETRY, attempt), this.#signal)
      }
    }
  }
}

interface ObjectVersion extends Pick<BucketObject, 'key' | 'sizeBytes'> {
  etag: string
}

/** @throws if the server is not running */
export function adminOf(host: ObjectClientNeeds['host'], spec: ServiceSpec, signal: AbortSignal): GarageAdmin {
  return new GarageAdmin(serverPort(host, spec.name, 'admin'), adminTokenOf(spec), signal)
}

function serverPort(host: ObjectClientNeeds['host'], service: string, name: 's3' | 'admin'): number {
  const { instances = [] } = host.stateOf(service) ?? {}
  const port = instances.find(({ state }) => state === 'running')?.ports?.[name]
  if (port === undefined) throw new Error(`The server of ${service} is not running. See: p2p why ${service}`)
  return port
}

export function quoteKey(key: string): string {
  return JSON.stringify(cutText(key, SHOWN_KEY_CHARACTERS_MAX))
}

/** Keeps an early failure from counting as an unhandled rejection. */
export function awaitedLater<T>(work: Promise<T>): Promise<T> {
  work.catch(() => {})
  return work
}

function listedIn(entry: string): ListedObject {
  return {
    key: decodeURIComponent(required(entry, 'Key')),
    etag: required(entry, 'ETag').replaceAll('"', ''),
    sizeBytes: Number(required(entry, 'Size')),
    modifiedMs: Date.parse(required(entry, 'LastModified')),
  }
}

function objectError(action: 'read' | 'store', key: string, cause: unknown): Error {
  return new Error(`Cannot ${action} the object ${quoteKey(key)}: ${messageOf(cause)}`, { cause })
}

function required(xml: string, name: string): string {
  const [text] = xmlValues(xml, name)
  if (text === undefined) throw new Error(`Garage's response has no ${name}`)
  return text
}
