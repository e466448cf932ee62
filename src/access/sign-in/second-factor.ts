import { LRUCache } from 'lru-cache'
import { RpcError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { hashOfCredential } from '../tokens/operator-credential.ts'
import type { StoredSecondFactor } from '../accounts/user.ts'
import { stepOfCode, toBase32, TOTP_SECRET_BYTES, totpAddress } from './totp.ts'

const RECOVERY_CODES = 10
/** Each recovery code has 80 random bits. That is too many to guess, so the codes can be stored with a fast hash. */
const RECOVERY_BYTES = 10
const ENROLMENT_MS = 15 * 60_000
const ENROLMENTS_MAX = 256

/** Returns single-use recovery codes, such as `abcd-efgh-ijkl-mnop`, for use when the authenticator is lost. */
export function createRecoveryCodes(random: Random): string[] {
  return Array.from({ length: RECOVERY_CODES }, () =>
    (toBase32(random.bytes(RECOVERY_BYTES)).toLowerCase().match(/.{4}/g) as string[]).join('-'),
  )
}

/** Returns the hash under which a recovery code is stored, ignoring case and separators. */
export function recoveryHash(code: string): string {
  return hashOfCredential(code.toLowerCase().replace(/[^a-z2-7]/g, ''))
}

/**
 * Consumes an authenticator code or a recovery code, and returns the updated second factor. Each code works only once.
 * @returns undefined if the code is wrong or has already been used
 */
export function withCodeUsed(
  stored: StoredSecondFactor,
  typed: string,
  wallMs: number,
): StoredSecondFactor | undefined {
  const { secret, last_step, recovery } = stored
  const step = stepOfCode(Buffer.from(secret, 'base64url'), typed.trim(), wallMs, last_step)
  if (step !== undefined) return { secret, last_step: step, recovery }
  const hash = recoveryHash(typed)
  return recovery.includes(hash)
    ? { secret, last_step, recovery: recovery.filter((other) => other !== hash) }
    : undefined
}

/**
 * Tracks the authenticator setups that are in progress. They are kept only in memory, so a user must begin the setup again if the node
 * restarts.
 */
export class TotpEnrolments {
  readonly #needs: { clock: Clock; random: Random }
  readonly #cluster: string
  readonly #pendingSetups = new LRUCache<string, { secret: Uint8Array; endsMs: number }>({ max: ENROLMENTS_MAX })

  constructor(needs: { clock: Clock; random: Random }, cluster: string) {
    this.#needs = needs
    this.#cluster = cluster
  }

  begin(name: string): { secret: string; address: string } {
    const secret = this.#needs.random.bytes(TOTP_SECRET_BYTES)
    this.#pendingSetups.set(name, { secret, endsMs: this.#needs.clock.nowMs() + ENROLMENT_MS })
    return { secret: toBase32(secret), address: totpAddress(secret, { issuer: `P2P Core ${this.#cluster}`, name }) }
  }

  /** @returns the secret in base64url and the code's time step @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID */
  confirm(name: string, code: string): { secret: string; step: number } {
    const started = this.#pendingSetups.get(name)
    if (!started || started.endsMs <= this.#needs.clock.nowMs()) {
      throw new RpcError('P2P_AUTH_CREDENTIAL_INVALID', 'No authenticator setup is in progress. Start the setup again')
    }
    const step = stepOfCode(started.secret, code.trim(), this.#needs.clock.wallMs(), 0)
    if (step === undefined) {
      throw new RpcError('P2P_AUTH_CREDENTIAL_INVALID', "Incorrect code. Check that your phone's clock is accurate")
    }
    this.#pendingSetups.delete(name)
    return { secret: Buffer.from(started.secret).toString('base64url'), step }
  }
}
