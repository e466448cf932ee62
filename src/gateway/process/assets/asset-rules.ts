import type { IncomingHttpHeaders } from 'node:http'

/** What a page needs to run. Images and documents are left out, because users upload those, and may delete them. */
const PAGE_CODE = /\.(?:m?js|css|woff2?|wasm)$/
/** Bundlers put fonts into `static/media`, so `media` counts only as the first folder. */
const UPLOAD_FOLDERS = /^\/(?:media|storage|files)\/|\/(?:uploads?|attachments|blobs)\//
const PATH_LENGTH_MAX = 512

/** The headers that describe a file, and not one visitor's request. */
const FILE_HEADERS =
  /^(?:content-(?:type|encoding|security-policy)|cache-control|x-content-type-options|(?:access-control|cross-origin)-.+)$/
const HARMLESS_VARY: readonly string[] = ['', 'accept-encoding', 'origin']

/** Whether a path with a hash is that of a script, stylesheet, font or WebAssembly module from a build. */
export function isPageCode(path: string): boolean {
  return path.length <= PATH_LENGTH_MAX && PAGE_CODE.test(path) && !UPLOAD_FOLDERS.test(path)
}

/** Whether a response is a page. The server of a single-page app sends one for every path that it does not know. */
export function isFallbackPage(status: number, headers: IncomingHttpHeaders): boolean {
  return status === 200 && /^text\/html/i.test(String(headers['content-type']))
}

/**
 * Whether a response may be given to other visitors.
 * @param requestHeaders what the instance has received, as alternating names and values
 */
export function isShareable(requestHeaders: readonly string[], headers: IncomingHttpHeaders): boolean {
  const cacheControl = listText(headers['cache-control'])
  if (/\b(?:private|no-store)\b/.test(cacheControl) || headers['set-cookie'] !== undefined) return false
  if (/^attachment/i.test(String(headers['content-disposition']))) return false

  const varies = listText(headers.vary).split(',')
  if (!varies.every((name) => HARMLESS_VARY.includes(name.trim()))) return false
  if (/\bpublic\b/.test(cacheControl)) return true

  const names = requestHeaders.filter((_, index) => index % 2 === 0)
  if (names.includes('authorization')) return false
  return !names.includes('cookie') || /\b(?:immutable|max-age=[1-9])/.test(cacheControl)
}

export function fileHeaders(headers: IncomingHttpHeaders): Record<string, string> {
  const kept = Object.entries(headers).filter(([name]) => FILE_HEADERS.test(name))
  return Object.fromEntries(kept.map(([name, value]) => [name, String(value)]))
}

/** A header that the instance has repeated arrives as an array. */
function listText(value: string | string[] = ''): string {
  return String(value).toLowerCase()
}
