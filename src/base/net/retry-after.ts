type ResponseHeaders = Readonly<Record<string, string | string[] | undefined>>

/**
 * Reads `Retry-After`, as seconds or as a date (RFC 9110 section 10.2.3). A date is measured against the response's `Date` header, so
 * that a wrong local clock does not matter.
 * @returns milliseconds; undefined when the header is absent or malformed
 */
export function retryAfterMsOf(headers: ResponseHeaders, wallMs: number): number | undefined {
  const text = String(headers['retry-after'] ?? '').trim()
  if (/^\d+$/.test(text)) return Number(text) * 1_000
  // Date.parse also accepts "-1" and "1.5"; an HTTP date begins with the day of the week.
  const atMs = /^[a-z]{3}/i.test(text) ? Date.parse(text) : Number.NaN
  const sentMs = Date.parse(String(headers.date))
  return Number.isNaN(atMs) ? undefined : Math.max(0, atMs - (Number.isNaN(sentMs) ? wallMs : sentMs))
}
