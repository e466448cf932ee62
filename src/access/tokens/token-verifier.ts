import { errors, importJWK, type JWK, type JWTVerifyGetKey, jwtVerify } from 'jose'
import { LRUCache } from 'lru-cache'
import { RpcError } from '../../base/errors.ts'
import { type Grant, grantOf, isUserRole, type Principal } from '../../base/cluster/identity.ts'
import type { Clock } from '../../base/time.ts'
import {
  ACCESS_TOKEN_AUDIENCE,
  ACCESS_TOKEN_TYPE,
  MEMBER_ROLE,
  TOKEN_ALGORITHM,
  TOKEN_TTL_S_MAX,
} from './access-token.ts'
import { expiredSessionIds } from './expired-sessions.ts'
import { parseKeySet } from './key-set.ts'

/** The user and expiry of a valid access token. */
export interface VerifiedToken {
  principal: Principal
  /** Unique token ID (RFC 7519 section 4.1.7), used to revoke the token. */
  jti: string
  /** ID of the token's session, if any. Revoking the session also revokes the token. */
  sid: string | undefined
  /** When the token expires, in Unix milliseconds. */
  expiresAtMs: number
  /** When the user originally signed in, in Unix milliseconds. Renewals do not change it. */
  signedInMs: number
}

export interface TokenVerifierNeeds {
  clock: Clock
  /**
   * Returns the JWK sets (as JSON) from the signed gossip records of all coordinators, including this node if it is one. Called on every
   * verification.
   */
  tokenKeys: () => readonly string[]
  /** Whether a token or session ID has been revoked. This check is made in addition to checking the revocations listed in the key sets. */
  isRevoked?: (id: string) => boolean
  /** Whether this node may still be using the keys of a leader that has been replaced. */
  isLeadershipDisputed?: () => boolean
}

export interface VerifyOptions {
  /** Accepts an expired token unless it has been revoked. Only for rechecking a request that was admitted while its token was valid. */
  ignoresExpiry?: boolean
}

/** Maximum number of cached tokens. Tokens are cached because verifying a signature takes about 0.4 ms. */
const CACHED_TOKENS_MAX = 1_000

/** Maximum number of key sets to use. A limit is needed because the key sets come from other nodes. */
const KEY_SETS_MAX = 32

/** Verifies access tokens offline. */
export class TokenVerifier {
  readonly #needs: TokenVerifierNeeds
  readonly #cluster: () => string
  readonly #cache = new LRUCache<string, VerifiedToken>({ max: CACHED_TOKENS_MAX })
  #keyStrings = ''
  #keys = new Map<string, JWK>()
  #revoked = new Set<string>()

  /** @param options.cluster the expected issuer */
  constructor(needs: TokenVerifierNeeds, { cluster }: { cluster: () => string }) {
    this.#needs = needs
    this.#cluster = cluster
  }

  /**
   * @throws {RpcError} P2P_AUTH_TOKEN_INVALID, P2P_AUTH_TOKEN_EXPIRED, P2P_AUTH_TOKEN_REVOKED
   * @see RFC 9068 (access token profile), RFC 8725 (fixed algorithm, typ, issuer and audience)
   */
  async verify(token: string, { ignoresExpiry = false }: VerifyOptions = {}): Promise<VerifiedToken> {
    this.#refreshKeys()
    let verified = this.#cache.get(token)
    if (!verified) {
      verified = await this.#verifySignature(token, ignoresExpiry)
      this.#cache.set(token, verified)
    }
    if (verified.expiresAtMs <= this.#needs.clock.wallMs()) {
      if (!ignoresExpiry) throw expiredError()
      this.#checkExpiredSession(verified)
    }
    if (this.#isRevoked(verified.jti) || (verified.sid !== undefined && this.#isRevoked(verified.sid)))
      throw revokedError()
    return verified
  }

  /** @throws {RpcError} if the token's session has expired, and its user has lost access since or cannot be checked any more */
  #checkExpiredSession({ principal, signedInMs }: VerifiedToken): void {
    const nowMs = this.#needs.clock.wallMs()
    const endedMs = signedInMs + TOKEN_TTL_S_MAX * 1_000
    if (endedMs > nowMs || principal.kind !== 'person') return
    // A user of an identity provider has no account here, so nothing would be left for an admin to remove.
    if (principal.name.startsWith('oidc:')) throw expiredError()
    if (expiredSessionIds(principal.name, endedMs, nowMs).some((id) => this.#isRevoked(id))) throw revokedError()
  }

  #isRevoked(id: string): boolean {
    return this.#revoked.has(id) || this.#needs.isRevoked?.(id) === true
  }

  async #verifySignature(token: string, ignoresExpiry: boolean): Promise<VerifiedToken> {
    try {
      const { payload } = await jwtVerify(token, this.#keyOf, {
        algorithms: [TOKEN_ALGORITHM],
        typ: ACCESS_TOKEN_TYPE,
        issuer: this.#cluster(),
        audience: ACCESS_TOKEN_AUDIENCE,
        requiredClaims: ['sub', 'jti', 'exp', 'role'],
        currentDate: new Date(this.#needs.clock.wallMs()),
        clockTolerance: ignoresExpiry ? Number.MAX_SAFE_INTEGER : 0,
      })
      const { sub, jti, exp, role, sid, iat = exp, auth_time: signedInS = iat } = payload
      const grant = (role === MEMBER_ROLE ? payload['member'] : { role }) as Grant
      if (!sub || !jti || !exp || !isUserRole(grant.role) || typeof signedInS !== 'number')
        throw new errors.JWTInvalid('a claim has the wrong type')
      if (sid !== undefined && typeof sid !== 'string') throw new errors.JWTInvalid('the session ID has the wrong type')
      return {
        principal: { kind: 'person', name: sub, ...grantOf(grant) },
        jti,
        sid,
        expiresAtMs: exp * 1000,
        signedInMs: signedInS * 1000,
      }
    } catch (error) {
      if (error instanceof errors.JWTExpired) throw expiredError()
      const message =
        error instanceof errors.JWKSNoMatchingKey && this.#needs.isLeadershipDisputed?.()
          ? 'This node does not know the key of the access token. Two coordinators claim to lead, as after a restore until the lost one is declared dead. Wait a few seconds and try again. If the error persists, stop the former coordinator'
          : `The access token is not valid for cluster ${this.#cluster()}. Sign in again with "p2p login"`
      throw new RpcError('P2P_AUTH_TOKEN_INVALID', message, {}, { cause: error })
    }
  }

  /** Looks up a token's key by ID. The table holds only Ed25519 keys, which rules out algorithm confusion. */
  readonly #keyOf: JWTVerifyGetKey = async ({ kid }) => {
    const jwk = kid === undefined ? undefined : this.#keys.get(kid)
    if (!jwk) throw new errors.JWKSNoMatchingKey()
    return importJWK(jwk, TOKEN_ALGORITHM)
  }

  #refreshKeys(): void {
    const texts = this.#needs.tokenKeys().slice(0, KEY_SETS_MAX)
    const joined = texts.join('\n')
    if (joined === this.#keyStrings) return
    this.#keyStrings = joined
    const sets = texts.map(parseKeySet)
    this.#keys = new Map(sets.flatMap(({ keys }) => keys).map((jwk) => [jwk.kid as string, jwk]))
    this.#revoked = new Set(sets.flatMap(({ revoked }) => revoked))
    this.#cache.clear()
  }
}

function revokedError(): RpcError {
  return new RpcError('P2P_AUTH_TOKEN_REVOKED', 'The access token has been revoked. Sign in again with "p2p login"')
}

function expiredError(): RpcError {
  return new RpcError('P2P_AUTH_TOKEN_EXPIRED', 'The access token has expired. Sign in again with "p2p login"')
}
