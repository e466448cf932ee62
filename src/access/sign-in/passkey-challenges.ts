import { createHmac, timingSafeEqual } from 'node:crypto'
import { fromBase64Url, toBase64Url, utf8 } from '../../base/binary/bytes.ts'
import { RpcError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'

/** Time allowed for the user to touch the authenticator. */
export const PASSKEY_CHALLENGE_MS = 5 * 60_000

const NONCE_BYTES = 16
const EXPIRY_BYTES = 8
const MAC_BYTES = 16
/**
 * Maximum number of used challenges to remember. An attacker cannot easily fill the table, because each entry requires a signature from a
 * registered authenticator.
 */
const USED_MAX = 10_000

/**
 * Creates and verifies the challenges that authenticators sign. Each challenge contains its expiry time. A MAC, whose key exists only in this
 * process, binds the challenge to its purpose. Unused challenges are not stored, so a flood of requests cannot evict anyone's challenge. Used
 * challenges are stored until they expire.
 */
export class PasskeyChallenges {
  readonly #needs: { clock: Clock; random: Random }
  readonly #key: Uint8Array
  /** Maps each used challenge to the time by which it will have expired. The entries are in the order in which the challenges were used. */
  readonly #used = new Map<string, number>()

  constructor(needs: { clock: Clock; random: Random }) {
    this.#needs = needs
    this.#key = needs.random.bytes(32)
  }

  /** @param purpose the user and site that the challenge is valid for */
  create(purpose: string): Uint8Array {
    const end = Buffer.alloc(EXPIRY_BYTES)
    end.writeDoubleBE(this.#needs.clock.nowMs() + PASSKEY_CHALLENGE_MS)
    const head = Buffer.concat([this.#needs.random.bytes(NONCE_BYTES), end])
    return Buffer.concat([head, this.#mac(head, purpose)])
  }

  /** Whether this process created the challenge for this purpose, and it is neither expired nor used. */
  isValid(challenge: string, purpose: string): boolean {
    if (!/^[\w-]{54}$/.test(challenge) || this.#used.has(challenge)) return false
    const bytes = Buffer.from(fromBase64Url(challenge))
    const head = bytes.subarray(0, NONCE_BYTES + EXPIRY_BYTES)
    // Accept only the canonical encoding. Base64url decoding ignores any bits after the last byte, so several strings can decode to the same
    // challenge.
    if (toBase64Url(bytes) !== challenge) return false
    if (!timingSafeEqual(bytes.subarray(head.length), this.#mac(head, purpose))) return false
    return bytes.readDoubleBE(NONCE_BYTES) > this.#needs.clock.nowMs()
  }

  /** Marks a challenge as used. @throws {RpcError} P2P_RPC_OVERLOADED */
  use(challenge: string): void {
    const nowMs = this.#needs.clock.nowMs()
    for (const [old, endsMs] of this.#used) {
      if (endsMs > nowMs) break
      this.#used.delete(old)
    }
    if (this.#used.size >= USED_MAX) {
      throw new RpcError('P2P_RPC_OVERLOADED', 'Too many passkey sign-ins. Try again in a minute', {
        retry_after_s: 60,
      })
    }
    this.#used.set(challenge, nowMs + PASSKEY_CHALLENGE_MS)
  }

  #mac(head: Uint8Array, purpose: string): Uint8Array {
    return createHmac('sha256', this.#key).update(head).update(utf8(purpose)).digest().subarray(0, MAC_BYTES)
  }
}
