import type { IncomingHttpHeaders } from 'node:http'
import type { ApiResult, ApiRoute } from '../../api/types.ts'
import { CliError, type ErrorCode, P2PError } from '../../base/errors.ts'
import type { CliContext } from '../context.ts'
import { type ApiRequest, type ApiTarget, callApi, requestFor, type RouteArguments, wasNotSent } from './api-client.ts'
import { KnownRevocations } from './revocation-list.ts'
import { type CoordinatorUrls, readCoordinators, writeCoordinators } from './sign-in/login-file.ts'

/** How long to wait for a leader after the first failure. An election takes up to 10 s. */
const LEADER_MS_MAX = 15_000
/** Time limit for connecting, including the TLS handshake, if there is another coordinator to try. It rises with each round, for slow links. */
const CONNECT_MS = 2_000
const CONNECT_MS_MAX = 6_000
/** While standbys respond, the time limit does not rise for this long, so that a dead leader does not delay finding its successor. */
const ELECTION_MS = 10_000
const ROUND_PAUSE_MS = 500
const COORDINATORS_MAX = 32
/** With more addresses than this, waiting for each unreachable one in turn would take too long. */
const SEQUENTIAL_ATTEMPTS_MAX = 3

/** Errors with which a node refuses a request without having done anything. */
const REFUSALS: ReadonlySet<ErrorCode> = new Set([
  'P2P_HTTP_COORDINATOR_ONLY',
  'P2P_CLUSTER_NO_LEADER',
  'P2P_HTTP_STOPPING',
  'P2P_HTTP_STARTING',
])

const CONNECTION_FAILURES: ReadonlySet<ErrorCode> = new Set([
  'P2P_CLI_UNREACHABLE',
  'P2P_PKI_UNTRUSTED_COORDINATOR',
  'P2P_PKI_CLOCK_SKEW',
  'P2P_PKI_REVOKED',
])

/** The credentials for a request. They are valid at every coordinator. */
export type Access = Pick<ApiTarget, 'caCertificate' | 'accessToken'>

export interface LeaderFinderOptions {
  /** The URL of the login, or the one that the user specified. */
  url: string
  /** The profile with which the coordinators' addresses are stored. Without it, they are not stored. */
  profile?: string | undefined
  /** Set if the user chose this node. Another node is then used only if this one refuses a request and names the leader. */
  isChosen?: boolean
  /** Set to keep the revoked certificates that it learns of in memory only. */
  storesNothing?: boolean | undefined
}

/**
 * Sends requests to whichever coordinator leads. A request is repeated only if it was not sent, was refused or only reads, so no change is
 * made twice. With a single coordinator, it makes one attempt and adds no time limit. It sends nothing to a server whose certificate it knows to
 * be revoked.
 */
export class LeaderFinder {
  readonly #cli: CliContext
  readonly #options: LeaderFinderOptions
  #known: CoordinatorUrls
  #url: string
  #hasResponse = false
  readonly #revocations = new Map<string, KnownRevocations>()

  constructor(cli: CliContext, options: LeaderFinderOptions) {
    const { url, profile } = options
    const stored = profile === undefined ? undefined : readCoordinators(cli, profile)
    this.#cli = cli
    this.#options = options
    this.#known = stored?.url === url ? stored : { url, leader: url, coordinators: [] }
    this.#url = this.#known.leader
  }

  /** URL of the node that responded last. */
  get url(): string {
    return this.#url
  }

  get coordinatorUrls(): readonly string[] {
    return this.#known.coordinators
  }

  /** Whether the cluster is known to have several coordinators. */
  get hasSeveral(): boolean {
    return this.#known.coordinators.length > 1
  }

  /** Returns a finder for a node that the user chose. */
  at(url: string): LeaderFinder {
    const finder = new LeaderFinder(this.#cli, { url, isChosen: true, storesNothing: this.#options.storesNothing })
    for (const entry of this.#revocations) finder.#revocations.set(...entry)
    return finder
  }

  /** Calls a route. Throws like {@link ask}. */
  async call<Route extends ApiRoute>(
    access: Access,
    route: Route,
    ...options: RouteArguments<Route>
  ): Promise<ApiResult<Route>> {
    return (await this.send(access, requestFor(route, ...options))) as ApiResult<Route>
  }

  /** Sends a request. Throws like {@link ask}. */
  async send(access: Access, request: ApiRequest): Promise<unknown> {
    let headers: IncomingHttpHeaders = {}
    const onHeaders = (received: IncomingHttpHeaders): void => {
      headers = received
      request.onHeaders?.(received)
    }
    const options = { isRead: request.method === 'GET' && !request.onLine, signal: request.signal }
    const response = await this.ask(access, (target) => callApi(target, { ...request, onHeaders }), options)
    this.#learn(headers)
    await this.#refreshRevocations(access, headers)
    // Only a command's first read may move, because later ones can carry the node's cursors.
    const mayMove = options.isRead && !this.#hasResponse && !this.#options.isChosen
    this.#hasResponse = true
    // A node that knows no leader may be cut off from the others, and would then describe a cluster that has moved on.
    const leader = mayMove && 'p2p-no-leader' in headers ? await this.#otherLeader(access) : undefined
    if (leader === undefined) return response
    this.#moveTo(leader)
    return this.send(access, request)
  }

  #revocationsOf({ caCertificate }: Access): KnownRevocations {
    const list = this.#revocations.get(caCertificate) ?? new KnownRevocations(this.#cli, caCertificate, this.#options)
    this.#revocations.set(caCertificate, list)
    return list
  }

  #target(access: Access, url: string, connectMsMax: number | undefined): ApiTarget {
    const list = this.#revocationsOf(access)
    return { ...access, url, connectMsMax, checkCertificate: (certificate) => list.check(url, certificate) }
  }

  async #refreshRevocations(access: Access, headers: IncomingHttpHeaders): Promise<void> {
    const [version, address] = String(headers['p2p-revocations'] ?? '').split(' ')
    if (!version) return
    const [leader = this.#url] = urlsOf([headers['p2p-leader'] ?? address])
    const target = this.#target({ ...access, accessToken: undefined }, leader, CONNECT_MS)
    await this.#revocationsOf(access).refresh(version, target)
  }

  /** Asks all other coordinators at once whether they lead. */
  async #otherLeader({ caCertificate }: Access): Promise<string | undefined> {
    const done = new AbortController()
    const request = { method: 'GET', path: '/health/leader', signal: done.signal, timeoutMs: CONNECT_MS } as const
    const others = this.#known.coordinators.filter((url) => url !== this.#url)
    const requests = others.map(async (url) => {
      await callApi(this.#target({ caCertificate, accessToken: undefined }, url, CONNECT_MS), request)
      return url
    })
    return Promise.any(requests)
      .catch(() => undefined)
      .finally(() => done.abort())
  }

  /**
   * Runs `attempt` against each coordinator in turn until one accepts it.
   * @throws {P2PError} like `callApi`; P2P_CLUSTER_NO_LEADER or P2P_CLI_UNREACHABLE, with each coordinator's reason, if none leads in time
   */
  async ask<T>(
    access: Access,
    attempt: (target: ApiTarget) => Promise<T>,
    { isRead, signal = new AbortController().signal }: { isRead: boolean; signal?: AbortSignal | undefined },
  ): Promise<T> {
    const done = new AbortController()
    const probeSignal = AbortSignal.any([signal, done.signal])
    return this.#tryAll(access, attempt, { isRead, signal, probeSignal }).finally(() => done.abort())
  }

  async #tryAll<T>(
    access: Access,
    attempt: (target: ApiTarget) => Promise<T>,
    { isRead, signal, probeSignal }: { isRead: boolean; signal: AbortSignal; probeSignal: AbortSignal },
  ): Promise<T> {
    const failures = new Map<string, P2PError>()
    /** Grows while it is iterated, as refusals name further coordinators. */
    const urls = this.#candidates()
    let deadlineMs: number | undefined
    const startedMs = this.#cli.wallMs()
    for (let round = 1; ; round++) {
      const refusals = [...failures.values()].filter(isElecting)
      const isElection = refusals.length > 0 && this.#cli.wallMs() - startedMs < ELECTION_MS
      const leaders = urlsOf(refusals.map(({ details }) => details.leader))
      let probes: Map<string, Promise<P2PError | undefined>> | undefined
      for (const url of urls) {
        // An unreachable coordinator is worth waiting for only while a standby names it as the leader.
        if (isElection && failures.get(url)?.code === 'P2P_CLI_UNREACHABLE' && !leaders.includes(url)) continue
        const limitMs = isElection ? CONNECT_MS : Math.min(CONNECT_MS * round, CONNECT_MS_MAX)
        const connectMsMax = urls.size > 1 ? limitMs : undefined
        try {
          const unreachable = await probes?.get(url)
          if (unreachable) throw unreachable
          const response = await attempt(this.#target(access, url, connectMsMax))
          this.#moveTo(url)
          return response
        } catch (error) {
          if (signal.aborted || !(error instanceof P2PError)) throw error
          if (!mayRepeat(error, isRead)) throw this.#final(error, url)
          failures.set(url, error)
          for (const named of this.#namedBy(error)) if (urls.size < COORDINATORS_MAX) urls.add(named)
          deadlineMs ??= this.#cli.wallMs() + LEADER_MS_MAX
          if (error.code !== 'P2P_CLI_UNREACHABLE' || urls.size <= SEQUENTIAL_ATTEMPTS_MAX) continue
          const rest = [...urls].slice([...urls].indexOf(url) + 1)
          probes ??= new Map(rest.map((one) => [one, probe({ ...access, url: one, connectMsMax }, probeSignal)]))
        }
      }
      if (!this.#expectsElection(failures)) throw failures.values().next().value as P2PError
      if (this.#cli.wallMs() >= (deadlineMs ?? 0)) throw noLeader(failures)
      await this.#cli.pause(ROUND_PAUSE_MS, signal)
    }
  }

  #candidates(): Set<string> {
    const { url, isChosen } = this.#options
    return new Set([this.#url, url, ...(isChosen ? [] : this.#known.coordinators)])
  }

  /** Returns the coordinators that a refusal names, the leader first. */
  #namedBy(error: P2PError): string[] {
    const { leader, coordinators } = error.details
    if (this.#options.isChosen && !isElecting(error)) return []
    return urlsOf([leader, ...(Array.isArray(coordinators) ? (coordinators as unknown[]) : [])])
  }

  #expectsElection(failures: ReadonlyMap<string, P2PError>): boolean {
    const errors = [...failures.values()]
    if (errors.some(isElecting)) return true
    return this.hasSeveral && !this.#options.isChosen && errors.some(({ facts }) => facts.retryable)
  }

  /** Returns the error to throw for a request that must not be repeated. */
  #final(error: P2PError, url: string): P2PError {
    if (error.code !== 'P2P_CLI_UNREACHABLE') this.#moveTo(url)
    if (error.code !== 'P2P_CLI_UNREACHABLE' || !this.hasSeveral) return error
    const message = `${error.message}. The request was sent and may have taken effect. Check before you repeat it`
    return new CliError(error.code, message, error.details, { cause: error })
  }

  #moveTo(url: string): void {
    if (url === this.#url) return
    this.#url = url
    this.#remember({ leader: url })
  }

  /** A standby's hint applies from the next command on, because the cursors of the current command belong to the node that issued them. */
  #learn({ 'p2p-coordinators': listed, 'p2p-leader': hint }: IncomingHttpHeaders): void {
    if (typeof listed !== 'string') return
    const coordinators = urlsOf(listed.split(',')).slice(0, COORDINATORS_MAX)
    // A cluster that has never had several coordinators needs no list.
    if (coordinators.length < 2 && this.#known.coordinators.length === 0) return
    const [leader = this.#url] = urlsOf([hint])
    this.#remember({ coordinators, leader })
  }

  #remember(change: Partial<CoordinatorUrls>): void {
    const known = { ...this.#known, ...change }
    if (JSON.stringify(known) === JSON.stringify(this.#known)) return
    this.#known = known
    if (this.#options.profile !== undefined) writeCoordinators(this.#cli, this.#options.profile, known)
  }
}

/** Returns the error if no connection to the target can be opened. Never rejects. */
function probe(target: ApiTarget, signal: AbortSignal): Promise<P2PError | undefined> {
  const request = { method: 'GET', path: '/health', signal, timeoutMs: CONNECT_MS_MAX } as const
  return callApi({ ...target, accessToken: undefined }, request).then(
    () => undefined,
    (error: unknown) => (error instanceof P2PError && wasNotSent(error) ? error : undefined),
  )
}

function mayRepeat(error: P2PError, isRead: boolean): boolean {
  return REFUSALS.has(error.code) || wasNotSent(error) || (isRead && CONNECTION_FAILURES.has(error.code))
}

/** Whether the refusal comes from a cluster that elects its leader. */
function isElecting({ code, details }: P2PError): boolean {
  return (
    code === 'P2P_CLUSTER_NO_LEADER' || (code === 'P2P_HTTP_COORDINATOR_ONLY' && typeof details.leader === 'string')
  )
}

/** Converts `HOST:PORT` addresses to URLs, skipping anything else. */
function urlsOf(addresses: readonly unknown[]): string[] {
  return addresses.flatMap((address) =>
    typeof address === 'string' ? (URL.parse(`https://${address.trim()}`)?.origin ?? []) : [],
  )
}

/** Some coordinators responded, but none of them leads. */
export class NoLeaderError extends CliError {
  /** The same error for `p2p coordinators`, which must not advise running itself. */
  readonly withoutAdvice: CliError

  constructor(summary: string, reasons: string, details: CliError['details']) {
    super(
      'P2P_CLUSTER_NO_LEADER',
      `${summary} Check etcd and the coordinators with: p2p coordinators${reasons}`,
      details,
    )
    this.withoutAdvice = new CliError(this.code, summary + reasons, details)
  }
}

function noLeader(failures: ReadonlyMap<string, P2PError>): CliError {
  const reasons = [...failures].map(([url, { message }]) => `\n  ${message.includes(url) ? '' : `${url}: `}${message}`)
  const seconds = LEADER_MS_MAX / 1_000
  const state = [...failures.values()].find(({ details }) => details.state)?.details.state
  return [...failures.values()].some(({ code }) => REFUSALS.has(code))
    ? new NoLeaderError(
        `No leader responded within ${seconds} s, so nothing was changed.`,
        reasons.join(''),
        state ? { state } : {},
      )
    : new CliError(
        'P2P_CLI_UNREACHABLE',
        `No coordinator responded within ${seconds} s. Start them. If a majority is lost for good, see: p2p coordinators recover --help${reasons.join('')}`,
      )
}
