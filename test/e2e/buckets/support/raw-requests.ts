/* Requests that no S3 client would send. */
import { once } from 'node:events'
import { type IncomingMessage, type OutgoingHttpHeaders, request, type RequestOptions } from 'node:http'
import { text } from 'node:stream/consumers'
import { fc } from '../../../support/fast-check.ts'

const BYTE = fc.integer({ min: 1, max: 255 }).map((byte) => `%${byte.toString(16).padStart(2, '0')}`)
const CHARACTER = fc.string({ unit: 'binary', minLength: 1, maxLength: 1 }).filter((each) => each > '\x7f')

/** Paths with escaped UTF-8, stray percent signs, and truncated, overlong and surrogate sequences. */
export const RAW_PATH = fc
  .array(
    fc.oneof(
      BYTE,
      CHARACTER.map(encodeURIComponent),
      fc.constantFrom('/k', '+', '%', '%zz', '%4g', '%25E9', '%2F', '%EF%BB%BF', '%EF%BF%BD', '%F4%8F%BF%BF'),
      fc.constantFrom('a', '%E9', '%C3', '%C0%AF', '%E0%80%80', '%ED%A0%80', '%F4%90%80%80', '%F0%9F%98'),
    ),
    { minLength: 1, maxLength: 3 },
  )
  .map((pieces) => `/k${pieces.join('')}`)

/** Returns the query of a presigned link whose key does not exist. Garage reads all of a request before it finds that out. */
export function unknownSignature(lifetime = 'X-Amz-Expires=600'): string {
  const time = new Date().toISOString().replace(/[:-]|\.\d+/g, '')
  const query = new URLSearchParams({
    'X-Amz-Algorithm': 'AWS4-HMAC-SHA256',
    'X-Amz-Credential': `unknown/${time.slice(0, 8)}/auto/s3/aws4_request`,
    'X-Amz-Date': time,
    'X-Amz-SignedHeaders': 'host',
    'X-Amz-Signature': '00',
  })
  return `?${query.toString()}&${lifetime}`
}

/** Returns the body of a form with the boundary `b` and no file. */
export function formWith(fieldCount: number): string {
  const field = (index: number): string => `--b\r\nContent-Disposition: form-data; name="f${index}"\r\n\r\n\r\n`
  return `${Array.from({ length: fieldCount }, (_, index) => field(index)).join('')}--b--\r\n`
}

/** Sends a request to a port of this machine, without normalising its path. */
export async function sendRaw(
  options: Omit<RequestOptions, 'headers'> & { headers?: OutgoingHttpHeaders },
  body?: string,
): Promise<{ status: number; body: string }> {
  const headers = { connection: 'keep-alive', ...options.headers }
  const outgoing = request({ ...options, host: '127.0.0.1', headers, agent: false }).end(body)
  const [response] = (await once(outgoing, 'response')) as [IncomingMessage]
  // A refusal may end the connection before the body is sent.
  outgoing.on('error', () => {})

  const received = await text(response)
  outgoing.destroy()
  return { status: response.statusCode ?? 0, body: received }
}
