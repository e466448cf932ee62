import { Agent, type IncomingMessage } from 'node:http'
import { accessKeyIdOf } from '../../../base/secrets/access-key-id.ts'
import { BUCKET_NAME, BUCKET_REGION } from '../../../base/services/buckets.ts'
import { cutReason } from '../../../base/text/cut-text.ts'
import type { Clock } from '../../../base/time.ts'
import {
  encodeKey,
  encodeQuery,
  readBody,
  type S3Content,
  sendRequest,
  signedValue,
  signHeaders,
  xmlValues,
} from '../../../s3/index.ts'

const IDLE = { timeoutMs: 60_000, message: 'Garage did not respond for 60 s' }
const DOCUMENT_BYTES_MAX = 16 * 2 ** 20
/** Garage accepts far more metadata than Node.js reads by default. */
export const HEADER_BYTES_MAX = 512 * 1_024

export interface S3Request {
  method: 'GET' | 'HEAD' | 'PUT' | 'POST'
  /** Absent for a request to the bucket itself. */
  key?: string
  query?: Record<string, string>
  /** Names are in lower case, and values have one character per byte. */
  headers?: Record<string, string>
  body?: { sizeBytes: number; content: S3Content }
}

/** How versions of Garage differ in what they expect to be signed. */
interface Dialect {
  /** Since 2.4, a run of spaces in a header counts as one space, as it does for AWS. */
  collapsesSpaces?: boolean
  /** Since 2.3, an encoded slash in the path counts as a plain one. */
  decodesSlashes?: boolean
}

export class S3Refusal extends Error {
  readonly status: number

  constructor(status: number, document: string) {
    super(cutReason(`Garage answered ${status} ${xmlValues(document, 'Message')[0] ?? ''}`.trim()))
    this.status = status
  }
}

/** Sends signed requests to a Garage server on this node. It builds no URL, because that would resolve `..` in a key. */
export class S3Connection implements Disposable {
  readonly #clock: Clock
  readonly #port: number
  readonly #secret: string
  readonly #signal: AbortSignal
  readonly #agent = new Agent({ keepAlive: true })
  readonly #dialect: Dialect = {}

  constructor(clock: Clock, { port, secret }: { port: number; secret: string }, signal: AbortSignal) {
    this.#clock = clock
    this.#port = port
    this.#secret = secret
    this.#signal = signal
  }

  /** The caller must read or destroy the response. @throws {S3Refusal} */
  async send(message: S3Request): Promise<IncomingMessage> {
    const values = Object.values(message.headers ?? {})
    if (values.some((value) => signedValue(value, true) !== signedValue(value, false)))
      this.#dialect.collapsesSpaces ??= await this.#accepts(
        { headers: { 'x-amz-meta-probe': 'a  b' } },
        { collapsesSpaces: true },
      )

    if (message.key?.startsWith('/'))
      this.#dialect.decodesSlashes ??= await this.#accepts({ key: '/probe' }, { decodesSlashes: true })

    return this.#exchange(message, this.#dialect)
  }

  [Symbol.dispose](): void {
    this.#agent.destroy()
  }

  /** Whether the server accepts the signature of a HEAD request. Its version does not say, because some builds state none. */
  async #accepts(probe: Omit<S3Request, 'method'>, dialect: Dialect): Promise<boolean> {
    try {
      await textOf(await this.#exchange({ ...probe, method: 'HEAD' }, dialect))
      return true
    } catch (error) {
      if (error instanceof S3Refusal && [403, 404].includes(error.status)) return error.status === 404
      throw error
    }
  }

  async #exchange(message: S3Request, dialect: Dialect): Promise<IncomingMessage> {
    this.#signal.throwIfAborted()
    const { method, key, body } = message
    const host = `127.0.0.1:${this.#port}`
    // Garage drops the slashes at the start of a key, unless the first is encoded.
    const path = key === undefined ? `/${BUCKET_NAME}` : `/${BUCKET_NAME}/${encodeKey(key).replace(/^\//, '%2F')}`
    const query = encodeQuery(message.query)

    const signedPath = dialect.decodesSlashes ? path.replaceAll('%2F', '/') : path
    const own = { ...message.headers, host, 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD' }
    const signer = {
      accessKeyId: accessKeyIdOf(this.#secret),
      secretAccessKey: this.#secret,
      region: BUCKET_REGION,
      wallMs: this.#clock.wallMs(),
      collapsesSpaces: dialect.collapsesSpaces ?? false,
    }
    const signed = signHeaders({ method, path: signedPath, query, headers: own }, signer)
    const headers = { ...signed, 'content-length': body?.sizeBytes ?? 0 }

    const connection = { agent: this.#agent, maxHeaderSize: HEADER_BYTES_MAX, idle: IDLE, signal: this.#signal }
    return sendRequest({ method, origin: `http://${host}`, path, query, headers, body, ...connection }, acceptResponse)
  }
}

export async function textOf(response: IncomingMessage): Promise<string> {
  return (await readBody(response, DOCUMENT_BYTES_MAX)).toString()
}

async function acceptResponse(response: IncomingMessage): Promise<IncomingMessage> {
  const { statusCode = 0 } = response
  if (statusCode < 300) return response
  throw new S3Refusal(statusCode, await textOf(response))
}
