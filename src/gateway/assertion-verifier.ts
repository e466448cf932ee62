import { errors, importJWK, type JWK, type JWTVerifyGetKey, jwtVerify } from 'jose'
import { LRUCache } from 'lru-cache'
import { isUserRole } from '../base/cluster/identity.ts'
import type { Clock } from '../base/time.ts'
import { type Assertion, ASSERTION_TYPE } from './contract/assertion.ts'

/** Verifying a signature takes about 0.4 ms, so recently verified assertions are cached. */
const CACHED_MAX = 5_000
const ALGORITHM = 'EdDSA'

/**
 * Verifies assertions (signed JWTs that identify a user) offline, using the coordinators' public keys. Does not check whether the user's
 * session has been revoked.
 */
export class AssertionVerifier {
  readonly #clock: Clock
  readonly #cache = new LRUCache<string, Assertion>({ max: CACHED_MAX })
  #keys: ReadonlyMap<string | undefined, JWK> = new Map()
  #cluster = ''

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Sets the public keys that assertions are verified with.
   * @param cluster the expected issuer
   */
  setKeys(keys: readonly object[], cluster: string): void {
    this.#keys = new Map((keys as readonly JWK[]).map((key) => [key.kid, key]))
    this.#cluster = cluster
    this.#cache.clear()
  }

  /** @returns undefined if the assertion is invalid or has expired */
  async verify(token: string): Promise<Assertion | undefined> {
    const assertion = this.#cache.get(token) ?? (await this.#verify(token))
    if (!assertion || assertion.endsMs <= this.#clock.wallMs()) return undefined
    this.#cache.set(token, assertion)
    return assertion
  }

  async #verify(token: string): Promise<Assertion | undefined> {
    try {
      const { payload } = await jwtVerify(token, this.#keyOf, {
        algorithms: [ALGORITHM],
        typ: ASSERTION_TYPE,
        issuer: this.#cluster,
        requiredClaims: ['sub', 'aud', 'exp'],
        currentDate: new Date(this.#clock.wallMs()),
      })
      const { sub: name, aud: host, exp, role, sid, browser } = payload
      const isComplete = typeof host === 'string' && typeof sid === 'string' && typeof browser === 'string'
      if (!isComplete || !isUserRole(role)) return undefined
      return { host, name: name as string, role, sid, browser, endsMs: (exp as number) * 1000 }
    } catch (error) {
      if (error instanceof errors.JOSEError) return undefined
      throw error
    }
  }

  readonly #keyOf: JWTVerifyGetKey = async ({ kid }) => {
    const jwk = this.#keys.get(kid)
    if (!jwk) throw new errors.JWKSNoMatchingKey()
    return importJWK(jwk, ALGORITHM)
  }
}
