import { percentDecode } from '../text/percent-decode.ts'

const ENCODED = 'in the password, write "@" as %40, "#" as %23, "/" as %2F, "?" as %3F and "%" as %25'

/**
 * Returns the problem with a `redis_url` and its fix, or undefined if it is valid. Never quotes any part of the URL, because a malformed URL
 * may have its password where the hostname should be.
 */
export function redisUrlProblem(redisUrl: string): string | undefined {
  const scheme = /^([a-z+]*):\/\//i.exec(redisUrl)?.[1]?.toLowerCase()
  if (scheme !== 'redis' && scheme !== 'rediss') return 'it does not begin with redis:// or rediss://'
  const url = URL.parse(redisUrl)
  if (!url) return `it is not a valid URL; put an IPv6 address in brackets and, ${ENCODED}`
  if (url.hostname === '') return 'it has no hostname'
  if (url.search !== '' || url.hash !== '') return `it has a query or fragment, which is not supported; ${ENCODED}`
  if (!/^(?:\/\d{0,5})?$/.test(url.pathname)) return `its path is not a database number; ${ENCODED}`
  if (percentDecode(url.username) === undefined || percentDecode(url.password) === undefined)
    return `its password is not percent-encoded; ${ENCODED}`
  return undefined
}
