import { createHash } from 'node:crypto'
import { open } from 'node:fs/promises'
import { Agent, type Dispatcher, EnvHttpProxyAgent, request } from 'undici'
import { z } from 'zod'
import { cutText } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import { isLoopback } from '../../base/net/is-loopback.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { proxySettings } from '../../base/net/proxy-settings.ts'
import { retryAfterMsOf } from '../../base/net/retry-after.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { VERSION } from '../../base/version.ts'
import { plain } from '../../base/text/plain.ts'
import { readStart } from '../../platform/os/index.ts'
import { DIGEST, DOCKER_HUB, type ImageReference, pullFailed } from './image-reference.ts'
import { loginCommand, loginSource, type RegistryLogin, registryLogin } from './registry-login.ts'
import type { RegistryContext } from './registry-context.ts'

export const DOCKER_HUB_API = 'registry-1.docker.io'
const MANIFEST_TYPES = [
  'application/vnd.oci.image.index.v1+json',
  'application/vnd.oci.image.manifest.v1+json',
  'application/vnd.docker.distribution.manifest.list.v2+json',
  'application/vnd.docker.distribution.manifest.v2+json',
].join(', ')
/** The size of a manifest that the OCI Distribution Specification asks clients to accept. It also limits every other document. */
const DOCUMENT_BYTES_MAX = 4 * 1_024 * 1_024
const REDIRECTS_MAX = 10
const ATTEMPTS_MAX = 5
const RETRY_MS_FIRST = 1_000
/** A registry that asks for a longer delay has a quota, which waiting does not solve. */
const RETRY_MS_MAX = 60_000
const IDLE_MS_MAX = 60_000
const DETAIL_CHARACTERS_MAX = 200
const ANONYMOUS_TOKEN = 'anonymous token'

const TOKEN = z.object({ token: z.string().optional(), access_token: z.string().optional() })
const ERRORS = z.object({ errors: z.array(z.object({ code: z.string(), message: z.string().optional() })) })

type Response = Dispatcher.ResponseData
type Request = { headers: Record<string, string>; method?: 'POST' | 'HEAD'; body?: string }
/** Returns a parameter of a `Bearer` challenge, or an empty string. */
type Challenge = (name: string) => string

/** Identifies a blob or a manifest. */
export interface Descriptor {
  digest: string
  size: number
}

/** A failure that another attempt may overcome. */
class TransientError extends Error {
  readonly delayMs: number | undefined
  readonly fix: string

  constructor(message: string, fix: string, delayMs?: number) {
    super(message)
    this.fix = fix
    this.delayMs = delayMs
  }
}

/**
 * Reads one repository of a registry (OCI Distribution Specification). Everything that has a digest is verified. Errors are those of
 * {@link pullFailed}, and never contain a URL's query, which may be a credential.
 */
export class RegistryClient {
  readonly #context: RegistryContext
  readonly #reference: ImageReference
  readonly #signal: AbortSignal
  /** As in Docker, a registry on loopback needs no TLS. */
  readonly #isLocal: boolean
  readonly #agents: { local: Dispatcher; remote: Dispatcher }
  readonly #hasProxy: boolean
  #origin: string
  #hasResponded = false
  #login: Promise<RegistryLogin | undefined> | undefined
  #authorization: Promise<string | undefined> | undefined
  /** The `Authorization` headers for the registries that this one redirects to, by origin. */
  readonly #anonymous = new Map<string, string>()

  /** Idle connections do not keep the process alive, and expire by themselves. */
  constructor(context: RegistryContext, reference: ImageReference, signal: AbortSignal) {
    this.#context = context
    this.#reference = reference
    this.#signal = signal
    const url = new URL(`https://${reference.host === DOCKER_HUB ? DOCKER_HUB_API : reference.host}`)
    this.#origin = url.origin
    this.#isLocal = isLoopback(url.hostname)

    const settings = proxySettings(context.environment)
    const proxy = settings.httpsProxy
    if (proxy && !this.#isLocal && !/^https?:$/.test(URL.parse(proxy)?.protocol ?? ''))
      throw this.#failure('HTTPS_PROXY is not an HTTP or HTTPS URL. Correct it')
    this.#hasProxy = URL.canParse(proxy)

    const local = new Agent({ connect: { rejectUnauthorized: false } })
    const remote = new EnvHttpProxyAgent({ ...settings, httpsProxy: this.#hasProxy ? proxy : '' })
    this.#agents = { local, remote }
  }

  /** @param version a tag or a digest */
  manifest(version: string): Promise<Buffer> {
    return this.#retrying(this.#signal, async () => {
      const response = await this.#get(`manifests/${version}`, { headers: { accept: MANIFEST_TYPES } }, this.#signal)
      const content = await this.#document(response)
      const { 'docker-content-digest': claimed, 'content-type': type } = response.headers
      // The digest of a signed manifest in Docker's first format covers only a part of it. Such a manifest is refused later.
      const digest = DIGEST.test(version) || String(type).includes('prettyjws') ? version : String(claimed)
      if (DIGEST.test(digest)) this.#verify(createHash('sha256').update(content).digest('hex'), digest)
      return content
    })
  }

  /**
   * Asks for a manifest's digest with HEAD, which Docker Hub does not count as a pull.
   * @returns undefined if the registry sends none or fails. {@link manifest} then retries, and gets an error with details
   */
  async digestOf(version: string): Promise<string | undefined> {
    const sent: Request = { method: 'HEAD', headers: { accept: MANIFEST_TYPES } }
    const response = await this.#get(`manifests/${version}`, sent, this.#signal).catch(() => undefined)
    await response?.body.dump()

    const digest = String(response?.headers['docker-content-digest'])
    return DIGEST.test(digest) ? digest : undefined
  }

  /** Reads a small blob. */
  blob({ digest }: Descriptor): Promise<Buffer> {
    return this.#retrying(this.#signal, async () => {
      const content = await this.#document(await this.#get(`blobs/${digest}`, { headers: {} }, this.#signal))
      this.#verify(createHash('sha256').update(content).digest('hex'), digest)
      return content
    })
  }

  /** Writes a blob to a file, and resumes where a connection broke. */
  async download(
    { digest, size }: Descriptor,
    path: string,
    signal: AbortSignal,
    onProgress: (receivedBytes: number) => void,
  ): Promise<void> {
    await using file = await open(path, 'a', 0o600)
    let hash = createHash('sha256')
    let offset = 0
    await this.#retrying(signal, async () => {
      if (offset === size) return
      const headers: Request['headers'] = offset > 0 ? { range: `bytes=${offset}-` } : {}
      const response = await this.#get(`blobs/${digest}`, { headers }, signal)
      if (response.statusCode !== 206) {
        hash = createHash('sha256')
        offset = 0
        await file.truncate()
      }
      for await (const chunk of this.#chunks(response)) {
        offset += chunk.byteLength
        if (offset > size) throw this.#corrupted(digest)
        hash.update(chunk)
        await file.appendFile(chunk)
        onProgress(offset)
      }
    })
    this.#verify(hash.digest('hex'), digest)
  }

  async #retrying<T>(signal: AbortSignal, attempt: () => Promise<T>): Promise<T> {
    for (let count = 1; ; count++) {
      try {
        return await attempt()
      } catch (error) {
        signal.throwIfAborted()
        if (!(error instanceof TransientError)) throw error
        const { message, fix, delayMs = RETRY_MS_FIRST * 2 ** (count - 1) } = error
        if (!this.#hasResponded || count === ATTEMPTS_MAX || delayMs > RETRY_MS_MAX)
          throw this.#failure(`${message}. ${fix}`)
        this.#context.stderr.write(`${plain(message)}; retrying in ${Math.ceil(delayMs / 1_000)} s\n`)
        await this.#context.pause(delayMs, signal)
      }
    }
  }

  /** Signs in when the registry asks for it, which it does again when a token has expired. @returns a successful response */
  async #get(path: string, sent: Request, signal: AbortSignal): Promise<Response> {
    const send = async (authorization: string | undefined) => {
      const url = new URL(`/v2/${this.#reference.repository}/${path}`, this.#origin)
      return this.#follow(
        url,
        { ...sent, headers: { ...sent.headers, ...(authorization && { authorization }) } },
        signal,
      )
    }
    const used = this.#authorization
    const isFirst = !this.#hasResponded
    let { response, url } = await send(await used?.catch(() => undefined)).catch((error: unknown) => {
      if (!this.#isLocal || !isFirst || !(error instanceof TransientError)) throw error
      this.#origin = `http://${this.#reference.host}`
      return send(undefined)
    })
    const challengers = new Set<string>()
    while (response.statusCode === 401 && !challengers.has(url.origin) && challengers.size < REDIRECTS_MAX) {
      challengers.add(url.origin)
      const challenge = bearerChallenge(response)
      const isOwn = url.origin === new URL(this.#origin).origin
      if (!isOwn && !challenge) break
      await response.body.dump()
      if (isOwn && this.#authorization === used) this.#authorization = this.#authorize(challenge)
      if (!isOwn && challenge) {
        // A server that the registry redirects to never receives the login. It may know the repository by another name.
        const [, repository = this.#reference.repository] =
          /^\/v2\/(.+)\/(?:manifests|blobs)\//.exec(url.pathname) ?? []
        const scope = challenge('scope') || `repository:${repository}:pull`
        this.#anonymous.set(url.origin, await this.#token(challenge, scope, undefined, ANONYMOUS_TOKEN))
      }
      ;({ response, url } = await send(await this.#authorization))
    }
    if (response.statusCode === 200 || response.statusCode === 206) return response
    throw await this.#refusal(response, url, path)
  }

  /** Answers a challenge (Docker's "Token Authentication Specification"). @returns the `Authorization` header */
  async #authorize(challenge: Challenge | undefined): Promise<string | undefined> {
    const login = await (this.#login ??= registryLogin(this.#context, this.#reference.host, this.#signal))
    if (!challenge) return basicOf(login)
    return this.#token(challenge, `repository:${this.#reference.repository}:pull`, login, 'token')
  }

  /** @param purpose names the request for {@link #refusal} */
  async #token(
    challenge: Challenge,
    scope: string,
    login: RegistryLogin | undefined,
    purpose: string,
  ): Promise<string> {
    const basic = basicOf(login)
    const realm = this.#checked(URL.parse(challenge('realm')))
    const query = { service: challenge('service'), scope }
    let tokenRequest: Request = { headers: basic ? { authorization: basic } : {} }
    if (login && 'identityToken' in login) {
      const form = { ...query, grant_type: 'refresh_token', refresh_token: login.identityToken, client_id: 'p2p-core' }
      const headers = { 'content-type': 'application/x-www-form-urlencoded' }
      tokenRequest = { method: 'POST', headers, body: String(new URLSearchParams(form)) }
    } else for (const [name, value] of Object.entries(query)) if (value) realm.searchParams.set(name, value)
    const { response, url } = await this.#follow(realm, tokenRequest, this.#signal)
    if (response.statusCode !== 200) throw await this.#refusal(response, url, purpose)
    const { data } = TOKEN.safeParse(tryParseJson(String(await this.#document(response))))
    const token = data?.token || data?.access_token
    if (token && /^[!-~]+$/.test(token)) return `Bearer ${token}`
    throw this.#failure(`${url.host} issued no token. Ask the registry's operator`)
  }

  /** Follows redirects. Credentials go only to the origin of the first URL. */
  async #follow(first: URL, sent: Request, signal: AbortSignal): Promise<{ response: Response; url: URL }> {
    let url = first
    for (let count = 0; count <= REDIRECTS_MAX; count++) {
      const { authorization: _authorization, ...anonymous } = sent.headers
      const token = this.#anonymous.get(url.origin)
      const elsewhere: Request = {
        ...(sent.method === 'HEAD' && { method: 'HEAD' }),
        headers: { ...anonymous, ...(token && { authorization: token }) },
      }
      const { headers, ...rest } = url.origin === first.origin ? sent : elsewhere
      const dispatcher = await this.#dispatcherFor(url)
      const response = await request(url, {
        ...rest,
        headers: { 'user-agent': `p2p-core/${VERSION}`, ...headers },
        dispatcher,
        headersTimeout: IDLE_MS_MAX,
        bodyTimeout: IDLE_MS_MAX,
        signal,
      }).catch((error: unknown) => {
        const reason = systemCode(error) ?? messageOf(error)
        const fix = /CERT|SIGNATURE/.test(reason)
          ? 'If it has a private CA, set NODE_EXTRA_CA_CERTS to the file with its certificate'
          : "Check the image's name, your connection and HTTPS_PROXY"
        throw new TransientError(`${url.host} cannot be reached (${reason})`, fix)
      })
      this.#hasResponded = true
      const { location } = response.headers
      if (![301, 302, 303, 307, 308].includes(response.statusCode) || typeof location !== 'string')
        return { response, url }
      await response.body.dump()
      url = this.#checked(URL.parse(location, url.href))
    }
    throw this.#failure(`${first.host} keeps redirecting. Ask the registry's operator`)
  }

  async #dispatcherFor({ hostname }: URL): Promise<Dispatcher> {
    const lookup = await this.#context.external?.lookupFor(hostname)
    if (lookup && !this.#hasProxy) return new Agent({ connect: { lookup } })
    return isLoopback(hostname) ? this.#agents.local : this.#agents.remote
  }

  /** Checks a URL that the registry has sent. Only a registry on this machine may name this machine. */
  #checked(url: URL | null): URL {
    const isAllowed =
      url && (isLoopback(url.hostname) ? this.#isLocal && /^https?:$/.test(url.protocol) : url.protocol === 'https:')
    if (isAllowed) return url
    const target = url ? `${url.protocol}//${url.host}` : 'an invalid URL'
    throw this.#failure(`${this.#reference.host} refers to ${target}, which is not secure. Ask the registry's operator`)
  }

  /** @param path what was requested: a path within the repository, `token` or {@link ANONYMOUS_TOKEN} */
  async #refusal(response: Response, url: URL, path: string): Promise<Error> {
    const { statusCode: status, headers } = response
    const { name, host, repository, version } = this.#reference
    const body = await this.#document(response).catch(() => '')
    const [error] = ERRORS.safeParse(tryParseJson(String(body))).data?.errors ?? []
    const signIn = `"${loginCommand(this.#context, host)}"`
    if (status === 429 || status === 408 || status >= 500) {
      const delayMs = retryAfterMsOf(headers, this.#context.wallMs())
      if (status !== 429) return new TransientError(`${url.host} has failed (${status})`, 'Try again later', delayMs)
      const fix = `Try again later${(await this.#login) ? '' : `, or run ${signIn} for a higher limit`}`
      return new TransientError(`${host} is limiting your requests`, fix, delayMs)
    }
    if ((status === 401 || status === 403) && (path === ANONYMOUS_TOKEN || this.#anonymous.has(url.origin))) {
      return this.#failure(
        `${host} redirects to ${url.host}, where the image does not exist or needs a login. Check the name. If the image is private, use its name in that registry`,
      )
    }
    const isRegistry = path === 'token' || url.origin === new URL(this.#origin).origin
    if (isRegistry && (status === 401 || status === 403 || (status === 400 && path === 'token'))) {
      // Most registries do not reveal whether a repository exists.
      const problem = !(await this.#login)
        ? `it does not exist, or needs a login. Check the name. If the image is private, run ${signIn}, or add the login to ${loginSource(this.#context)}`
        : path === 'token' && status !== 403
          ? `${host} has rejected your login. Run ${signIn} again`
          : `it does not exist, or your login may not read it. Check the name, or run ${signIn} again`
      return pullFailed(name, problem)
    }
    if (status === 404 && path === `manifests/${version}`) {
      const missing =
        error?.code === 'NAME_UNKNOWN'
          ? `no repository ${repository}. Check the name`
          : `no image ${repository} with this ${DIGEST.test(version) ? 'digest. Check the name and the digest' : 'tag. Check the name and the tag'}`
      return pullFailed(name, `${host} has ${missing}`, { isMissing: true })
    }
    if (status === 404 && path !== 'token' && path !== ANONYMOUS_TOKEN)
      return this.#failure(`${host} no longer has a part of it. Deploy with --pull, or push the image again`)
    const detail = error?.message ? `: ${cutText(error.message, DETAIL_CHARACTERS_MAX)}` : ''
    return this.#failure(`${url.host} has refused the request (${status}${detail}). Check that it is a registry`)
  }

  async #document(response: Response): Promise<Buffer> {
    const { bytes, isCut } = await readStart(this.#chunks(response), DOCUMENT_BYTES_MAX)
    if (!isCut) return bytes
    throw this.#failure(`${this.#reference.host} has sent too large a response. Check that it is a registry`)
  }

  async *#chunks({ body }: Response): AsyncGenerator<Buffer> {
    try {
      for await (const chunk of body) yield chunk as Buffer
    } catch (error) {
      const message = `the download from ${this.#reference.host} broke off (${systemCode(error) ?? messageOf(error)})`
      throw new TransientError(message, 'Check your connection, and deploy again')
    }
  }

  #verify(sha256: string, digest: string): void {
    if (`sha256:${sha256}` !== digest) throw this.#corrupted(digest)
  }

  #corrupted(digest: string): Error {
    const { host } = this.#reference
    return this.#failure(
      `what ${host} has sent does not match the digest ${digest}. Push the image again, or check any proxy in between`,
    )
  }

  #failure(problem: string): Error {
    return pullFailed(this.#reference.name, plain(problem), { isUnreachable: !this.#hasResponded })
  }
}

function bearerChallenge({ headers }: Response): Challenge | undefined {
  const [, text] = /(?:^|,)\s*Bearer\s+(.*)/i.exec([headers['www-authenticate'] ?? []].flat().join(', ')) ?? []
  if (text === undefined) return undefined
  return (name) => {
    const [, quoted, bare] = new RegExp(`(?:^|[\\s,])${name}=(?:"([^"]*)"|([^\\s,]*))`, 'i').exec(text) ?? []
    return quoted ?? bare ?? ''
  }
}

function basicOf(login: RegistryLogin | undefined): string | undefined {
  return login && 'basic' in login ? `Basic ${login.basic}` : undefined
}
