import { hash } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { toBase64Url } from '../../base/binary/bytes.ts'
import { codeOf, messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { addressPrefix, RateLimiter } from '../../transport/index.ts'
import { AssertionVerifier } from '../assertion-verifier.ts'
import type { Assertion } from '../contract/assertion.ts'
import type { GatewayPlan, SignInEndpoint } from '../contract/gateway-admin.ts'
import type { SignInFacts } from '../contract/gateway-settings.ts'
import { httpsPortOf } from '../https-port.ts'
import { KEYS_PATH, LOGOUT_PATH, SIGNED_IN_PATH } from '../sign-in-paths.ts'
import type { GatewayRequest } from './host-headers.ts'
import type { GatewayRefusal } from './response-page.ts'
import type { NodeCalls } from './node-calls.ts'

/**
 * Cookie that holds a secret unique to the browser. The secret binds sign-in codes and assertions (signed JWTs that identify a user) to that
 * browser.
 */
const BROWSER_COOKIE = '__Host-p2p_browser'
/** Cookie that holds the assertion. */
const LOGIN_COOKIE = '__Host-p2p_login'
/** The cookies use `SameSite=Lax`, because users arrive from the dashboard's sign-in page and from links on other sites. */
const ATTRIBUTES = 'Path=/; Secure; HttpOnly; SameSite=Lax'
const SECRET = /^[\w-]{43}$/
const SECRET_BYTES = 32
/** Maximum length of the path to return to after signing in. If the path is longer, the user returns to `/`. */
const PATH_LENGTH_MAX = 2_000
/** Rate limit on sign-in codes per address. Generous, because many users may share an address. */
const CODES_LIMIT = { perMinute: 300, burst: 100 }

const CODE_REFUSED: GatewayRefusal = {
  status: 403,
  title: 'Please sign in again',
  text: 'This sign-in link was already used, is more than a minute old, or belongs to another browser. <a href="/">Sign in</a>',
}
const TOO_MANY: GatewayRefusal = {
  status: 429,
  title: 'Too many sign-ins',
  text: 'Please wait a minute and <a href="/">try again</a>.',
}
const SIGN_IN_UNAVAILABLE: GatewayRefusal = {
  status: 503,
  title: 'Back in a moment',
  text: 'Sign-in is temporarily unavailable. <a href="/">Try again</a>',
}
const LOGOUT_QUESTION: GatewayRefusal = {
  status: 200,
  title: 'Sign out?',
  text: `</p><form method="post" action="${LOGOUT_PATH}"><button>Sign out</button></form><p>`,
}
const SIGNED_OUT: GatewayRefusal = { status: 200, title: 'You are signed out', text: '<a href="/">Sign in again</a>' }
const SIGNED_OUT_HERE: GatewayRefusal = {
  status: 200,
  title: 'You are signed out of this site',
  text: 'The dashboard is not responding, so you are still signed in to the dashboard and other sites.',
}

export interface SignInNeeds {
  clock: Clock
  random: Random
  log: Logger
  questions: NodeCalls
}

/**
 * Signs users in to a host through the dashboard and identifies them on later requests. The sign-in form is never served on the host itself,
 * because the host's scripts could read what the user types.
 */
export class SignIn {
  readonly #needs: SignInNeeds
  readonly #verifier: AssertionVerifier
  readonly #limiter: RateLimiter
  #place: SignInEndpoint | undefined
  #port = ''
  #cluster = ''
  #keys: readonly object[] = []
  #revoked: ReadonlySet<string> = new Set()
  /** Resolves when the node has sent the signing keys and the list of revoked sessions for the first time. */
  readonly #known = Promise.withResolvers<void>()

  constructor(needs: SignInNeeds) {
    this.#needs = needs
    this.#verifier = new AssertionVerifier(needs.clock)
    this.#limiter = new RateLimiter(needs, CODES_LIMIT)
  }

  applyPlan({ signIn, gateway }: GatewayPlan, cluster: string): void {
    this.#place = signIn
    this.#port = httpsPortOf(gateway)
    this.#cluster = cluster
    this.#verifier.setKeys(this.#keys, cluster)
  }

  applyFacts({ keys, revoked }: SignInFacts): void {
    this.#keys = keys
    this.#revoked = new Set(revoked)
    this.#verifier.setKeys(keys, this.#cluster)
    this.#known.resolve()
  }

  /** Whether the session of a verified assertion is still active. */
  isActive({ sid, endsMs }: Assertion): boolean {
    return endsMs > this.#needs.clock.wallMs() && !this.#revoked.has(sid)
  }

  /**
   * Identifies the signed-in user who sent a request.
   * @param name the requested hostname
   */
  async userOf(
    name: string,
    headers: IncomingHttpHeaders,
  ): Promise<{ assertion: Assertion; text: string } | undefined> {
    const text = cookieOf(headers, LOGIN_COOKIE)
    if (text === undefined) return undefined
    await this.#known.promise
    const assertion = await this.#verifier.verify(text)
    if (!assertion || !this.isActive(assertion)) return undefined
    const isOfBrowser = assertion.host === name && assertion.browser === browserOf(headers)
    return isOfBrowser ? { assertion, text } : undefined
  }

  /** Serves the gateway's own paths. Never rejects. @returns undefined for any other path */
  async handleOwnPath(name: string, request: GatewayRequest, address: string): Promise<GatewayRefusal | undefined> {
    const { url = '' } = request
    const [path, query = ''] = url.split('?', 2) as [string, string?]
    if (path === KEYS_PATH) {
      const headers = { 'content-type': 'application/json', 'cache-control': 'max-age=300' }
      return { status: 200, title: '', text: '', page: JSON.stringify({ keys: this.#keys }), headers }
    }
    if (path === SIGNED_IN_PATH)
      return this.#finish(name, new URLSearchParams(query).get('code') ?? '', request, address)
    return path === LOGOUT_PATH ? this.#logOut(name, request) : undefined
  }

  /** Redirects a page load to the dashboard. Other requests get 401. */
  begin(name: string, request: GatewayRequest): GatewayRefusal {
    if (!this.#place || !isPageLoad(request)) {
      const text = '<a href="/" target="_top">Open this site</a> and sign in.'
      return { status: 401, title: 'Sign in first', text, headers: { 'www-authenticate': `Cookie realm="${name}"` } }
    }
    const { headers, url = '/' } = request
    const known = cookieOf(headers, BROWSER_COOKIE)
    const secret =
      known !== undefined && SECRET.test(known) ? known : toBase64Url(this.#needs.random.bytes(SECRET_BYTES))
    const visit = new URLSearchParams({
      host: name + this.#port,
      browser: hash('sha256', secret, 'base64url'),
      path: url.length > PATH_LENGTH_MAX ? '/' : url,
    })
    // Use the URL fragment, which never appears in server logs.
    return redirect(`${this.#place.origin}/dashboard#${visit.toString()}`, `${BROWSER_COOKIE}=${secret}; ${ATTRIBUTES}`)
  }

  async #finish(
    name: string,
    code: string,
    { method, headers }: GatewayRequest,
    address: string,
  ): Promise<GatewayRefusal> {
    if (!this.#limiter.take(addressPrefix(address)).ok) return TOO_MANY
    try {
      if (!this.#place || method !== 'GET' || !SECRET.test(code)) throw new Error('The URL has no valid sign-in code')
      const params = { code, host: name, browser: browserOf(headers) ?? '' }
      const { assertion, path } = await this.#needs.questions.call(this.#place.coordinator, 'redeem_code', params)
      return redirect(this.#ownAddress(name, path), `${LOGIN_COOKIE}=${assertion}; ${ATTRIBUTES}`)
    } catch (error) {
      // This can happen when a user who is already signed in navigates back to this URL.
      if (await this.userOf(name, headers)) return redirect(this.#ownAddress(name, '/'))
      this.#needs.log.info('Sign-in rejected', { host: name, from: address, reason: messageOf(error) })
      const errorCode = codeOf(error)
      return errorCode === undefined || errorCode === 'P2P_AUTH_CREDENTIAL_INVALID' ? CODE_REFUSED : SIGN_IN_UNAVAILABLE
    }
  }

  async #logOut(name: string, { headers }: GatewayRequest): Promise<GatewayRefusal> {
    const visitor = await this.userOf(name, headers)
    // Another site must not be able to sign a user out.
    if (visitor && !isFromHost(name + this.#port, headers)) return LOGOUT_QUESTION
    const cookies = [BROWSER_COOKIE, LOGIN_COOKIE].map((cookie) => `${cookie}=; Max-Age=0; ${ATTRIBUTES}`)
    try {
      if (visitor && this.#place) {
        await this.#needs.questions.call(this.#place.coordinator, 'end_session', { assertion: visitor.text })
      }
      return { ...SIGNED_OUT, headers: { 'set-cookie': cookies } }
    } catch (error) {
      this.#needs.log.warning('Failed to revoke session across the cluster', { host: name, reason: messageOf(error) })
      return { ...SIGNED_OUT_HERE, headers: { 'set-cookie': cookies } }
    }
  }

  /** Returns a URL that is always on this host, whatever the path contains. This prevents open redirects. */
  #ownAddress(name: string, path: string): string {
    const origin = `https://${name}${this.#port}`
    const address = path.startsWith('/') ? URL.parse(origin + path) : undefined
    return address?.origin === origin ? address.href : `${origin}/`
  }
}

/** Whether the request is a top-level page load. Requests from scripts and other clients are not redirected. */
function isPageLoad({ method, headers }: GatewayRequest): boolean {
  if (method !== 'GET') return false
  const { 'sec-fetch-mode': mode, 'sec-fetch-dest': destination } = headers
  if (mode !== undefined) return mode === 'navigate' && destination === 'document'
  return (headers.accept ?? '').includes('text/html')
}

/** Whether the request comes from one of the host's own pages or from the address bar. */
function isFromHost(host: string, { origin, 'sec-fetch-site': site }: IncomingHttpHeaders): boolean {
  if (site !== undefined) return site === 'same-origin' || site === 'none'
  return origin === `https://${host}`
}

function browserOf(headers: IncomingHttpHeaders): string | undefined {
  const secret = cookieOf(headers, BROWSER_COOKIE)
  return secret === undefined ? undefined : hash('sha256', secret, 'base64url')
}

function cookieOf({ cookie = '' }: IncomingHttpHeaders, name: string): string | undefined {
  const found = cookie.split(';').find((each) => each.trimStart().startsWith(`${name}=`))
  return found?.slice(found.indexOf('=') + 1).trim()
}

function redirect(location: string, cookie?: string): GatewayRefusal {
  const headers = { location, 'referrer-policy': 'no-referrer', ...(cookie !== undefined && { 'set-cookie': cookie }) }
  return { status: 303, title: '', text: '', page: '', headers }
}
