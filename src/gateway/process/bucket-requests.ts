/* What a gateway adds to the requests for a bucket: public reads, CORS, and headers that make uploads harmless. */
import { uploadHeaders } from '../../base/net/upload-headers.ts'
import { wildcardOf } from '../../base/net/web-paths.ts'
import { BUCKET_NAME } from '../../base/services/buckets.ts'
import type { HostBucket } from '../contract/gateway-admin.ts'
import { PUBLIC_OBJECTS_PORT } from '../tunnel/tunnel-target.ts'
import { formFieldLimit } from './bucket-refusals.ts'
import type { GatewayRequest } from './host-headers.ts'
import type { ProxiedRequest } from './pass-request.ts'
import type { Response } from './response-page.ts'
import type { ResponseHead } from './response-relay.ts'

const PREFLIGHT_SECONDS = 3_600
const SHARED_DIRECTIVE = /^(?:public|s-maxage)\b/i

/** Whether an S3 client has signed the request in its header, which no link or form can do. */
export function isFromS3Client({ headers }: GatewayRequest): boolean {
  return headers.authorization?.startsWith('AWS') === true
}

/** Lets the pages of the bucket's project use signed links, and any page read a public object. No cookies are involved. */
export function setCorsHeaders(bucket: HostBucket, request: GatewayRequest, response: Response): void {
  const {
    origin = '',
    'access-control-request-method': method,
    'access-control-request-headers': names,
  } = request.headers
  const isPreflight = request.method === 'OPTIONS'
  const name = URL.parse(origin)?.hostname
  const isOwnSite = name && (bucket.sites.includes(name) || bucket.sites.includes(wildcardOf(name)))
  const isPublicRead = publicPath(bucket, request, isPreflight ? method : request.method) !== undefined

  response.setHeader('vary', 'Origin')
  if (isPublicRead || isOwnSite) response.setHeader('access-control-allow-origin', isPublicRead ? '*' : origin)
  // A browser needs the ETag of each part to complete a multipart upload.
  response.setHeader('access-control-expose-headers', 'ETag, *')
  if (!isPreflight) return

  response.setHeader('access-control-allow-methods', 'GET, HEAD, PUT, POST, DELETE')
  response.setHeader('access-control-max-age', PREFLIGHT_SECONDS)
  if (names) response.setHeader('access-control-allow-headers', names)
}

/** Sends the unsigned read of a public object to the port that serves it. Garage checks the signature of any other request. */
export function bucketRequest(bucket: HostBucket, proxied: ProxiedRequest): ProxiedRequest {
  const { host, request, headers } = proxied
  const path = publicPath(bucket, request, request.method)
  if (path === undefined) {
    const adjust = (head: ResponseHead): void => {
      makeHarmless(head, request)
      keepOutOfCaches(head, request)
    }
    return { ...proxied, hasTooManyFields: formFieldLimit(request), adjust }
  }

  return {
    ...proxied,
    host: { ...host, port: PUBLIC_OBJECTS_PORT },
    path,
    headers: headers.with(headers.indexOf('host') + 1, BUCKET_NAME),
    adjust(head) {
      // An uploader could otherwise redirect visitors anywhere, through the object's metadata.
      if (head.headers.delete('location')) head.status = 404
      // An object may be replaced or deleted at any time.
      if (head.status !== 304 && !head.headers.has('cache-control')) head.headers.set('cache-control', 'no-cache')
      makeHarmless(head, request)
    },
  }
}

/** Returns `/KEY` if the request is an unsigned read of one public object, as `/KEY` or `/BUCKET/KEY`. */
function publicPath({ isPublic }: HostBucket, request: GatewayRequest, method: string | undefined): string | undefined {
  const { url = '/' } = request
  if (!isPublic || (method !== 'GET' && method !== 'HEAD')) return undefined

  const [whole = ''] = url.split('?', 1)
  if (isFromS3Client(request) || /[?&]x-amz-signature=/i.test(url.slice(whole.length))) return undefined

  const path = `${whole}/`.startsWith(`/${BUCKET_NAME}/`) ? whole.slice(BUCKET_NAME.length + 1) : whole
  // For a folder, Garage would serve its index.html.
  return /(^|\/|%2f)$/i.test(path) ? undefined : path
}

/** A shared cache would keep serving a link after it has expired, and after its object has been deleted. */
function keepOutOfCaches({ status, headers }: ResponseHead, request: GatewayRequest): void {
  // RFC 9213. CDNs prefer it to Cache-Control.
  headers.set('cdn-cache-control', 'no-store')
  // An S3 client must get the object's own metadata, and a browser keeps the header that it has stored.
  if (isFromS3Client(request) || status === 304) return

  // As with S3, a link returns the header that the uploader or the signer has chosen, unless that is meant for shared caches.
  const directives = String(headers.get('cache-control') ?? '').match(/[^\s,][^,]*/g) ?? []
  const forBrowser = directives.filter((each) => !SHARED_DIRECTIVE.test(each))
  if (directives.length > 0 && forBrowser.length === directives.length) return
  headers.set('cache-control', ['private', ...(forBrowser.length > 0 ? forBrowser : ['no-store'])].join(', '))
}

function makeHarmless({ status, headers }: ResponseHead, request: GatewayRequest): void {
  for (const name of headers.keys()) if (name.startsWith('access-control-')) headers.delete(name)
  // This response has no content type, and its headers would replace those that the browser has stored.
  if (status === 304) return

  const { 'content-disposition': disposition, ...others } = uploadHeaders(String(headers.get('content-type') ?? ''))
  for (const [name, value] of Object.entries(others)) headers.set(name, value)

  // An S3 client must get the object's own metadata, and a browser should show an error.
  if (disposition === undefined || isFromS3Client(request) || status >= 300) return
  const own = String(headers.get('content-disposition') ?? '')
  headers.set('content-disposition', own.replace(/^[^;]*/, disposition))
}
