import { toBase64Url } from '../../base/binary/bytes.ts'
import { RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { hashOfCredential } from '../tokens/operator-credential.ts'
import type { RecordAction } from '../tokens/record-action.ts'
import type { Passwords } from '../sign-in/passwords.ts'
import type { StoredUser } from './user.ts'
import type { UserStore } from './user-store.ts'

/** Lifetime of an invitation: long enough to span a weekend. */
const INVITATION_MS = 72 * 3_600_000
const SECRET_BYTES = 32

/** An invitation's secret and expiry. The secret cannot be retrieved later. */
export interface Invitation {
  secret: string
  endsAtMs: number
}

interface InvitationsNeeds {
  users: Pick<UserStore, 'all' | 'exclusive' | 'save'>
  passwords: Pick<Passwords, 'hash'>
  clock: Clock
  random: Random
  log: Logger
}

/** Invitations let users set their first password, or a new one after a reset. */
export class Invitations {
  readonly #needs: InvitationsNeeds

  constructor(needs: InvitationsNeeds) {
    this.#needs = needs
  }

  /** @returns the invitation, and the record to store with the user */
  create(): { invitation: Invitation; stored: NonNullable<StoredUser['invitation']> } {
    const { clock, random } = this.#needs
    const secret = toBase64Url(random.bytes(SECRET_BYTES))
    const endsAtMs = clock.wallMs() + INVITATION_MS
    return { invitation: { secret, endsAtMs }, stored: { hash: hashOfCredential(secret), ends_at_ms: endsAtMs } }
  }

  /** Returns the invited user. @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID if the invitation is unknown, used or expired */
  find(secret: string): Pick<StoredUser, 'name' | 'role'> {
    return this.#inviteeOf(secret)
  }

  /**
   * Redeems an invitation and sets the user's password.
   * @param options.from the user's IP address
   * @throws {RpcError} P2P_AUTH_CREDENTIAL_INVALID, P2P_AUTH_PASSWORD_WEAK
   */
  async accept(
    secret: string,
    password: string,
    { from, record }: { from: string; record: RecordAction },
  ): Promise<Pick<StoredUser, 'name' | 'role'>> {
    const { users, passwords, log } = this.#needs
    const { name } = this.#inviteeOf(secret)
    const hash = await passwords.hash(password, { name, by: from })
    return users.exclusive(async () => {
      const { invitation: _used, ...user } = this.#inviteeOf(secret)
      await record(user)
      await users.save({ ...user, password: hash })
      log.info('Invitation accepted', { name })
      return user
    })
  }

  #inviteeOf(secret: string): StoredUser {
    const hash = hashOfCredential(secret)
    const user = this.#needs.users.all().find(({ invitation }) => invitation?.hash === hash)
    if (user?.invitation && user.invitation.ends_at_ms > this.#needs.clock.wallMs()) return user
    throw new RpcError(
      'P2P_AUTH_CREDENTIAL_INVALID',
      'The invitation has already been used or has expired. Ask an admin for a new one',
    )
  }
}
