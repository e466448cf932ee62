/* Decides which changes of a zone need an admin's approval. See docs/adr/0068-names.md. */
import { coversName } from '../../host-name.ts'
import { type DnsRecord, isAddressRecord, isRouting, isWithinZone } from './provider.ts'
import { References } from './references.ts'
import {
  delegationOf,
  pathToApex,
  recordsFor,
  resolveName,
  ZoneDraft,
  type ZoneRecords,
  type ZoneView,
} from './resolve-name.ts'

/** Stands for the cluster's addresses, so that no decision depends on which gateways are healthy. */
const GATEWAYS = 'the gateways'
const NAME_LENGTH_MAX = 253

/** What a change would do to a name that the cluster was not asked to change. */
export interface SideEffect {
  /** `*.NAME` stands for the unused names below NAME. */
  name: string
  text: string
}

export interface ReviewFacts {
  zone: string
  records: ZoneRecords
  /** The records of the other connected zones, which may refer to names in this one. */
  otherZones: readonly ZoneRecords[]
  wanted: ReadonlySet<string>
  owned: ReadonlySet<string>
  /** The addresses that the cluster has published or could publish. */
  addresses: ReadonlySet<string>
  isPreview(name: string): boolean
  /** The names that an admin has allowed previews to hide from a wildcard. */
  previewParents: readonly string[]
}

interface Change {
  name: string
  /** All records of the name afterwards. */
  records: readonly DnsRecord[]
  kind: 'host' | 'preview' | 'challenge' | 'removal'
}

/** A name's resolution, in the form that is compared. */
interface Answer {
  /** The addresses, or the name outside the zone that has them. Empty if there are none. */
  destination: string
  isAtGateways: boolean
  others: DnsRecord[]
}

/**
 * Applies the pending additions and removals of names to a draft of the zone, and holds back those with side effects. A name that has the
 * cluster's records follows the gateways without a review.
 */
export class ChangeReview {
  /** The side effects of the pending changes that have any, by the name that would change. */
  readonly effects = new Map<string, SideEffect[]>()
  readonly #facts: ReviewFacts
  readonly #draft: ZoneDraft

  /** @param isApproved whether each change is judged as if those before it were made despite their side effects */
  constructor(facts: ReviewFacts, isApproved = false) {
    const { zone, records, wanted, owned } = facts
    this.#facts = facts
    this.#draft = new ZoneDraft(zone, records)
    const removals = [...owned.difference(wanted)].sort().flatMap((name): Change[] => {
      const current = records.get(name) ?? []
      const rest = current.filter((record) => !this.#isOurs(record))
      return rest.length < current.length ? [{ name, records: rest, kind: 'removal' }] : []
    })
    // Parents go first, so that no new host hides another, and wildcards go last, so that none is hidden before it has answered.
    const rankOf = (name: string): number => name.split('.').length + (name.startsWith('*') ? NAME_LENGTH_MAX : 0)
    const additions = [...wanted]
      .filter((name) => this.#isVacant(name))
      .sort((a, b) => rankOf(a) - rankOf(b) || (a < b ? -1 : 1))
      .map((name) => this.#addition(name, facts.isPreview(name)))
    // These were approved, or someone has deleted their records.
    for (const change of additions) if (owned.has(change.name)) this.#draft.set(change.name, change.records)
    for (const change of [...removals, ...additions.filter(({ name }) => !owned.has(name))]) {
      const effects = this.#effectsOf(change)
      if (effects.length > 0) this.effects.set(change.name, effects)
      if (effects.length === 0 || isApproved) this.#draft.set(change.name, change.records)
    }
  }

  /** Returns the side effects that a further host would have. */
  ofNewHost(name: string, isPreview: boolean): SideEffect[] {
    return this.#isVacant(name) ? this.#effectsOf(this.#addition(name, isPreview)) : []
  }

  /** Returns the side effects of replacing a name's addresses or CNAME with the cluster's addresses. */
  ofAdoption(name: string): SideEffect[] {
    return this.#effectsOf(this.#addition(name, false))
  }

  ofChallenge({ name, value }: Pick<DnsRecord, 'name' | 'value'>): SideEffect[] {
    const records = [...(this.#draft.records.get(name) ?? []), { name, type: 'TXT', value, ttl: 0 }]
    return this.#effectsOf({ name, records, kind: 'challenge' })
  }

  #isVacant(name: string): boolean {
    return !this.#draft.records.get(name)?.some(isRouting) && !delegationOf(name, this.#draft)
  }

  #isOurs(record: DnsRecord): boolean {
    const { owned, addresses } = this.#facts
    return isAddressRecord(record) && owned.has(record.name) && addresses.has(record.value)
  }

  #addition(name: string, isPreview: boolean): Change {
    const kept = this.#draft.records.get(name)?.filter((record) => !isRouting(record)) ?? []
    const records = [...kept, { name, type: 'A', value: GATEWAYS, ttl: 0 }]
    return { name, records, kind: isPreview ? 'preview' : 'host' }
  }

  /** Compares every name whose resolution passes through a name that the change creates, deletes or edits. */
  #effectsOf(change: Change): SideEffect[] {
    const { zone, records, otherZones } = this.#facts
    const before = this.#draft
    const after = this.#draft.with(change.name, change.records)
    const references = [records, ...otherZones].map((each) => References.of(each))
    const referrersOf = (name: string): DnsRecord[] => references.flatMap((each) => each.to(name))
    const names = new Set<string>()
    const include = (name: string): void => {
      if (names.has(name) || name.length > NAME_LENGTH_MAX) return
      names.add(name)
      if (name.startsWith('*.'))
        for (const each of references) for (const target of each.targetsBelow(name.slice(2))) names.add(target)
    }
    include(change.name)
    for (const name of pathToApex(change.name, zone).filter((each) => before.exists(each) !== after.exists(each))) {
      include(name)
      if (!name.startsWith('*.')) include(`*.${name}`)
    }
    const effects = new Map<string, SideEffect>()
    const report = (name: string, text: string | undefined): void => {
      if (text !== undefined) effects.set(text, { name, text })
    }
    // The set grows during the loop.
    for (const name of names) {
      const was = this.#answer(before, name)
      const will = this.#answer(after, name)
      if (was.destination === will.destination && valuesOf(was.others) === valuesOf(will.others)) continue
      report(name, this.#effectOn(name, change, was, will))
      for (const { name: owner, type } of referrersOf(name)) {
        if (type === 'DNAME') continue
        if (type === 'CNAME' && records.get(owner)?.some((each) => each.type === type)) include(owner)
        else if (isRedirected(was, will))
          report(owner, `the ${type} record of ${owner} names ${name}, which would ${moveText(was, will)}`)
      }
      for (const ancestor of pathToApex(name, zone).slice(1))
        for (const { name: owner, type } of referrersOf(ancestor))
          if (type === 'DNAME' && !isWithinZone(owner, ancestor)) include(name.slice(0, -ancestor.length) + owner)
    }
    return [...effects.values()]
  }

  /** Describes a changed answer, unless the change was asked for or takes nothing away. */
  #effectOn(name: string, change: Change, was: Answer, will: Answer): string | undefined {
    const { wanted, previewParents } = this.#facts
    const { kind } = change
    const subject = name.startsWith('*.') ? `unlisted names below ${name.slice(2)}` : name
    const isUnlisted = !this.#draft.exists(name)
    const isBelow = name.endsWith(`.${change.name.replace(/^\*\./, '')}`)
    if (name === change.name || (isUnlisted && isBelow)) {
      if (!isUnlisted || kind === 'removal' || kind === 'challenge') return undefined
      // Only a wildcard has answered so far. An admin has allowed previews to take such names, but not their mail.
      const lost = recordsFor(this.#draft, name).filter(
        (record) => !isRouting(record) && (kind === 'host' || record.type === 'MX'),
      )
      const isMoved = kind === 'host' && was.destination !== '' && !was.isAtGateways
      return changeText(subject, isMoved ? moveText(was, will) : undefined, lost)
    }
    if (kind === 'challenge' && name.startsWith('_acme-challenge.')) return undefined
    if (kind === 'preview' && isUnlisted && previewParents.includes(name.replace(/^\*\./, ''))) return undefined
    if (wanted.has(name) && will.isAtGateways && (was.isAtGateways || was.destination === '')) return undefined
    const isAlias = this.#draft.records.get(name)?.some(({ type }) => type === 'CNAME')
    // Nothing connects to a name such as _acme-challenge or key._domainkey.
    const needsAddress = !/(^|\.)_/.test(name) && (was.destination !== '' || isAlias)
    const isMoved = needsAddress && isRedirected(was, will)
    const isUnserved = will.isAtGateways && !wanted.values().some((host) => coversName(host, name))
    const lost = was.others.filter((record) => !will.others.includes(record))
    const move = `${moveText(was, will)}${isUnserved ? ', although no host serves it' : ''}`
    return changeText(subject, isMoved ? move : undefined, lost)
  }

  #answer(view: ZoneView, name: string): Answer {
    const { records, continuesAt } = resolveName(view, name)
    const values = records.filter(isAddressRecord).map((record) => (this.#isOurs(record) ? GATEWAYS : record.value))
    return {
      destination: continuesAt ?? [...new Set(values)].sort().join(', '),
      isAtGateways: values.length > 0 && values.every((each) => each === GATEWAYS || this.#facts.addresses.has(each)),
      others: records.filter((record) => !isAddressRecord(record)),
    }
  }
}

/** A name without an address loses nothing if the zone owner's wildcard applies to it again. */
function isRedirected(was: Answer, will: Answer): boolean {
  return was.destination !== will.destination && (was.destination !== '' || will.isAtGateways)
}

function valuesOf(records: readonly DnsRecord[]): string {
  return JSON.stringify(records.map(({ type, value }) => [type, value]))
}

function moveText({ destination: from }: Answer, { destination: to }: Answer): string {
  if (to === '') return `stop resolving to ${from}`
  return from === '' ? `start resolving to ${to}` : `resolve to ${to} instead of ${from}`
}

function changeText(subject: string, move: string | undefined, lost: readonly DnsRecord[]): string | undefined {
  const types = [...new Set(lost.map(({ type }) => type))].sort().join(', ')
  const parts = [move ?? [], lost[0] ? `lose the ${types} records of ${lost[0].name}` : []].flat()
  return parts.length > 0 ? `${subject} would ${parts.join(', and ')}` : undefined
}
