import { assert } from '../../base/assert.ts'
import { RpcError } from '../../base/errors.ts'
import { isUserName } from '../../base/secrets/account-rules.ts'
import { type Grant, includesRole, type UserRole } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock } from '../../base/time.ts'
import { addressPrefix } from '../../transport/index.ts'
import type { RecordAction } from '../tokens/record-action.ts'
import type { ProviderIdentity } from '../oidc/oidc.ts'
import { type PasskeyAssertion, passkeyRefused, type Passkeys, type RelyingParty } from './passkeys.ts'
import { credentialRefused, type Passwords } from './passwords.ts'
import type { ProviderUsers } from '../oidc/provider-users.ts'
import { withCodeUsed } from './second-factor.ts'
import type { SessionOptions, Sessions, SignedIn } from '../sessions/sessions.ts'
import type { SignInThrottle } from './sign-in-throttle.ts'
import type { StoredSecondFactor } from '../accounts/user.ts'
import type { UserStore } from '../accounts/user-store.ts'

/** Credentials that a user signs in with. */
interface Credentials {
  name: string
  password: string
  /** An authenticator code or a recovery code. Required if a second factor is set up. */
  code?: string | undefined
}

interface SignInOptions extends SessionOptions {
  /** Defaults to the user's role and cannot exceed it. */
  role?: UserRole | undefined
}

interface SignInsNeeds {
  users: Pick<UserStore, 'get' | 'ofPasskey' | 'exclusive' | 'put'>
  providerPeople: Pick<ProviderUsers, 'signIn'>
  sessions: Pick<Sessions, 'open' | 'refresh' | 'revoke'>
  throttle: Pick<SignInThrottle, 'begin' | 'count'>
  passwords: Pick<Passwords, 'check' | 'requireUnchanged'>
  passkeys: Pick<Passkeys, 'signInOptions' | 'verify'>
  clock: Clock
  log: Logger
}

/** Signs users in with a password, a passkey or an identity provider, and refreshes their sessions. */
export class SignIns {
  readonly #needs: SignInsNeeds

  constructor(needs: SignInsNeeds) {
    this.#needs = needs
  }

  /** Returns the stored name of the user that the input refers to, without authenticating anyone. */
  userNamed(typed: string): string | undefined {
    return this.#needs.users.get(nameIn(typed))?.name
  }

  /**
   * @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID if the name, password or code is wrong; P2P_AUTH_CODE_REQUIRED if the password is correct
   * but the code is missing; P2P_RPC_ACCESS_DENIED if the requested role exceeds the user's; P2P_RPC_RATE_LIMITED; P2P_RPC_OVERLOADED
   */
  async byPassword({ name: typed, password, code }: Credentials, options: SignInOptions): Promise<SignedIn> {
    const { users, sessions, passwords } = this.#needs
    const name = nameIn(typed)
    const checked = await passwords.check(name, password, options.from)
    if (checked.code && code === undefined) {
      throw new RpcError(
        'P2P_AUTH_CODE_REQUIRED',
        'The password is correct, but an authenticator code is also required',
      )
    }
    return users.exclusive(async () => {
      const user = passwords.requireUnchanged(checked)
      const { role = user.role } = options
      if (!includesRole(user.role, role)) {
        throw new RpcError(
          'P2P_RPC_ACCESS_DENIED',
          `${name} has the ${user.role} role and cannot request the ${role} role`,
          { role },
        )
      }
      if (!user.code) return sessions.open({ ...user, role }, options)
      const changed = { ...user, code: this.#useCode(name, user.code, code ?? '') }
      return users.put(changed, (operation) => sessions.open({ ...user, role }, options, [operation]))
    })
  }

  /** Consumes a code and returns the updated second factor. @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID, P2P_RPC_RATE_LIMITED */
  #useCode(name: string, stored: StoredSecondFactor, typed: string): StoredSecondFactor {
    const { throttle, clock, log } = this.#needs
    // This delay applies no matter which address the attempt comes from. An attacker cannot use the delay to lock a user out, because this
    // code runs only after the correct password was given.
    const succeeded = throttle.count(`code ${name}`)
    const used = withCodeUsed(stored, typed, clock.wallMs())
    if (!used) throw credentialRefused()
    succeeded()
    const left = used.recovery.length
    if (left < stored.recovery.length) log.warning('Recovery code used', { name, left })
    return used
  }

  /** Returns the options that a browser needs to sign in with any passkey. */
  beginPasskey(party: RelyingParty): Promise<object> {
    return this.#needs.passkeys.signInOptions(party)
  }

  /** Returns the name of the passkey's owner, without authenticating anyone. */
  ownerOfPasskey(credential: string): string | undefined {
    return this.#needs.users.ofPasskey(credential)?.user.name
  }

  /**
   * Signs in with a passkey. A passkey proves possession of the device plus a fingerprint or PIN, so no password or code is required.
   * @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID, P2P_RPC_RATE_LIMITED
   */
  byPasskey(
    assertion: PasskeyAssertion,
    { party, ...options }: SessionOptions & { party: RelyingParty },
  ): Promise<SignedIn> {
    const { users, sessions, throttle, passkeys } = this.#needs
    const succeeded = throttle.begin(`passkey ${assertion.id}`, addressPrefix(options.from))
    return users.exclusive(async () => {
      const found = users.ofPasskey(assertion.id)
      // After an account is reset, it has no password until the user accepts the new invitation.
      if (!found?.user.password) throw passkeyRefused()
      const { user, passkey } = found
      const used = await passkeys.verify(user, passkey, assertion, party)
      const changed = { ...user, passkeys: user.passkeys?.map((other) => (other === passkey ? used : other)) ?? [] }
      const signedIn = await users.put(changed, (operation) => sessions.open(user, options, [operation]))
      succeeded()
      return signedIn
    })
  }

  /**
   * Creates a session for a user authenticated by an identity provider. The name contains a colon, so it cannot collide with a local user.
   * Returning users keep their original name.
   */
  byProvider(user: ProviderIdentity & Grant, options: SessionOptions): Promise<SignedIn> {
    const { users, providerPeople, sessions, clock } = this.#needs
    assert(!isUserName(user.name), `${user.name} could collide with a local user name`)
    return users.exclusive(() =>
      providerPeople.signIn(user, clock.wallMs(), (name, operations) =>
        sessions.open({ ...user, name }, options, operations),
      ),
    )
  }

  /**
   * Exchanges a refresh token for a new access token and refresh token. Durable once this resolves. Reusing a refresh token revokes the
   * session, because someone else must have it too.
   * @throws {RpcError} P2P_AUTH_TOKEN_INVALID, P2P_AUTH_TOKEN_EXPIRED, P2P_AUTH_TOKEN_REVOKED
   */
  refresh(refreshToken: string, options: { ttlS?: number; record: RecordAction }): Promise<SignedIn> {
    return this.#needs.users.exclusive(() => this.#needs.sessions.refresh(refreshToken, options))
  }

  /** Revokes the session that a refresh token belongs to. @throws {RpcError} the same codes as `refresh` */
  revokeRefresh(refreshToken: string, record: RecordAction): Promise<void> {
    return this.#needs.users.exclusive(() => this.#needs.sessions.revoke(refreshToken, record))
  }
}

/** Normalises a typed name to its stored form. */
function nameIn(typed: string): string {
  return typed.trim().toLowerCase()
}
