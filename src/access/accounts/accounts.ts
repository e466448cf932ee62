import { RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { type PasskeyRegistration, passkeyRefused, type Passkeys, type RelyingParty } from '../sign-in/passkeys.ts'
import type { Passwords } from '../sign-in/passwords.ts'
import { createRecoveryCodes, recoveryHash, TotpEnrolments } from '../sign-in/second-factor.ts'
import type { Sessions } from '../sessions/sessions.ts'
import type { SessionView } from '../sessions/session.ts'
import type { PasskeyView, StoredPasskey } from './user.ts'
import type { UserStore } from './user-store.ts'

/** A user's account as shown to its owner. */
export interface Account {
  /** Whether a TOTP second factor is set up. */
  hasCode: boolean
  /** Oldest first. */
  passkeys: PasskeyView[]
  /** Newest first. */
  sessions: SessionView[]
}

interface AccountsNeeds {
  users: Pick<UserStore, 'get' | 'require' | 'ofPasskey' | 'exclusive' | 'save'>
  sessions: Pick<Sessions, 'of' | 'views' | 'end'>
  passwords: Pick<Passwords, 'check' | 'requireUnchanged' | 'hash'>
  passkeys: Pick<Passkeys, 'registrationOptions' | 'register'>
  clock: Clock
  random: Random
  log: Logger
}

/** Self-service account management: password, second factor, passkeys and sessions. */
export class Accounts {
  readonly #needs: AccountsNeeds
  readonly #enrolments: TotpEnrolments

  /** @param cluster shown in authenticator apps */
  constructor(needs: AccountsNeeds, cluster: string) {
    this.#needs = needs
    this.#enrolments = new TotpEnrolments(needs, cluster)
  }

  /** Returns the named user's account, or undefined if there is no such user. A caller who used the operator credential has no account. */
  get(name: string): Account | undefined {
    const { users, sessions } = this.#needs
    const user = users.get(name)
    if (!user) return undefined
    const { code, passkeys = [] } = user
    return { hasCode: code !== undefined, passkeys: passkeys.map(passkeyView), sessions: sessions.views(name) }
  }

  /** @throws {RpcError} P2P_AUTH_SESSION_UNKNOWN */
  endSession(name: string, id: string): Promise<void> {
    const { users, sessions } = this.#needs
    return users.exclusive(async () => {
      if (!sessions.of(name).includes(id))
        throw new RpcError('P2P_AUTH_SESSION_UNKNOWN', 'Session not found. It may have expired or been signed out')
      await sessions.end([id])
    })
  }

  /**
   * Changes the password and revokes all other sessions.
   * @param options.sid the session to keep
   * @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID, P2P_AUTH_PASSWORD_WEAK, P2P_RPC_RATE_LIMITED
   */
  async changePassword(
    name: string,
    { current, next }: { current: string; next: string },
    { from, sid }: { from: string; sid: string | undefined },
  ): Promise<void> {
    const { users, sessions, passwords, log } = this.#needs
    const checked = await passwords.check(name, current, from)
    const hash = await passwords.hash(next, { name, by: from })
    await users.exclusive(async () => {
      const user = passwords.requireUnchanged(checked)
      const others = sessions.of(name).filter((id) => id !== sid)
      await users.save({ ...user, password: hash }, others)
      log.info('Password changed', { name })
    })
  }

  /**
   * Starts setting up a second factor. The second factor is not required at sign-in until the user has confirmed it.
   * @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID, P2P_RPC_RATE_LIMITED
   */
  async beginTotp(name: string, password: string, from: string): Promise<{ secret: string; address: string }> {
    const checked = await this.#needs.passwords.check(name, password, from)
    return this.#enrolments.begin(checked.name)
  }

  /**
   * @returns the recovery codes, which cannot be retrieved later
   * @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID if the code is wrong or setup was not started
   */
  confirmTotp(name: string, code: string): Promise<string[]> {
    const { users, random, log } = this.#needs
    return users.exclusive(async () => {
      const user = users.require(name)
      const { secret, step } = this.#enrolments.confirm(name, code)
      const codes = createRecoveryCodes(random)
      await users.save({ ...user, code: { secret, last_step: step, recovery: codes.map(recoveryHash) } })
      log.info('Second factor enabled', { name })
      return codes
    })
  }

  /** @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID, P2P_RPC_RATE_LIMITED */
  async removeTotp(name: string, password: string, from: string): Promise<void> {
    const { users, passwords, log } = this.#needs
    const checked = await passwords.check(name, password, from)
    await users.exclusive(async () => {
      const { code: _gone, ...user } = passwords.requireUnchanged(checked)
      await users.save(user)
      log.info('Second factor removed', { name })
    })
  }

  /**
   * Returns the options that the browser needs to create a passkey.
   * @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID, P2P_RPC_RATE_LIMITED, P2P_RPC_TOO_MANY_ITEMS
   */
  async beginPasskey(
    name: string,
    password: string,
    { from, party }: { from: string; party: RelyingParty },
  ): Promise<object> {
    const { passwords, passkeys } = this.#needs
    return passkeys.registrationOptions(await passwords.check(name, password, from), party)
  }

  /** @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID, P2P_RPC_TOO_MANY_ITEMS */
  addPasskey(
    name: string,
    created: { label: string; registration: PasskeyRegistration },
    party: RelyingParty,
  ): Promise<PasskeyView> {
    const { users, passkeys, log } = this.#needs
    return users.exclusive(async () => {
      const user = users.require(name)
      const passkey = await passkeys.register(user, created, party)
      // The authenticator chooses the credential ID, so it could pick one that belongs to another user.
      if (users.ofPasskey(passkey.credential)) throw passkeyRefused()
      await users.save({ ...user, passkeys: [...(user.passkeys ?? []), passkey] })
      log.info('Passkey added', { name, label: passkey.label, host: passkey.rp_id })
      return passkeyView(passkey)
    })
  }

  /** @throws {RpcError} P2P_AUTH_PASSKEY_UNKNOWN */
  removePasskey(name: string, id: string): Promise<void> {
    const { users, log } = this.#needs
    return users.exclusive(async () => {
      const { passkeys = [], ...user } = users.require(name)
      const left = passkeys.filter((passkey) => passkey.id !== id)
      if (left.length === passkeys.length)
        throw new RpcError('P2P_AUTH_PASSKEY_UNKNOWN', 'Passkey not found. It may already have been removed')
      await users.save({ ...user, passkeys: left })
      log.info('Passkey removed', { name })
    })
  }
}

function passkeyView({ id, label, rp_id: host, created_at_ms, used_at_ms }: StoredPasskey): PasskeyView {
  return { id, label, host, createdAtMs: created_at_ms, ...(used_at_ms !== undefined && { usedAtMs: used_at_ms }) }
}
