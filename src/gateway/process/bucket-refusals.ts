/*
 * Keeps requests from Garage that would abort it before it has checked their signature: a path that is not UTF-8 (2.3.0 to 2.4.1), and a
 * negative lifetime of a link or tens of thousands of form fields (2.5.0 too).
 */
import { isUtf8 } from 'node:buffer'
import type { GatewayRequest } from './host-headers.ts'
import type { GatewayRefusal } from './response-page.ts'

/** The most parameters of a query, and the most fields of a form. S3 clients send a few dozen. */
const FIELDS_MAX = 1_000
/** RFC 2046 allows no longer boundary. */
const BOUNDARY_CHARACTERS_MAX = 70

/** Returns the response to a request whose path or query must not reach a bucket. */
export function bucketRefusal({ url = '/' }: GatewayRequest): GatewayRefusal | undefined {
  const [path = ''] = url.split('?', 1)
  if (!decodesAsUtf8(path)) return badRequest("The path is not valid UTF-8. Percent-encode the key's UTF-8 bytes.")

  const query = new URLSearchParams(url.slice(path.length))
  if (query.size > FIELDS_MAX) return badRequest(`The query has more than ${FIELDS_MAX} parameters.`)

  const hasNegativeLifetime = [...query].some(([name, value]) => /^x-amz-expires$/i.test(name) && value.startsWith('-'))
  return hasNegativeLifetime ? badRequest('X-Amz-Expires is negative. Request a new link.') : undefined
}

/**
 * Counts the fields of a form upload.
 * @returns a function that takes each chunk of the body and says whether there are too many, or undefined if the request is not a form
 */
export function formFieldLimit({ method, headers }: GatewayRequest): ((chunk: Buffer) => boolean) | undefined {
  const [, parameter, another] = (headers['content-type'] ?? '').split(/boundary="?/i)
  if (method !== 'POST' || parameter === undefined) return undefined

  // Garage must not find more delimiters than this does. If the header is ambiguous, any boundary counts.
  const boundary = another === undefined ? parameter.replace(/[";].*/s, '') : ''
  const delimiter = Buffer.from(`\r\n--${boundary.slice(0, BOUNDARY_CHARACTERS_MAX)}`, 'latin1')
  let count = 0
  let tail: Buffer = Buffer.alloc(0)

  return (chunk) => {
    const bytes = Buffer.concat([tail, chunk])
    for (let at = bytes.indexOf(delimiter); at !== -1; at = bytes.indexOf(delimiter, at + 1))
      if (++count > FIELDS_MAX) return true

    tail = bytes.subarray(1 - delimiter.length)
    return false
  }
}

/** Like Garage, and unlike `decodeURIComponent`, this accepts a percent sign that begins no escape. Node.js gives one character per byte. */
function decodesAsUtf8(path: string): boolean {
  const bytes = path.replace(/%([\da-f]{2})/gi, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 16)))
  return isUtf8(Buffer.from(bytes, 'latin1'))
}

function badRequest(text: string): GatewayRefusal {
  return { status: 400, title: 'Bad request', text }
}
