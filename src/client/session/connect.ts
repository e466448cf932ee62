import { existsSync } from 'node:fs'
import type { IncomingHttpHeaders } from 'node:http'
import type { ApiResult, ApiRoute } from '../../api/types.ts'
import { CliError, codeOf, RpcError } from '../../base/errors.ts'
import type { CliContext } from '../context.ts'
import type { FlagsOf, withConnection, withOutput } from '../options.ts'
import { type ApiRequest, type ApiTarget, requestFor, type RouteArguments } from './api-client.ts'
import { checkedUrl } from './checked-url.ts'
import { type Access, LeaderFinder } from './leader-finder.ts'
import { type ResponseListener, noticeOlderCommand } from './older-command.ts'
import { requireFloor } from './require-floor.ts'
import { type EventsRequest, type ServerEvent, serverEvents } from './server-events.ts'
import { chooseCredentialFile, type OperatorCredential, readCredential } from './sign-in/credential-file.ts'
import { DEFAULT_PROFILE, type Login, readLogin, writeLogin } from './sign-in/login-file.ts'
import { refreshLogin, sessionExpired } from './sign-in/refresh-login.ts'
import { signIn } from './sign-in/sign-in.ts'
import { withinLimit } from './within-limit.ts'

/** The flags that select the node to connect to. */
export type ConnectionFlags = FlagsOf<typeof withConnection> & Partial<FlagsOf<typeof withOutput>>

/** A signed-in connection to one node, which moves to the leader if the node cannot serve a request. */
export interface Session {
  /** URL of the node that responded last. */
  readonly url: string
  /** URLs of the coordinators that are known so far. Empty if the cluster has only one. */
  readonly coordinatorUrls: readonly string[]
  /** Call target for services that run only on the leader. A standby passes calls with this target on to the leader. */
  readonly leaderTarget: 'local' | 'coordinator'
  readonly login: Login
  /** Like `callApi`, but renews an expired token once if possible, and waits out rate limits. */
  call<Route extends ApiRoute>(route: Route, ...options: RouteArguments<Route>): Promise<ApiResult<Route>>
  /** Like {@link serverEvents}, with the same retries as `call`. */
  events(requestAt: (url: string) => EventsRequest, signal: AbortSignal): AsyncGenerator<ServerEvent>
  /** Makes a request that changes nothing in its own way, with the same retries as `call`. */
  open<T>(ask: (target: ApiTarget) => Promise<T>, signal: AbortSignal): Promise<T>
  /** Returns a session for another node, using the same login. */
  at(url: string): Session
}

/** Tokens are renewed this long before they expire, so that they do not expire in flight. */
const EXPIRY_MARGIN_MS = 10_000

/**
 * Opens a session. The node and the credential are taken from the first of these that is available: `--url` and `--profile`, P2P_URL and
 * P2P_TOKEN, the login file, or the operator credential of a coordinator started in this directory.
 * @throws {CliError} P2P_CLI_NOT_LOGGED_IN, P2P_CLI_USAGE or any sign-in error
 */
export async function connect(
  cli: CliContext,
  flags: ConnectionFlags,
  onAnswer: ResponseListener = noticeOlderCommand(cli, flags.output),
): Promise<Session> {
  const profile = flags.profile ?? DEFAULT_PROFILE
  const requested = checkedUrl(flags.url ?? cli.environment.P2P_URL)
  if (flags.profile === undefined && hasEnvironmentLogin(cli)) {
    const { environmentLogin, tokenRejected } = await import('./sign-in/environment-login.ts')
    const found = await environmentLogin(cli, requested, flags.url !== undefined)
    const renew = ({ url }: Login): Promise<Login> => Promise.reject(tokenRejected(cli, url))
    if (found) return new NodeSession(found.finder, found.login, { renew, cli, onAnswer })
  }
  const stored = readLogin(cli, profile)
  if (!stored && flags.profile !== undefined) {
    throw new CliError(
      'P2P_CLI_NOT_LOGGED_IN',
      `Profile "${profile}" not found. Create it with: p2p login --profile ${profile}`,
    )
  }
  // Do not save a login that was made automatically, because a command run from another directory may be meant for a different cluster.
  if (!stored) {
    const login = await signIn(cli, await chooseCredentialFile(cli, undefined))
    const finder = new LeaderFinder(cli, { url: requested ?? login.url, isChosen: requested !== undefined })
    return new NodeSession(finder, login, {
      renew: async () => signIn(cli, login.credential_file),
      cli,
      onAnswer,
    })
  }
  const renew = async (login: Login): Promise<Login> => {
    if (login.refresh_token !== undefined) return refreshLogin(cli, profile, login)
    const url = stored.url === stored.credential_url ? undefined : stored.url
    const renewed = {
      is_supported: stored.is_supported,
      ...(await signIn(cli, stored.credential_file, { url, profile })),
    }
    writeLogin(cli, profile, renewed)
    return renewed
  }
  const login = isStale(stored, cli.wallMs()) ? await renewOrExplain(stored, renew) : stored
  // P2P_URL is often set once for a whole script, which should survive a failover like any other use of the login.
  const isChosen = requested !== undefined && (flags.url !== undefined || requested !== login.url)
  const finder = new LeaderFinder(cli, isChosen ? { url: requested, isChosen } : { url: login.url, profile })
  return new NodeSession(finder, login, {
    renew: (refusalError) => renewOrExplain(refusalError, renew),
    cli,
    onAnswer,
  })
}

/** Whether the environment has credentials, complete or not. */
export function hasEnvironmentLogin({ environment }: CliContext): boolean {
  return Boolean(environment.P2P_TOKEN || environment.P2P_FINGERPRINT)
}

function isStale(login: Login, nowMs: number): boolean {
  if (nowMs > login.expires_at_ms - EXPIRY_MARGIN_MS) return true
  const current = readIfPossible(login.credential_file)
  return (
    current !== undefined && (current.ca_certificate !== login.ca_certificate || current.url !== login.credential_url)
  )
}

function readIfPossible(path: string): OperatorCredential | undefined {
  try {
    return existsSync(path) ? readCredential(path) : undefined
  } catch {
    return undefined
  }
}

async function renewOrExplain(login: Login, renew: (login: Login) => Promise<Login>): Promise<Login> {
  if (login.refresh_token !== undefined || readIfPossible(login.credential_file)) return renew(login)
  if (login.name !== undefined) throw sessionExpired(login)
  throw new CliError(
    'P2P_CLI_NOT_LOGGED_IN',
    `The login to ${login.url} has expired, and ${login.credential_file} cannot be read to renew it; run "p2p login --credential-file FILE"`,
  )
}

interface SessionNeeds {
  /** Returns a new login to replace the login that the node rejected. */
  renew: (refusalError: Login) => Promise<Login>
  cli: CliContext
  onAnswer: ResponseListener
}

class NodeSession implements Session {
  readonly #finder: LeaderFinder
  #login: Login
  readonly #needs: SessionNeeds
  #hasResponse = false

  constructor(finder: LeaderFinder, login: Login, needs: SessionNeeds) {
    this.#finder = finder
    this.#login = login
    this.#needs = needs
  }

  get url(): string {
    return this.#finder.url
  }

  get coordinatorUrls(): readonly string[] {
    return this.#finder.coordinatorUrls
  }

  get leaderTarget(): 'local' | 'coordinator' {
    return this.#finder.hasSeveral ? 'coordinator' : 'local'
  }

  get login(): Login {
    return this.#login
  }

  async call<Route extends ApiRoute>(route: Route, ...options: RouteArguments<Route>): Promise<ApiResult<Route>> {
    const request = requestFor(route, ...options)
    if (request.method !== 'GET' && !this.#login.is_supported && !this.#hasResponse)
      await requireFloor((first) => this.call(first, { ...(request.signal && { signal: request.signal }) }))

    return (await this.#admitted(() => this.#send(request), request.signal)) as ApiResult<Route>
  }

  async *events(requestAt: (url: string) => EventsRequest, signal: AbortSignal): AsyncGenerator<ServerEvent> {
    yield* await this.open((target) => serverEvents(target, requestAt(target.url), signal), signal)
  }

  open<T>(ask: (target: ApiTarget) => Promise<T>, signal: AbortSignal): Promise<T> {
    return this.#admitted(() => this.#finder.ask(this.#access(), ask, { isRead: true, signal }), signal)
  }

  at(url: string): Session {
    return new NodeSession(this.#finder.at(url), this.#login, this.#needs)
  }

  async #admitted<T>(ask: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    try {
      return await withinLimit(this.#needs.cli, ask, signal)
    } catch (error) {
      if (!isTokenRefused(error)) throw error
      this.#login = await this.#needs.renew(this.#login)
      return withinLimit(this.#needs.cli, ask, signal)
    }
  }

  async #send(request: ApiRequest): Promise<unknown> {
    let responseHeaders: IncomingHttpHeaders = {}
    const onHeaders = (headers: IncomingHttpHeaders): void => {
      responseHeaders = headers
      request.onHeaders?.(headers)
    }
    const response = await this.#finder.send(this.#access(), { ...request, onHeaders })
    this.#hasResponse = true
    await this.#needs.onAnswer(responseHeaders)
    return response
  }

  #access(): Access {
    const { ca_certificate: caCertificate, access_token: accessToken } = this.#login
    return { caCertificate, accessToken }
  }
}

/**
 * Whether the request failed because the token is invalid, as opposed to lacking the required role. Renewing the token helps only if it is
 * invalid.
 */
function isTokenRefused(error: unknown): boolean {
  return error instanceof RpcError && (error.facts.http === 401 || codeOf(error) === 'P2P_RPC_AUTHENTICATION_REQUIRED')
}
