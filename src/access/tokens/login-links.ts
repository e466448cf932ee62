import type { UserRole } from '../../base/cluster/identity.ts'
import { toBase64Url } from '../../base/binary/bytes.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { hashOfCredential } from './operator-credential.ts'

/** Lifetime of a single-use sign-in link, in seconds. */
export const LOGIN_LINK_TTL_S = 600

const SECRET_BYTES = 32
/** Maximum number of unused links. The oldest is evicted first. */
const LINKS_MAX = 64

/** Holds the secrets of single-use sign-in links. Only their hashes are kept, and only in memory, so a restart invalidates all links. */
export class LoginLinks {
  readonly #needs: { clock: Clock; random: Random }
  readonly #links = new Map<string, { role: UserRole; endsMs: number }>()

  constructor(needs: { clock: Clock; random: Random }) {
    this.#needs = needs
  }

  /** Returns a new secret: 256 random bits in base64url. */
  create(role: UserRole): string {
    const secret = toBase64Url(this.#needs.random.bytes(SECRET_BYTES))
    this.#links.set(hashOfCredential(secret), { role, endsMs: this.#needs.clock.nowMs() + LOGIN_LINK_TTL_S * 1_000 })
    for (const oldest of this.#links.keys()) {
      if (this.#links.size <= LINKS_MAX) break
      this.#links.delete(oldest)
    }
    return secret
  }

  /** Redeems a secret. @returns its role, or undefined if it is unknown, used or expired */
  redeem(secret: string): UserRole | undefined {
    const hash = hashOfCredential(secret)
    const link = this.#links.get(hash)
    this.#links.delete(hash)
    return link && link.endsMs > this.#needs.clock.nowMs() ? link.role : undefined
  }
}
