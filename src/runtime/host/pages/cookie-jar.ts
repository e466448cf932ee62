import type { CookieJar as Jar } from 'tough-cookie'

/** The limit for one response, and for one request. */
const COOKIES_MAX = 50
/** Browsers ignore larger cookies too. */
const COOKIE_CHARACTERS_MAX = 4_096

/** The cookies of one visit. */
export class CookieJar {
  #jar: Jar | undefined

  /** @param headers the `Set-Cookie` headers of a response from `url` */
  async store(url: URL, headers: readonly string[]): Promise<void> {
    for (const header of headers.slice(0, COOKIES_MAX)) {
      if (header.replace(/;.*/s, '').length > COOKIE_CHARACTERS_MAX) continue

      // The library includes the list of public suffixes, which most nodes never need.
      const library = await import('tough-cookie')
      this.#jar ??= new library.CookieJar()
      await this.#jar.setCookie(header, url, { ignoreError: true })
    }
  }

  /** Returns the `Cookie` header for a request, or an empty string. */
  headerFor(url: URL): string {
    const cookies = this.#jar?.getCookiesSync(url.href).slice(0, COOKIES_MAX) ?? []
    return cookies.map((cookie) => cookie.cookieString()).join('; ')
  }
}
