import { checkNewPassword } from '../../base/secrets/account-rules.ts'
import { toBase64Url } from '../../base/binary/bytes.ts'
import { RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import { hashPassword, matchesPassword, type PasswordHash } from '../../gateway/index.ts'
import { addressPrefix } from '../../transport/index.ts'
import { HashQueue } from './hash-queue.ts'
import type { SignInThrottle } from './sign-in-throttle.ts'
import type { StoredUser } from '../accounts/user.ts'
import type { UserStore } from '../accounts/user-store.ts'

const DUMMY_PASSWORD_BYTES = 32

interface PasswordsNeeds {
  users: Pick<UserStore, 'get'>
  throttle: Pick<SignInThrottle, 'begin'>
  random: Random
  log: Logger
}

/** Verifies and hashes passwords. Attempts are throttled to prevent guessing, and only a limited number of hashes are computed at a time. */
export class Passwords {
  readonly #needs: PasswordsNeeds
  readonly #hashing = new HashQueue()
  /** A dummy hash that is checked when the user name is unknown, so that the check takes as long as it does for a real user. */
  #dummyHash: Promise<PasswordHash> | undefined

  constructor(needs: PasswordsNeeds) {
    this.#needs = needs
  }

  /**
   * Verifies a password and returns the user. Every kind of failure takes the same amount of time.
   * @param from the client's IP address
   * @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID, P2P_RPC_RATE_LIMITED, P2P_RPC_OVERLOADED
   */
  async check(name: string, password: string, from: string): Promise<StoredUser> {
    const { users, throttle, random, log } = this.#needs
    const source = addressPrefix(from)
    const succeeded = throttle.begin(name, source)
    const user = users.get(name)
    this.#dummyHash ??= hashPassword(toBase64Url(random.bytes(DUMMY_PASSWORD_BYTES)), random)
    const dummyHash = await this.#dummyHash
    const stored = user?.password ?? dummyHash
    const isRight = await this.#hashing.run(source, () => matchesPassword(password, stored))
    if (!user?.password || !isRight) {
      log.warning('Sign-in rejected', { name: user ? name : 'unknown', from })
      throw credentialRefused()
    }
    succeeded()
    return user
  }

  /** Returns the user's current record. @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID if the password has changed since it was checked */
  requireUnchanged(checked: StoredUser): StoredUser {
    const user = this.#needs.users.get(checked.name)
    if (user && user.password === checked.password) return user
    throw credentialRefused()
  }

  /**
   * Validates and hashes a new password for the named user.
   * @param by the IP address or name of the caller who sets it
   * @throws {RpcError} P2P_AUTH_PASSWORD_WEAK, P2P_RPC_OVERLOADED
   */
  async hash(password: string, { name, by }: { name: string; by: string }): Promise<PasswordHash> {
    checkNewPassword(password, name)
    return this.#hashing.run(addressPrefix(by), () => hashPassword(password, this.#needs.random))
  }
}

/** Returns the same error for a wrong name, password or code. */
export function credentialRefused(): RpcError {
  return new RpcError('P2P_AUTH_CREDENTIAL_INVALID', 'Incorrect name, password or code')
}
