import type { NodeRecord, ServiceRecord } from '../../base/cluster/member.ts'
import type { Members } from './members.ts'

/** Callers have enough alternatives to an instance of a service that is healthy on this many members. */
const WIDESPREAD_MEMBERS = 4

/**
 * Whether the news of a record can be a few seconds late without failing a call. That is never so for a coordinator's record, which carries
 * revocations and the leader's term, for new addresses, or for a change to a service that few members run.
 * @param before undefined for a new member
 */
export function isRoutine(members: Pick<Members, 'all'>, record: NodeRecord, before?: NodeRecord): boolean {
  if (record.role === 'coordinator' || before?.role === 'coordinator') return false
  if (before && before.addresses.join() !== record.addresses.join()) return false
  const earlier = before?.services ?? []
  const changed = [...onlyIn(record.services, earlier), ...onlyIn(earlier, record.services)]
  return changed.every(({ name }) => isWidespread(members, name))
}

function onlyIn(services: readonly ServiceRecord[], others: readonly ServiceRecord[]): ServiceRecord[] {
  const known = new Set(others.map(stateOf))
  return services.filter((service) => !known.has(stateOf(service)))
}

function stateOf({ name, version, health, methods }: ServiceRecord): string {
  return `${name} ${version} ${health} ${methods.length}`
}

function isWidespread(members: Pick<Members, 'all'>, service: string): boolean {
  let count = 0
  for (const { status, record } of members.all()) {
    if (status === 'alive' && record.services.some(({ name, health }) => name === service && health === 'healthy'))
      count++
    if (count === WIDESPREAD_MEMBERS) return true
  }
  return false
}
