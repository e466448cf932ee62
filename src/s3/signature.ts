/* AWS Signature Version 4. The libraries for it take a URL, which would resolve `..` in a key, and cannot sign as older Garage servers do. */
import { createHmac, hash } from 'node:crypto'
import { isoTime } from '../base/time.ts'

const ALGORITHM = 'AWS4-HMAC-SHA256'

interface Signer {
  accessKeyId: string
  secretAccessKey: string
  region: string
  wallMs: number
  /** Whether a run of spaces in a header counts as one space, as it does for AWS. */
  collapsesSpaces: boolean
}

interface SignedParts {
  method: string
  /** See {@link encodeKey}. */
  path: string
  /** See {@link encodeQuery}. No name may begin with another, because whole parameters are sorted. */
  query: string
  /** Names are in lower case, and values have one character per byte. */
  headers: Record<string, string> & { host: string; 'x-amz-content-sha256': string }
}

/** Returns the request's headers with its date and signature. */
export function signHeaders(request: SignedParts, signer: Signer): Record<string, string> {
  const time = isoTime(signer.wallMs).replace(/[:-]|\.\d+/g, '')
  const headers = { ...request.headers, 'x-amz-date': time }
  const sorted = Object.entries(headers).sort(([a], [b]) => (a < b ? -1 : 1))
  const lines = sorted.map(([name, value]) => `${name}:${signedValue(value, signer.collapsesSpaces)}`)
  const names = sorted.map(([name]) => name).join(';')
  const query = request.query.split('&').sort().join('&')
  const canonical = [request.method, request.path, query, ...lines, '', names, headers['x-amz-content-sha256']]

  const scope = [time.slice(0, 8), signer.region, 's3', 'aws4_request']
  const signed = [ALGORITHM, time, scope.join('/'), hash('sha256', canonical.join('\n'))].join('\n')
  let signature = Buffer.from(`AWS4${signer.secretAccessKey}`)
  for (const part of [...scope, signed]) signature = createHmac('sha256', signature).update(part).digest()

  const credential = [signer.accessKeyId, ...scope].join('/')
  const authorization = `${ALGORITHM} Credential=${credential}, SignedHeaders=${names}, Signature=${signature.toString('hex')}`
  return { ...headers, authorization }
}

/** Garage trims and collapses what Unicode calls white space. Unlike `\s` and `trim`, that includes U+0085 but not U+FEFF. */
export function signedValue(value: string, collapsesSpaces: boolean): string {
  const text = Buffer.from(value, 'latin1').toString()
  return text.replace(/\p{White_Space}+/gu, (spaces: string, at: number) => {
    if (at === 0 || at + spaces.length === text.length) return ''
    return collapsesSpaces ? ' ' : spaces
  })
}

export function encodeKey(key: string): string {
  return key.split('/').map(encode).join('/')
}

export function encodeQuery(query: Record<string, string> = {}): string {
  const parameters = Object.entries(query).map((pair) => pair.map(encode).join('='))
  return parameters.join('&')
}

/** Percent-encodes everything except the unreserved characters. */
function encode(text: string): string {
  return encodeURIComponent(text).replace(/[!'()*]/g, (sign) => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`)
}
