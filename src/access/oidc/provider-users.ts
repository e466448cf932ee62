import { createHash } from 'node:crypto'
import { type ControlStore, jsonValue, type StoreWrite, parseJsonValue } from '../../base/store/control-store.ts'
import type { ProviderIdentity } from './oidc.ts'

const PREFIX = 'auth/provider-people/'
/** Maximum number of users to remember. When the limit is exceeded, the least recently seen users are evicted. */
const USERS_MAX = 10_000

interface StoredProviderUser {
  issuer: string
  subject: string
  name: string
  seen_at_ms: number
}

/**
 * Assigns stable names to users who sign in through an identity provider. A user is identified by the `iss` and `sub` claims (OpenID Connect
 * Core 1.0 section 5.7), because the user name at the provider can change or be reassigned. Each user therefore keeps the name from their
 * first sign-in, and no two users share a name.
 */
export class ProviderUsers {
  readonly #store: ControlStore
  readonly #users = new Map<string, StoredProviderUser>()

  constructor(store: ControlStore) {
    this.#store = store
  }

  async load(): Promise<void> {
    for (const { key, value } of await this.#store.range(PREFIX)) {
      this.#users.set(key.slice(PREFIX.length), parseJsonValue(value) as StoredProviderUser)
    }
  }

  /**
   * Looks up the user's name. A new user gets the name that the provider reports, with a numeric suffix if it is already taken.
   * @param commit durably commits the given operations together with the caller's own operations
   */
  async signIn<T>(
    { issuer, subject, name: reported }: ProviderIdentity,
    nowMs: number,
    commit: (name: string, operations: StoreWrite[]) => Promise<T>,
  ): Promise<T> {
    const id = createHash('sha256')
      .update(JSON.stringify([issuer, subject]))
      .digest('base64url')
    const name = this.#users.get(id)?.name ?? this.#freeName(issuer, reported)
    const user: StoredProviderUser = { issuer, subject, name, seen_at_ms: nowMs }
    const surplus = this.#surplus(id)
    const result = await commit(name, [
      { type: 'put', key: PREFIX + id, value: jsonValue(user) },
      ...surplus.map((other): StoreWrite => ({ type: 'delete', key: PREFIX + other })),
    ])
    this.#users.set(id, user)
    for (const other of surplus) this.#users.delete(other)
    return result
  }

  /**
   * Returns a name that no other user of this issuer has. A name that was used under a previously configured issuer may be reused, because
   * configuring a new issuer means trusting that issuer with the existing names.
   */
  #freeName(issuer: string, reported: string): string {
    const taken = new Set([...this.#users.values()].filter((one) => one.issuer === issuer).map(({ name }) => name))
    let name = reported
    for (let number = 2; taken.has(name); number++) name = `${reported}-${number}`
    return name
  }

  #surplus(id: string): string[] {
    if (this.#users.has(id) || this.#users.size < USERS_MAX) return []
    const oldest = [...this.#users].reduce((a, b) => (a[1].seen_at_ms <= b[1].seen_at_ms ? a : b))
    return [oldest[0]]
  }
}
