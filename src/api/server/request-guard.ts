import { RpcError } from '../../base/errors.ts'
import { ANONYMOUS, type Principal, principalLabel } from '../../base/cluster/identity.ts'
import type { Clock } from '../../base/time.ts'
import { addressPrefix, type ConnectionFacts, RateLimiter } from '../../transport/index.ts'
import { ACCESS, exceedsSandbox, isAllowed, type RouteKey } from '../../access/rights/access-table.ts'
import type { Authenticator, Credentialed } from '../auth/authenticator.ts'
import { accessDenied } from '../../access/rights/refusal.ts'
import { requireSupportedCommand } from './old-commands.ts'

/** The classes of request whose rate limits can be configured. Each class is limited separately. */
export type LimitClass = 'rpc' | 'health' | 'default'
/** `reads` counts a user's `GET /api/…` requests, so that polling never delays their changes. */
export type RateLimits = Readonly<Record<LimitClass | 'reads', RateLimiter>>

/**
 * Rate limit for requests to join the cluster. It is high enough for a thousand machines behind one address to join at the same time, with
 * three requests each. The CA limits the cost of each request, and this setting limits how often requests are made.
 */
const JOINING_LIMIT = { perMinute: 6_000, burst: 3_000 } as const

/**
 * Limit for uploading parts of a bundle or of a command's input. Parts arrive as fast as the network allows, so the limit is high and uploads
 * are mainly bounded by size.
 */
const UPLOAD_LIMIT = { perMinute: 1_200, burst: 300 } as const

/**
 * Rate limit for the files of web pages. It is high because one page load fetches a dozen files at once, and several users may share an
 * address. The browser caches the files afterwards.
 */
const PAGE_FILES_LIMIT = { perMinute: 6_000, burst: 1_000 } as const

/**
 * Rate limit for each node certificate. Calls between nodes do not count towards this limit, because they travel over channels that have their
 * own fair sharing. A thousand requests per second is more than any node needs, and is a third of what one CPU core can serve.
 */
const NODE_LIMIT = { perMinute: 60_000, burst: 6_000 } as const

/** Rate limit classes that are not configurable. */
type Lane = 'joining' | 'uploads' | 'page-files' | 'nodes'

export interface GateNeeds {
  clock: Clock
  authenticator: Authenticator
  /** Undefined if rate limiting is disabled. */
  limits?: RateLimits
}

/** The parts of a request needed to admit it. */
export interface GateRequest extends Credentialed {
  connection: Pick<ConnectionFacts, 'identity' | 'remoteAddress' | 'peerCertificateDer'>
  /** What the route does, for a refusal. */
  summary?: string | undefined
}

/** Applies authentication, rate limiting and authorisation to each request. */
export class RequestGuard {
  readonly #authenticator: Authenticator
  readonly #limits: (RateLimits & Readonly<Record<Lane, RateLimiter>>) | undefined

  constructor({ authenticator, limits, clock }: GateNeeds) {
    this.#authenticator = authenticator
    this.#limits = limits && {
      ...limits,
      joining: new RateLimiter({ clock }, JOINING_LIMIT),
      uploads: new RateLimiter({ clock }, UPLOAD_LIMIT),
      'page-files': new RateLimiter({ clock }, PAGE_FILES_LIMIT),
      nodes: new RateLimiter({ clock }, NODE_LIMIT),
    }
  }

  /**
   * @param key the route, or undefined for an unknown path. Only authenticated callers get a 404 for an unknown path.
   * @throws {RpcError} P2P_AUTH_TOKEN_…, P2P_RPC_AUTHENTICATION_REQUIRED, P2P_RPC_ACCESS_DENIED, P2P_RPC_RATE_LIMITED
   */
  async admit(key: RouteKey | undefined, request: GateRequest): Promise<Principal> {
    requireSupportedCommand(request.headers)

    const limitClass = limitClassOf(key)
    const limiter = this.#limits?.[limitClass]
    const isOpen = key !== undefined && ACCESS[key] === 'open'
    let principal: Principal = ANONYMOUS
    // On public routes, only certificates are checked, so that an expired token cannot cause a health check to fail.
    if (!isOpen || request.connection.identity) {
      try {
        principal = await this.#authenticator.authenticate(request)
      } catch (error) {
        limit(limiter, ANONYMOUS, request)
        throw error
      }
    }
    // Nodes have their own rate limit, so other traffic never delays them. Certificate renewals are an exception and count towards the limit
    // for joining.
    const isRest = principal.kind === 'node' && limitClass !== 'joining'
    const isRead = principal.kind === 'person' && key?.startsWith('GET /api/')
    limit(this.#limits?.[isRest ? 'nodes' : isRead ? 'reads' : limitClass], principal, request)
    if (isOpen) return principal
    if (principal.kind === 'anonymous') throw authenticationRequired(request)
    if (key !== undefined && (!isAllowed(key, principal) || exceedsSandbox(key, principal)))
      throw accessDenied(key, principal, request.summary)
    return principal
  }
}

function limit(limiter: RateLimiter | undefined, principal: Principal, request: GateRequest): void {
  if (!limiter) return
  const isAnonymous = principal.kind === 'anonymous'
  const key = isAnonymous ? addressPrefix(request.connection.remoteAddress) : principalLabel(principal)
  const verdict = limiter.take(key)
  if (verdict.ok) return
  const retryAfterS = Math.ceil(verdict.retryAfterMs / 1000)
  throw new RpcError('P2P_RPC_RATE_LIMITED', `Too many requests from ${key}. Try again in ${retryAfterS} s`, {
    retry_after_s: retryAfterS,
  })
}

function limitClassOf(key: RouteKey | undefined): LimitClass | Lane {
  if (key === 'POST /rpc') return 'rpc'
  if (key !== undefined && / \/(internal|acme|install)\b/.test(key)) return 'joining'
  if (key === 'PUT /api/artifacts/{digest}' || key === 'PUT /services/{name}/exec/{run}') return 'uploads'
  if (key?.endsWith('/assets/{file}')) return 'page-files'
  return key?.startsWith('GET /health') || key?.startsWith('GET /metrics') ? 'health' : 'default'
}

function authenticationRequired({ connection }: GateRequest): RpcError {
  const shown = connection.peerCertificateDer
    ? 'The client certificate was rejected: it has expired, has been revoked or belongs to another cluster. '
    : ''
  return new RpcError(
    'P2P_RPC_AUTHENTICATION_REQUIRED',
    `${shown}This path requires a node certificate or an access token. Run "p2p login" and send the token as "Authorization: Bearer TOKEN", or use the curl config file that it writes: curl -K FILE URL`,
  )
}
