import { type ControlStore, jsonValue, type StoreWrite, parseJsonValue } from '../../base/store/control-store.ts'
import { RpcError } from '../../base/errors.ts'
import { Listeners } from '../../base/async/listeners.ts'
import type { ServiceAccountRecord } from '../../base/cluster/member.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { Sessions } from '../sessions/sessions.ts'
import type { StoredPasskey, StoredUser } from './user.ts'

const PREFIX = 'auth/users/'

/** Stored users. They are loaded once and then cached in memory. */
export class UserStore {
  readonly #needs: { store: Pick<ControlStore, 'range'>; sessions: Pick<Sessions, 'end' | 'endWithExpired'> }
  readonly #users = new Map<string, StoredUser>()
  readonly #changes = new SerialQueue()
  readonly #listeners = new Listeners<[changed: StoredUser]>()

  /** @param needs.sessions used to revoke sessions in the same commit as a change to their user */
  constructor(needs: { store: Pick<ControlStore, 'range'>; sessions: Pick<Sessions, 'end' | 'endWithExpired'> }) {
    this.#needs = needs
  }

  async load(): Promise<void> {
    for (const { key, value } of await this.#needs.store.range(PREFIX))
      this.#users.set(key.slice(PREFIX.length), parseJsonValue(value) as StoredUser)
  }

  /** Resolves when no change is in progress. */
  get settled(): Promise<void> {
    return this.#changes.settled
  }

  /** Runs changes one at a time, so that each change sees the result of the previous one. */
  exclusive<T>(change: () => Promise<T>): Promise<T> {
    return this.#changes.run(change)
  }

  all(): StoredUser[] {
    return [...this.#users.values()]
  }

  get(name: string): StoredUser | undefined {
    return this.#users.get(name)
  }

  /** Finds a passkey and its owner by credential ID. */
  ofPasskey(credential: string): { user: StoredUser; passkey: StoredPasskey } | undefined {
    for (const user of this.#users.values()) {
      const passkey = user.passkeys?.find((other) => other.credential === credential)
      if (passkey) return { user, passkey }
    }
    return undefined
  }

  /** @param which by whether the leader's gossip record lists them. By default, all are returned */
  serviceAccounts(which?: 'listed' | 'unlisted'): ServiceAccountRecord[] {
    return this.all()
      .filter((user) => which === undefined || which === (user.is_unlisted ? 'unlisted' : 'listed'))
      .flatMap(({ name, program, services }): ServiceAccountRecord | [] => {
        if (!program) return []
        return { name, ...program, ...(program.rights === 'deploy' && services && { isLimited: true }) }
      })
  }

  /** Calls the listener when {@link serviceAccounts} changes. @returns a function that unsubscribes */
  onServiceAccountsChange(listener: () => void): () => void {
    return this.#listeners.add(({ program }) => program && listener())
  }

  /** Calls the listener when a user is stored or removed. @returns a function that unsubscribes */
  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  /** @throws {RpcError} P2P_AUTH_USER_UNKNOWN */
  require(name: string): StoredUser {
    const user = this.#users.get(name)
    if (user) return user
    throw new RpcError('P2P_AUTH_USER_UNKNOWN', `User ${name} not found`, { name })
  }

  /** Stores the user. If `endedSessions` is given, revokes those sessions and the user's expired ones. */
  save(user: StoredUser, endedSessions?: readonly string[]): Promise<void> {
    const { sessions } = this.#needs
    return this.put(user, (operation) =>
      endedSessions ? sessions.endWithExpired(user.name, endedSessions, [operation]) : sessions.end([], [operation]),
    )
  }

  /** @param commit durably commits the given operation together with the caller's own operations */
  async put<T>(user: StoredUser, commit: (operation: StoreWrite) => Promise<T>): Promise<T> {
    const result = await commit({ type: 'put', key: PREFIX + user.name, value: jsonValue(user) })
    this.#users.set(user.name, user)
    this.#listeners.emit(user)
    return result
  }

  /** Deletes the user and revokes the given sessions and the expired ones. */
  async remove(name: string, sessions: readonly string[]): Promise<void> {
    await this.#needs.sessions.endWithExpired(name, sessions, [{ type: 'delete', key: PREFIX + name }])
    const user = this.#users.get(name)
    this.#users.delete(name)
    if (user) this.#listeners.emit(user)
  }
}
