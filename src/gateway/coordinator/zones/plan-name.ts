import { shellWord } from '../../../base/text/shell-words.ts'
import type { SideEffect } from './change-review.ts'
import { type GatewayCondition, isServing } from './gateway-health.ts'
import { type DnsRecord, isRouting, type NameChange } from './provider.ts'
import { delegationOf, type ZoneRecords } from './resolve-name.ts'

const EFFECTS_SHOWN_MAX = 4

/** An address that the cluster has published or could publish. That of a former gateway is `down`. */
export interface Target {
  address: string
  health: GatewayCondition
  /** Absent for a fixed address. */
  nodeId?: string | undefined
}

export interface ZoneFacts {
  zone: string
  records: ZoneRecords
  /** The names of the hosts, and the cluster's names for which a host is a CNAME. */
  wanted: ReadonlySet<string>
  /** The names that the cluster has created or adopted. A record is the cluster's if it has such a name and a target's address. */
  owned: ReadonlySet<string>
  /** The names whose records are not added or removed until an admin approves these side effects. */
  held: ReadonlyMap<string, readonly SideEffect[]>
  targets: readonly Target[]
  ttl: number
  /** Whether a name without records gets Cloudflare's proxy. */
  isProxied(name: string): boolean
}

export interface NamePlan extends NameChange {
  desired: string[]
  /** The cluster's current records. */
  ours: DnsRecord[]
  /** Describes someone else's records at this name, or why its change is held back, and the fix. */
  conflict?: string | undefined
  isHeld?: boolean
}

/**
 * Decides what to change at one name.
 * @param isAdopting whether to replace someone else's records too
 */
export function planName(name: string, facts: ZoneFacts, isAdopting = false): NamePlan {
  const effects = facts.held.get(name)
  if (!effects) return planRecords(name, facts, isAdopting)
  const isRemoval = !facts.wanted.has(name)
  // Records that stay still follow the gateways.
  const plan = planRecords(name, isRemoval ? { ...facts, wanted: new Set([name]) } : facts, false)
  return { ...plan, ...(!isRemoval && { add: [] }), isHeld: true, conflict: heldText(name, effects, isRemoval) }
}

function planRecords(name: string, facts: ZoneFacts, isAdopting: boolean): NamePlan {
  const { records, wanted, owned, targets, ttl } = facts
  const before = (records.get(name) ?? []).filter(isRouting)
  const ours = before.filter(
    ({ value }) => isAdopting || (owned.has(name) && targets.some(({ address }) => address === value)),
  )
  const foreign = before.filter((record) => !ours.includes(record))
  const unchanged = { name, before, ours, add: [], remove: [] }
  if (!wanted.has(name)) return { ...unchanged, desired: [], remove: ours }
  const [alias] = foreign.filter(
    ({ type, value }) =>
      type === 'CNAME' && wanted.has(value) && (owned.has(value) || !records.get(value)?.some(isRouting)),
  )
  if (alias) return { ...unchanged, desired: [alias.value] }
  const desired = desiredAddresses(ours, targets)
  const cut = delegationOf(name, facts)
  if (cut) {
    const conflict =
      cut.type === 'NS'
        ? `${name} belongs to the delegated zone ${cut.name}. Connect that zone: p2p zones add ${cut.name}`
        : `${name} follows the DNAME record of ${cut.name} to ${cut.value}. Delete that record, or give the host another name`
    return { ...unchanged, desired, conflict }
  }
  const conflict =
    foreign.length > 0
      ? conflictText(name, foreign, ours.find((record) => record.ttl > ttl && !record.isProxied)?.ttl)
      : undefined
  // Whoever replaced all of the cluster's records, or all of one type, has moved the site on purpose.
  if (foreign.length > 0 && ours.length === 0) return { ...unchanged, desired, conflict }
  const isGivenUp = ({ type }: DnsRecord): boolean =>
    foreign.some((each) => each.type === type) && !ours.some((each) => each.type === type)
  const isProxied = before.length > 0 ? before.some((record) => record.isProxied) : facts.isProxied(name)
  // The records of one type share their lifetime, so it stays as it is while some are someone else's.
  const isCurrent = (record: DnsRecord): boolean => record.ttl === ttl || isProxied || foreign.length > 0
  const kept = ours.filter((record) => desired.includes(record.value) && isCurrent(record))
  const add = desired
    .filter((address) => !kept.some(({ value }) => value === address))
    .map((value): DnsRecord => {
      const type = value.includes(':') ? 'AAAA' : 'A'
      return {
        name,
        type,
        value,
        ttl: foreign.find((each) => each.type === type)?.ttl ?? ttl,
        ...(isProxied && { isProxied }),
      }
    })
    .filter((record) => !isGivenUp(record))
  return { ...unchanged, desired, conflict, add, remove: ours.filter((record) => !kept.includes(record)) }
}

function desiredAddresses(ours: readonly DnsRecord[], targets: readonly Target[]): string[] {
  const present = ours.map(({ value }) => value)
  const chosen = targets.filter(
    ({ address, health }) => health === 'steady' || (health !== 'down' && present.includes(address)),
  )
  if (!chosen.some(isServing)) chosen.push(...targets.filter(isServing))
  // The last addresses stay: resolvers cache an empty answer for long, and it may be the leader that is cut off.
  return [...new Set(chosen.length > 0 ? chosen.map(({ address }) => address) : present)].sort()
}

/** Says why a name's records are not added or removed, and how to approve that. */
export function heldText(name: string, effects: readonly SideEffect[], isRemoval = false): string {
  const state = isRemoval ? 'is no longer a host, but keeps its DNS records' : 'gets no DNS records'
  return `${name} ${state} until an admin approves, because ${effectsText(effects)}. To review that: p2p zones approve ${shellWord(name)}`
}

export function effectsText(effects: readonly SideEffect[]): string {
  const rest = effects.length - EFFECTS_SHOWN_MAX
  const shown = effects.slice(0, EFFECTS_SHOWN_MAX).map(({ text }) => text)
  return [...shown, ...(rest > 0 ? [`and ${rest} more`] : [])].join('; ')
}

function conflictText(name: string, foreign: readonly DnsRecord[], raisedTtl: number | undefined): string {
  const effect = raisedTtl === undefined ? '' : `, so a dead gateway stays cached for ${raisedTtl} s`
  const values = foreign.map(({ value }) => value).join(', ')
  const fact = foreign[0]?.type === 'CNAME' ? `is a CNAME for ${values}` : `points to ${values}`
  return `${name} ${fact}. The cluster did not create that, and leaves it unchanged${effect}. To replace it: p2p zones adopt ${shellWord(name)}`
}
