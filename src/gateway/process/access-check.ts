import type { Duplex } from 'node:stream'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { rangesOf } from '../address-ranges.ts'
import type { AccessRules } from '../host-table.ts'
import type { UserAdmission } from './admission.ts'
import type { GatewayRequest } from './host-headers.ts'
import type { GatewayRefusal, Response } from './response-page.ts'
import { PasswordCheck, type PasswordResult, THROTTLE_WINDOW_MS } from './password-check.ts'
import { BUSY, FORBIDDEN, PASSWORD_REQUIRED, PAUSED } from './refusals.ts'

const THROTTLED: GatewayRefusal = {
  status: 429,
  title: 'Too many failed password attempts',
  text: 'Please try again in a minute.',
  headers: { 'retry-after': String(THROTTLE_WINDOW_MS / 1_000) },
}

interface Needs {
  admission: UserAdmission
  clock: Clock
  random: Random
  log: Logger
}

/** Enforces allow lists, maintenance pauses, passwords and sign-in, in that order. */
export class AccessCheck {
  readonly #needs: Needs
  readonly #passwords: PasswordCheck
  readonly #withOurPassword = new WeakSet<GatewayRequest>()

  constructor(needs: Needs) {
    this.#needs = needs
    this.#passwords = new PasswordCheck(needs)
  }

  /**
   * Returns the response that denies the request, or undefined if the request may proceed. If a host has a password and also offers sign-in,
   * either is sufficient. Never rejects.
   * @param visit the requested hostname and the client's address
   * @param connection the connection to close when the user's session expires or is revoked
   */
  async refusalOf(
    { allowLists, pause, passwordHashes, login }: AccessRules,
    visit: { name: string; address: string },
    request: GatewayRequest,
    connection: Response | Duplex,
  ): Promise<GatewayRefusal | undefined> {
    if (!allowLists.every((list) => rangesOf(list).check(visit.address))) return FORBIDDEN
    if (pause) return { ...PAUSED, page: pause.page }
    let refusal: GatewayRefusal | undefined
    if (passwordHashes.length > 0) {
      refusal = await this.#passwordRefusal(passwordHashes, visit, request)
      if (!refusal) return undefined
    }
    if (login === undefined) return refusal
    const signIn = await this.#needs.admission.refusalOf(visit, request, connection)
    // If a script sent a password that could not be checked, report that instead of a plain 401.
    return signIn?.status === 401 && refusal && refusal !== PASSWORD_REQUIRED ? refusal : signIn
  }

  /** Whether the request's `Authorization` header holds the gateway's password, which the service must not see. */
  hasOurPassword(request: GatewayRequest): boolean {
    return this.#withOurPassword.has(request)
  }

  async #passwordRefusal(
    hashes: readonly string[],
    { name, address }: { name: string; address: string },
    request: GatewayRequest,
  ): Promise<GatewayRefusal | undefined> {
    for (const hash of hashes) {
      let result: PasswordResult
      try {
        result = await this.#passwords.check(request.headers.authorization, hash, address)
      } catch (error) {
        this.#needs.log.warning('Failed to check password', { host: name, reason: messageOf(error) })
        return BUSY
      }
      if (result !== 'right') return result === 'wrong' ? PASSWORD_REQUIRED : THROTTLED
      this.#withOurPassword.add(request)
    }
    return undefined
  }
}
