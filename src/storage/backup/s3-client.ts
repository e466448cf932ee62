import type { Buffer } from 'node:buffer'
import { createHash, hash } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { backoffMs } from '../../base/async/backoff.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { percentDecode } from '../../base/text/percent-decode.ts'
import { messageOf, StorageError } from '../../base/errors.ts'
import { retryAfterMsOf } from '../../base/net/retry-after.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { VERSION } from '../../base/version.ts'
import { encodeKey, encodeQuery, readBody, sendRequest, signHeaders, xmlRoot, xmlValues } from '../../s3/index.ts'

export interface S3ClientOptions {
  bucket: string
  endpoint: string
  region: string
  /** Whether the bucket name goes in the hostname or the path. See {@link bucketUrl} for the default. */
  addressing?: 'virtual' | 'path' | undefined
  accessKeyId: string
  secretAccessKey: string
  /** Set for temporary credentials. */
  sessionToken?: string | undefined
  /** Receives problems that did not stop a request. */
  onWarning?: ((warning: string) => void) | undefined
  /** Called whenever part of a request or response has been transferred. */
  onProgress?: (() => void) | undefined
  /** Waits before a retry. The default implementation keeps the process alive while waiting, unlike a `Clock` timer. */
  wait?: (delayMs: number) => Promise<void>
  idleTimeoutMs?: number
}

interface S3Request {
  method: 'GET' | 'PUT' | 'DELETE'
  /** Absent for a request to the bucket itself. */
  key?: string
  query?: Record<string, string>
  body?: Uint8Array
}

interface S3Response {
  status: number
  headers: IncomingHttpHeaders
  body: Buffer
}

/**
 * An error response. Only `code` and `message` are shown to the user, because the other XML elements echo the request, including its session
 * token.
 */
interface S3Failure extends Omit<S3Response, 'body'> {
  code: string
  message: string
  /** The bucket's region, if the response names it. */
  region: string | undefined
}

const IDLE_TIMEOUT_MS = 20_000
const RETRY = { minMs: 500, maxMs: 8_000 }
const ATTEMPTS_MAX = 6
/** Maximum number of attempts when requests time out. It is lower than for other errors, because each timeout takes a long time. */
const TIMEOUT_ATTEMPTS_MAX = 2
/** Maximum `Retry-After` delay to wait for. If the server asks for more, the request fails and the next scheduled backup tries again. */
const RETRY_AFTER_MS_MAX = 60_000
const OBJECT_BYTES_MAX = 2 ** 31
const DOCUMENT_BYTES_MAX = 16 * 2 ** 20
const ERROR_BYTES_READ = 16_384
const MESSAGE_CHARACTERS_MAX = 300
const TRANSIENT_NETWORK = [
  'ECONNREFUSED',
  'ECONNRESET',
  'EPIPE',
  'ETIMEDOUT',
  'EAI_AGAIN',
  'EHOSTUNREACH',
  'ENETUNREACH',
]
const TRANSIENT_STATUS = [408, 429, 500, 502, 503, 504]
const TRANSIENT_CODES = ['InternalError', 'SlowDown', 'RequestTimeout', 'OperationAborted', 'BadDigest']
/** Matches Amazon's global and regional endpoints. The groups capture the text before and after the region. */
const AMAZON = /^(https:\/\/s3(?:\.dualstack)?)(?:[.-][a-z]{2}(?:-[a-z]+)+-\d+)?(\.amazonaws\.com(?:\.cn)?)$/

const USE_VIRTUAL = 'Add addressing=virtual to the s3:// address'
const ADVICE = new Map([
  ['NoSuchBucket', 'Create the bucket, or correct its name or the endpoint in the s3:// address'],
  ['InvalidAccessKeyId', 'Check the access key and the endpoint; temporary credentials also need their session token'],
  ['SignatureDoesNotMatch', 'Check the secret access key'],
  ['ExpiredToken', 'Renew the temporary credentials; credentials_file is read again for every backup'],
  ['AccessDenied', "Check the credentials' permissions, the bucket's policy and its retention rules"],
  ['RequestTimeTooSkewed', "Correct this machine's clock"],
  ['AuthorizationHeaderMalformed', 'Check region= in the s3:// address'],
  ['SecondLevelDomainForbidden', USE_VIRTUAL],
  ['PathStyleDomainForbidden', USE_VIRTUAL],
])

/** Sends signed requests to one bucket. Retries transient failures, and adapts to the bucket's region and the server's clock. */
export class S3Client {
  readonly #options: S3ClientOptions
  #endpoint: string
  #region: string
  #clockOffsetMs = 0

  constructor(options: S3ClientOptions) {
    this.#options = options
    this.#endpoint = options.endpoint
    this.#region = options.region
  }

  /** @throws {StorageError} P2P_STORAGE_FAILED */
  async send(request: S3Request): Promise<S3Response> {
    const { bucket, wait = sleep } = this.#options
    for (let attempt = 1; ; attempt++) {
      const delayMs = backoffMs(RETRY, attempt)
      let response: S3Response
      try {
        response = await this.#sendOnce(request)
      } catch (cause) {
        const code = systemCode(cause) ?? ''
        const attemptsMax = code === 'ETIMEDOUT' ? TIMEOUT_ATTEMPTS_MAX : ATTEMPTS_MAX
        if (!TRANSIENT_NETWORK.includes(code) || attempt >= attemptsMax) {
          const message = `${request.method} in bucket ${bucket} at ${this.#endpoint} failed: ${this.#shown(messageOf(cause))}`
          throw new StorageError('P2P_STORAGE_FAILED', message, { bucket })
        }
        await wait(delayMs)
        continue
      }
      const failure = failureOf(response)
      if (!failure) return response
      if (attempt < ATTEMPTS_MAX && (this.#adoptRegion(failure) || this.#adoptClock(failure))) continue
      const retryAfterMs = retryAfterMsOf(failure.headers, Date.now()) ?? 0
      const isTransient = TRANSIENT_STATUS.includes(failure.status) || TRANSIENT_CODES.includes(failure.code)
      if (!isTransient || attempt >= ATTEMPTS_MAX || retryAfterMs > RETRY_AFTER_MS_MAX) {
        throw this.#refusal(request, failure)
      }
      await wait(Math.max(delayMs, retryAfterMs))
    }
  }

  async #sendOnce(request: S3Request): Promise<S3Response> {
    const { method, key, body } = request
    const { accessKeyId, secretAccessKey, onProgress, idleTimeoutMs = IDLE_TIMEOUT_MS } = this.#options
    const sessionToken = this.#options.sessionToken?.trim()
    const bucket = bucketUrl({ ...this.#options, endpoint: this.#endpoint })
    const { origin, host, pathname } = new URL(key === undefined ? bucket : `${bucket}/${encodeKey(key)}`)
    const query = encodeQuery(request.query)

    const own = {
      host,
      'x-amz-content-sha256': hash('sha256', body ?? '', 'hex'),
      ...(sessionToken && { 'x-amz-security-token': sessionToken }),
      // Object Lock requires a checksum, and this is the only one that every provider accepts.
      ...(body && { 'content-md5': createHash('md5').update(body).digest('base64') }),
    }
    // The endpoint may have a path, which the user has encoded in any way.
    const signedPath = encodeKey(percentDecode(pathname) ?? pathname)
    const wallMs = Date.now() + this.#clockOffsetMs
    const signer = { accessKeyId, secretAccessKey, region: this.#region, wallMs, collapsesSpaces: true }
    const signed = signHeaders({ method, path: signedPath, query, headers: own }, signer)
    const headers = { ...signed, 'user-agent': `p2p-core/${VERSION}`, ...(body && { 'content-length': body.length }) }

    const idle = { timeoutMs: idleTimeoutMs, message: `no response for ${idleTimeoutMs / 1_000} s` }
    const bytesMax = method === 'GET' && key !== undefined ? OBJECT_BYTES_MAX : DOCUMENT_BYTES_MAX
    const outgoing = { method, origin, path: pathname, query, headers, body, idle, onProgress, agent: false }
    return sendRequest(outgoing, async (response) => ({
      status: response.statusCode ?? 0,
      headers: response.headers,
      body: await readBody(response, bytesMax, onProgress),
    }))
  }

  /**
   * Switches to the bucket's region. The hostname is changed only from one Amazon endpoint to another, and is never taken from the response.
   * @returns whether anything changed
   */
  #adoptRegion({ status, region }: S3Failure): boolean {
    if (region === undefined || !/^[\w-]{1,63}$/.test(region) || status < 300 || status > 400) return false
    const endpoint = regionalEndpoint(this.#endpoint, region)
    if (region === this.#region && endpoint === this.#endpoint) return false
    const { bucket, onWarning } = this.#options
    const fix = `region=${region}${endpoint === this.#endpoint ? '' : ' and no endpoint'}`
    onWarning?.(
      `Bucket ${bucket} is in region ${region}, so requests are being sent to that region. Set ${fix} in the s3:// address`,
    )
    this.#region = region
    this.#endpoint = endpoint
    return true
  }

  /** @returns whether requests are now signed with the server's time */
  #adoptClock({ code, headers }: S3Failure): boolean {
    const serverMs = Date.parse(headers.date ?? '')
    if (code !== 'RequestTimeTooSkewed' || Number.isNaN(serverMs) || this.#clockOffsetMs !== 0) return false
    this.#clockOffsetMs = serverMs - Date.now()
    const minutes = Math.round(Math.abs(this.#clockOffsetMs) / 60_000)
    this.#options.onWarning?.(
      `The clocks of this machine and of ${this.#endpoint} differ by ${minutes} minutes, so requests are being signed with the server's time. Correct the clock on this machine`,
    )
    return true
  }

  #refusal({ method, key }: S3Request, { status, code, message, headers }: S3Failure): StorageError {
    const { bucket } = this.#options
    let advice = ADVICE.get(code)
    if (status >= 300 && status < 400) {
      const target = URL.parse(headers.location ?? '')?.origin ?? 'another address'
      advice = `The server redirects to ${target}, but signed requests never follow redirects. Check endpoint= and region= in the s3:// address`
    } else if (code === 'NoSuchKey' && key === undefined) {
      advice = 'Remove the name of the bucket from endpoint= in the s3:// address'
    }
    const reason = this.#shown([`${status} ${code}`.trim(), message].filter(Boolean).join(': '))
    const text = `${this.#endpoint} refused ${method} in bucket ${bucket}: ${reason}`
    return new StorageError('P2P_STORAGE_FAILED', advice ? `${text.replace(/\.$/, '')}. ${advice}` : text, {
      bucket,
      status,
    })
  }

  /**
   * Formats text as one short line and removes the session token. The token can appear in a server's response or in an error about an invalid
   * header.
   */
  #shown(text: string): string {
    const { sessionToken } = this.#options
    const safe = sessionToken ? text.replaceAll(sessionToken, '[redacted]') : text
    return cutText(safe.replace(/\s+/g, ' ').trim(), MESSAGE_CHARACTERS_MAX)
  }
}

/**
 * Returns the URL of a bucket. The default is virtual-hosted style for Amazon and path style for other providers. If the bucket name contains
 * a dot, path style is used for Amazon too, because Amazon's wildcard certificate does not cover such a name.
 */
export function bucketUrl({
  bucket,
  endpoint,
  addressing,
}: Pick<S3ClientOptions, 'bucket' | 'endpoint' | 'addressing'>): string {
  const isVirtual = addressing ? addressing === 'virtual' : AMAZON.test(endpoint) && !bucket.includes('.')
  return isVirtual ? endpoint.replace('://', `://${bucket}.`) : `${endpoint}/${bucket}`
}

/** Amazon's endpoint for a region; any other endpoint is returned unchanged. */
export function regionalEndpoint(endpoint: string, region: string): string {
  const regional = endpoint.replace(AMAZON, `$1.${region}$2`)
  return AMAZON.test(regional) ? regional : endpoint
}

/** @returns undefined for a success. S3 may also report an error in the body of a 200 response. */
function failureOf({ status, headers, body }: S3Response): S3Failure | undefined {
  const text = body.toString('utf8', 0, ERROR_BYTES_READ)
  const isError = xmlRoot(text) === 'Error'
  if (status < 300 && !isError) return undefined
  const [code = ''] = xmlValues(text, 'Code')
  const [message = isError ? '' : text.replace(/<[^<>]*>/g, ' ')] = xmlValues(text, 'Message')
  const region =
    headers['x-amz-bucket-region']?.toString() ?? xmlValues(text, 'Region')[0] ?? /expecting '(.+?)'/.exec(message)?.[1]
  return { status, headers, code, message, region }
}
