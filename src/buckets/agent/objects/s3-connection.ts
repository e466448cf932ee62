import { createHmac, hash } from 'node:crypto'
import { once } from 'node:events'
import { Agent, type IncomingMessage, request } from 'node:http'
import { pipeline } from 'node:stream/promises'
import { accessKeyIdOf } from '../../../base/secrets/access-key-id.ts'
import { BUCKET_NAME, BUCKET_REGION } from '../../../base/services/buckets.ts'
import { cutReason } from '../../../base/text/cut-text.ts'
import { type Clock, isoTime } from '../../../base/time.ts'

const IDLE_MS_MAX = 60_000
const DOCUMENT_CHARACTERS_MAX = 16 * 2 ** 20
/** Garage accepts far more metadata than Node.js reads by default. */
export const HEADER_BYTES_MAX = 512 * 1_024
const ALGORITHM = 'AWS4-HMAC-SHA256'
const UNSIGNED = 'UNSIGNED-PAYLOAD'

export type Content = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

export interface S3Request {
  method: 'GET' | 'HEAD' | 'PUT' | 'POST'
  /** Absent for a request to the bucket itself. */
  key?: string
  query?: Record<string, string>
  /** Names are in lower case, and values have one character per byte. */
  headers?: Record<string, string>
  body?: { sizeBytes: number; content: Content }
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
    super(cutReason(`Garage answered ${status} ${elementIn(document, 'Message') ?? ''}`.trim()))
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
    const { method, body } = message
    const { path, headers } = this.#sign(message, dialect)
    const outgoing = request({
      host: '127.0.0.1',
      port: this.#port,
      method,
      path,
      headers: { ...headers, 'content-length': body?.sizeBytes ?? 0 },
      agent: this.#agent,
      maxHeaderSize: HEADER_BYTES_MAX,
      timeout: IDLE_MS_MAX,
      signal: this.#signal,
    })
    outgoing.on('timeout', () => outgoing.destroy(new Error(`Garage did not respond for ${IDLE_MS_MAX / 1_000} s`)))
    // Once the response has begun, it reports any error too.
    outgoing.on('error', () => {})

    const receive = async (): Promise<IncomingMessage> => {
      const [response] = (await once(outgoing, 'response')) as [IncomingMessage]
      const { statusCode = 0 } = response
      if (statusCode < 300) return response
      throw new S3Refusal(statusCode, await textOf(response))
    }
    const [response] = await Promise.all([receive(), body ? pipeline(body.content, outgoing) : outgoing.end()])
    return response
  }

  /** Applies AWS Signature Version 4. */
  #sign(message: S3Request, dialect: Dialect): { path: string; headers: Record<string, string> } {
    const { collapsesSpaces = false, decodesSlashes } = dialect
    const { method, key } = message
    const path = key === undefined ? `/${BUCKET_NAME}` : `/${BUCKET_NAME}/${encodeKey(key)}`
    const parameters = Object.entries(message.query ?? {}).map((pair) => pair.map(encode).join('='))
    const query = parameters.sort().join('&')

    const time = isoTime(this.#clock.wallMs()).replace(/[:-]|\.\d+/g, '')
    const own = { host: `127.0.0.1:${this.#port}`, 'x-amz-content-sha256': UNSIGNED, 'x-amz-date': time }
    const headers = { ...message.headers, ...own }
    const sorted = Object.entries(headers).sort(([a], [b]) => (a < b ? -1 : 1))
    const lines = sorted.map(([name, value]) => `${name}:${signedValue(value, collapsesSpaces)}`)
    const names = sorted.map(([name]) => name).join(';')
    const signedPath = decodesSlashes ? path.replaceAll('%2F', '/') : path
    const canonical = [method, signedPath, query, ...lines, '', names, UNSIGNED].join('\n')

    const scope = [time.slice(0, 8), BUCKET_REGION, 's3', 'aws4_request']
    const signed = [ALGORITHM, time, scope.join('/'), hash('sha256', canonical)].join('\n')
    let signature = Buffer.from(`AWS4${this.#secret}`)
    for (const part of [...scope, signed]) signature = createHmac('sha256', signature).update(part).digest()

    const credential = [accessKeyIdOf(this.#secret), ...scope].join('/')
    const authorization = `${ALGORITHM} Credential=${credential}, SignedHeaders=${names}, Signature=${signature.toString('hex')}`
    return { path: query === '' ? path : `${path}?${query}`, headers: { ...headers, authorization } }
  }
}

export async function textOf(response: IncomingMessage): Promise<string> {
  let text = ''
  for await (const chunk of response.setEncoding('utf8')) {
    text += chunk
    if (text.length > DOCUMENT_CHARACTERS_MAX) throw new Error("Garage's response is too large")
  }
  return text
}

/** Returns the text of the first XML element with this name, without decoding its entities. */
export function elementIn(xml: string, name: string): string | undefined {
  return new RegExp(`<${name}>([^<]*)<`).exec(xml)?.[1]
}

/** Garage trims and collapses what Unicode calls white space. Unlike `\s` and `trim`, that includes U+0085 but not U+FEFF. */
function signedValue(value: string, collapsesSpaces: boolean): string {
  const text = Buffer.from(value, 'latin1').toString()
  return text.replace(/\p{White_Space}+/gu, (spaces: string, at: number) => {
    if (at === 0 || at + spaces.length === text.length) return ''
    return collapsesSpaces ? ' ' : spaces
  })
}

/** Garage drops the slashes at the start of a key, unless the first is encoded. */
function encodeKey(key: string): string {
  return key.split('/').map(encode).join('/').replace(/^\//, '%2F')
}

function encode(text: string): string {
  return encodeURIComponent(text).replace(/[!'()*]/g, (sign) => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`)
}
