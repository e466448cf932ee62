import { isOnline, type Membership, type ServiceRecord } from '../base/cluster/member.ts'
import { serviceOf } from '../service/index.ts'

/** Knows from gossip which names belong to the same method. */
export class MethodRenames {
  readonly #membership: Pick<Membership, 'members' | 'onChange'>
  /** For each service, the current name of each former one. It is kept while no node lists the service's methods, as when it is stopped. */
  readonly #renames = new Map<string, Map<string, string>>()

  constructor(membership: Pick<Membership, 'members' | 'onChange'>) {
    this.#membership = membership
  }

  /** @returns a function that unsubscribes */
  follow(): () => void {
    for (const { record } of this.#membership.members()) this.#note(record.services)
    return this.#membership.onChange(({ member }) => this.#note(member.record.services))
  }

  /** Returns a method's current and former names, except for the one that is given. All are written as `service/method`. */
  othersOf(method: string): string[] {
    const service = serviceOf(method)
    const renames = this.#renames.get(service)
    if (!renames) return []

    const given = method.slice(service.length + 1)
    const current = renames.get(given) ?? given
    const formerNames = [...renames].flatMap(([former, name]) => (name === current ? former : []))
    return [current, ...formerNames].flatMap((name) => (name === given ? [] : `${service}/${name}`))
  }

  #note(changed: readonly ServiceRecord[]): void {
    for (const { name, formerNames } of changed) {
      if (!formerNames && !this.#renames.has(name)) continue

      const listing = this.#membership
        .members()
        .filter(isOnline)
        .flatMap(({ record }) => record.services)
        .filter((each) => each.name === name && (each.methods.length > 0 || each.privateMethods))
      const renames = new Map(listing.flatMap((each) => Object.entries(each.formerNames ?? {})))
      if (renames.size > 0) this.#renames.set(name, renames)
      else if (listing.length > 0) this.#renames.delete(name)
    }
  }
}
