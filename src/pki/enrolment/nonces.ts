import { toBase64Url, toHex } from '../../base/binary/bytes.ts'
import { PkiError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'

export const NONCE_LIFETIME_MS = 60_000
/** Maximum number of outstanding nonces. The oldest is evicted first, so a flood can force a joining node to retry but cannot lock it out. */
const NONCES_MAX = 10_000
const NONCE_BYTES = 24

interface IssuedNonce {
  exporter: string
  expiresMs: number
}

/** Single-use nonces, each valid for one connection and 60 s. */
export class Nonces {
  readonly #clock: Clock
  readonly #random: Random
  /** Open nonces in order of issue, which is also the order of expiry. */
  readonly #open = new Map<string, IssuedNonce>()

  constructor(clock: Clock, random: Random) {
    this.#clock = clock
    this.#random = random
  }

  issue(exporter: Uint8Array): string {
    this.#dropOld()
    const nonce = toBase64Url(this.#random.bytes(NONCE_BYTES))
    this.#open.set(nonce, { exporter: toHex(exporter), expiresMs: this.#clock.nowMs() + NONCE_LIFETIME_MS })
    return nonce
  }

  /** Consumes a nonce. @throws {PkiError} P2P_PKI_NONCE_INVALID if it is unknown, already used, expired, or from another connection */
  use(nonce: string, exporter: Uint8Array): void {
    const found = this.#open.get(nonce)
    this.#open.delete(nonce)
    const isGood = found && found.expiresMs > this.#clock.nowMs() && found.exporter === toHex(exporter)
    if (!isGood) {
      throw new PkiError(
        'P2P_PKI_NONCE_INVALID',
        'The nonce was already used, is older than 60 s, or was not issued on this connection. Request a new nonce',
      )
    }
  }

  #dropOld(): void {
    const nowMs = this.#clock.nowMs()
    for (const [nonce, { expiresMs }] of this.#open) {
      if (expiresMs > nowMs && this.#open.size < NONCES_MAX) return
      this.#open.delete(nonce)
    }
  }
}
