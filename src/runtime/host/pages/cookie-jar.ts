import { parseSetCookie } from 'set-cookie-parser'

const COOKIES_MAX = 50
/** Browsers ignore larger cookies too. */
const COOKIE_CHARACTERS_MAX = 4_096

interface Cookie {
  pair: string
  domain: string
  includesSubdomains: boolean
  path: string
}

/** The cookies of one visit. */
export class CookieJar {
  readonly #cookies = new Map<string, Cookie>()

  /** @param headers the `Set-Cookie` headers of a response from `url` */
  store(url: URL, headers: readonly string[], wallMs: number): void {
    for (const parsed of parseSetCookie(headers.slice(0, COOKIES_MAX), { decodeValues: false })) {
      const { name, value, maxAge, expires } = parsed
      const pair = `${name}=${value}`
      const domain = parsed.domain?.replace(/^\./, '').toLowerCase() || url.hostname
      if (!isWithin(url, domain) || pair.length > COOKIE_CHARACTERS_MAX) continue

      const folder = url.pathname.slice(0, url.pathname.lastIndexOf('/')) || '/'
      const path = parsed.path?.startsWith('/') ? parsed.path : folder
      const key = `${domain} ${path} ${name}`
      this.#cookies.delete(key)

      const hasExpired = maxAge === undefined ? Number(expires) <= wallMs : maxAge <= 0
      if (hasExpired || this.#cookies.size >= COOKIES_MAX) continue
      this.#cookies.set(key, { pair, domain, path, includesSubdomains: Boolean(parsed.domain) })
    }
  }

  /** Returns the `Cookie` header for a request, or an empty string. */
  headerFor(url: URL): string {
    return [...this.#cookies.values()]
      .filter(({ domain, includesSubdomains }) =>
        includesSubdomains ? isWithin(url, domain) : url.hostname === domain,
      )
      .filter(({ path }) => url.pathname === path || url.pathname.startsWith(path.endsWith('/') ? path : `${path}/`))
      .map(({ pair }) => pair)
      .join('; ')
  }
}

function isWithin({ hostname }: URL, domain: string): boolean {
  return `.${hostname}`.endsWith(`.${domain}`)
}
