import { isDeepStrictEqual } from 'node:util'
import { backoffMs } from '../../../base/async/backoff.ts'
import { messageOf, P2PError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { SerialQueue } from '../../../base/async/serial-queue.ts'
import { abortAfter, type Clock, DAY_MS, HOUR_MS } from '../../../base/time.ts'
import type { ZoneSettings } from '../../contract/zones.ts'
import { ChangeReview, type ReviewFacts, type SideEffect } from './change-review.ts'
import { ChangeSender } from './change-sender.ts'
import { addressesIn, type JudgedGateway } from './gateway-health.ts'
import { type NamePlan, planName, type Target, type ZoneFacts } from './plan-name.ts'
import { canonicalAddress, type DnsProvider, type DnsRecord, type NameChange, providerError } from './provider.ts'
import type { ZoneRecords } from './resolve-name.ts'
import { ttlOf } from './zone-settings.ts'
import { LastResult } from '../../../base/last-result.ts'

/** How often an unchanged zone is read, to notice other people's edits. */
const POLL_MS = 30_000
/** Collects changes, such as the hosts of one deploy. A pass takes three requests, so constant change uses under half of Cloudflare's limit. */
const GAP_MS = 2_000
const RETRY = { minMs: GAP_MS, maxMs: 15_000 }
const REQUEST_MS_MAX = 15_000
const PREVIEW_PARENTS_MAX = 64

export type TextRecord = Pick<DnsRecord, 'name' | 'value'>

/** What the cluster may have written to a zone. It is stored before each write, so that any later leader recognises the records. */
export interface Ledger {
  names: string[]
  /** `expiresMs` is set once no name has the address: the wall time until which resolvers may have cached it. */
  addresses: { address: string; nodeId?: string | undefined; expiresMs?: number | undefined }[]
  /** Wall time until which resolvers may have cached a record whose longer lifetime has been replaced. */
  cachedUntilMs?: number
  challenges: TextRecord[]
  /** The hosts' names that are behind Cloudflare's proxy, and the proxy's addresses. */
  proxied: string[]
  proxyRanges: string[]
  /** The names that an admin has allowed previews to hide from a wildcard, so that the next first preview below one is not held back. */
  previewParents?: string[] | undefined
}

export interface StoredZone {
  zone: string
  settings: ZoneSettings
  ledger: Ledger
}

export interface ZoneSyncNeeds {
  clock: Clock
  log: Logger
  provider: DnsProvider
  names: () => readonly string[]
  isPreviewHost: (name: string) => boolean
  isBucketHost: (name: string) => boolean
  otherZones: () => ZoneRecords[]
  gateways: () => readonly JudgedGateway[]
  /** Rejects once this coordinator no longer leads. */
  save: (stored: StoredZone) => Promise<void>
}

/** Keeps the records of one zone equal to the hosts and the healthy gateways. */
export class ZoneSync {
  readonly zone: string
  readonly settings: ZoneSettings
  /** The DNS-01 responses that should exist now. */
  challenges = new Set<TextRecord>()
  readonly sender: ChangeSender
  ledger: Ledger
  records: ZoneRecords = new Map()
  /** The differences that were left at the last read. */
  plans = new Map<string, NamePlan>()
  readAtMs: number | undefined
  failure: { reason: string; count: number } | undefined
  /** Why the proxy's addresses are unknown. The records do not depend on them. */
  rangesFailure: string | undefined
  readonly #needs: ZoneSyncNeeds
  readonly #turns = new SerialQueue()
  readonly #stopped = new AbortController()
  #inputs: unknown
  readonly #reviewed = new LastResult<ChangeReview>()
  #pollAtMs = 0
  #notBeforeMs = 0
  #rangesAtMs = 0

  constructor(needs: ZoneSyncNeeds, { zone, settings, ledger }: StoredZone) {
    this.#needs = needs
    this.zone = zone
    this.settings = settings
    this.ledger = ledger
    this.sender = new ChangeSender(needs.clock, (changes) => this.apply(changes))
  }

  async stop(): Promise<void> {
    this.#stopped.abort(providerError(`${this.zone} was disconnected, or the leader has changed. Try again`))
    await this.#turns.settled
  }

  /** Runs a pass if one is due. Never rejects. */
  async tick(): Promise<void> {
    const { clock, log, names } = this.#needs
    if (clock.nowMs() < this.#notBeforeMs) return
    const inputs = [names(), this.targets(), [...this.challenges]]
    if (clock.nowMs() < this.#pollAtMs && isDeepStrictEqual(inputs, this.#inputs)) return
    this.#inputs = inputs
    this.#notBeforeMs = Infinity
    this.#pollAtMs = 0
    try {
      if (await this.#turns.run(() => this.#pass()))
        this.#pollAtMs = Math.min(clock.nowMs() + POLL_MS, this.sender.retryAtMs)
      this.failure = undefined
      this.#notBeforeMs = clock.nowMs() + GAP_MS
    } catch (error) {
      if (this.#stopped.signal.aborted) return
      const reason = messageOf(error)
      if (reason !== this.failure?.reason) log.warning('Failed to update DNS zone', { zone: this.zone, reason })
      this.failure = { reason, count: (this.failure?.count ?? 0) + 1 }
      const askedMs = error instanceof P2PError ? Number(error.details.retryAfterMs ?? 0) : 0
      this.#notBeforeMs = clock.nowMs() + Math.max(askedMs, backoffMs(RETRY, this.failure.count))
    }
  }

  /**
   * Makes one name's change despite its side effects.
   * @param isAdopting whether to replace someone else's records too
   * @param isAccepted is asked with the zone's current state, before anything is changed
   */
  approve(
    name: string,
    isAdopting: boolean,
    isAccepted: (plan: NamePlan, effects: readonly SideEffect[]) => boolean,
  ): Promise<{ plan: NamePlan; effects: readonly SideEffect[] }> {
    return this.#turns.run(async () => {
      await this.read()
      const effects = isAdopting ? this.review().ofAdoption(name) : (this.review().effects.get(name) ?? [])
      const plan = planName(name, { ...this.facts(), held: new Map() }, isAdopting)
      if (!isAccepted(plan, effects)) return { plan, effects }
      const others = this.#plan().filter((each) => each.name !== name)
      await this.#record([...others, plan], true, this.previewParentsWith(new Map([[name, effects]])))
      if (hasChanges(plan)) await this.apply([plan])
      await this.read()
      this.#plan()
      this.#pollAtMs = 0
      return { plan, effects }
    })
  }

  /** Returns the ledger's `previewParents` once these side effects are approved. */
  previewParentsWith(approved: ZoneFacts['held']): string[] {
    const parents = [...approved].flatMap(([host, effects]) =>
      this.#needs.isPreviewHost(host) ? effects.flatMap(({ name }) => (host.endsWith(`.${name}`) ? name : [])) : [],
    )
    return [...new Set([...(this.ledger.previewParents ?? []), ...parents])].slice(-PREVIEW_PARENTS_MAX)
  }

  async read(): Promise<void> {
    const records = await this.#limited((signal) => this.#needs.provider.read(signal))
    this.records = Map.groupBy(records, ({ name }) => name)
    this.readAtMs = this.#needs.clock.wallMs()
  }

  async apply(changes: readonly NameChange[]): Promise<void> {
    await this.#limited((signal) => this.#needs.provider.apply(changes, signal))
    const values = (kind: 'add' | 'remove'): string[] => [
      ...new Set(changes.flatMap((each) => each[kind].map(({ value }) => value))),
    ]
    const names = changes.map(({ name }) => name)
    this.#needs.log.info('Changed DNS records', {
      zone: this.zone,
      names,
      added: values('add'),
      removed: values('remove'),
    })
  }

  targets(): Target[] {
    const { settings, ledger } = this
    const gateways = this.#needs.gateways()
    const current: Target[] =
      settings.addresses?.map((address) => ({ address: canonicalAddress(address), health: 'steady' })) ??
      gateways.flatMap((gateway) => {
        const { nodeId, health, member } = gateway
        // A coordinator that has just started does not know the other nodes yet.
        const stored = ledger.addresses.flatMap((each) => (each.nodeId === nodeId ? each.address : []))
        return (member ? addressesIn(settings, gateway) : stored).map((address) => ({ address, nodeId, health }))
      })
    const former = ledger.addresses.filter(({ address }) => !current.some((target) => target.address === address))
    return [...current, ...former.map(({ address }) => ({ address, health: 'down' as const }))]
  }

  reviewFacts(): ReviewFacts {
    const { zone, records, ledger } = this
    const names = this.#needs.names()
    const owned = new Set(ledger.names)
    const aliased = names.flatMap((name) => aliasOf(records.get(name)) ?? []).filter((name) => owned.has(name))
    return {
      zone,
      records,
      wanted: new Set([...names, ...aliased]),
      owned,
      otherZones: this.#needs.otherZones(),
      addresses: new Set(this.targets().map(({ address }) => address)),
      isPreview: this.#needs.isPreviewHost,
      previewParents: ledger.previewParents ?? [],
    }
  }

  /** Reviews the current hosts against the records as last read. */
  review(): ChangeReview {
    const addresses = this.targets().map(({ address }) => address)
    const inputs = [this.records, this.ledger, this.#needs.names(), addresses.join(), ...this.#needs.otherZones()]
    return this.#reviewed.get(inputs, () => new ChangeReview(this.reviewFacts()))
  }

  facts(): ZoneFacts {
    const { zone, records, settings, ledger } = this
    const { wanted, owned } = this.reviewFacts()
    return {
      zone,
      records,
      wanted,
      owned,
      held: this.review().effects,
      targets: this.targets(),
      ttl: ttlOf(settings),
      isProxied: (name) =>
        !settings.is_private &&
        !this.#needs.isBucketHost(name) &&
        (settings.is_proxied === true ||
          ledger.proxied.includes(name) ||
          hasProxy(records.get(name.replace(/^[^.]+/, '*')))),
    }
  }

  /** Cloudflare also proxies a CNAME whose target is proxied. */
  isBehindProxy(name: string): boolean {
    return [name, aliasOf(this.records.get(name)) ?? name].some((each) => hasProxy(this.records.get(each)))
  }

  /** Cloudflare sends a HEAD request on as a GET, which breaks its signature. */
  proxiedBucketText(name: string): string | undefined {
    if (!this.isBehindProxy(name) || !this.#needs.isBucketHost(name)) return undefined
    return `${name} is a bucket's host behind Cloudflare's proxy, which breaks signed HEAD requests and limits the size of uploads. At Cloudflare, set its records to "DNS only"`
  }

  findText({ name, value }: TextRecord): DnsRecord | undefined {
    return this.records.get(name)?.find((record) => record.type === 'TXT' && record.value === value)
  }

  /** Returns the change that adds a TXT value beside any others, whose lifetime it keeps. */
  textAddition({ name, value }: TextRecord): NameChange {
    const ttl = this.records.get(name)?.find(({ type }) => type === 'TXT')?.ttl ?? ttlOf(this.settings)
    return { name, remove: [], add: [{ name, type: 'TXT', value, ttl }] }
  }

  /** @returns false if another pass should follow soon */
  async #pass(): Promise<boolean> {
    await this.read()
    const plans = this.#plan()
    const changes = [...plans.filter(hasChanges).map(withdrawalFirst), ...this.#challengeChanges()]
    await this.#record(plans, changes.length > 0)
    const accepted = await this.sender.send(changes)
    if (accepted.length > 0) {
      await this.read()
      await this.#record(this.#plan(), false)
      const ignored = accepted.filter(
        ({ name, before }) => before && isDeepStrictEqual(before, this.plans.get(name)?.before),
      )
      for (const change of ignored) this.sender.refuse([change], ignoredText(change))
    }
    await this.#updateRanges()
    return accepted.length === 0 || !this.plans.values().some(hasChanges)
  }

  #plan(): NamePlan[] {
    const facts = this.facts()
    const plans = [...facts.wanted.union(facts.owned)].map((name) => planName(name, facts))
    this.plans = new Map(plans.map((plan) => [plan.name, plan]))
    return plans
  }

  #challengeChanges(): NameChange[] {
    const wanted = [...this.challenges]
    const finished = this.ledger.challenges.filter((old) => !wanted.some((each) => isDeepStrictEqual(each, old)))
    return [
      ...finished
        .flatMap((each) => this.findText(each) ?? [])
        .map((record) => ({ name: record.name, add: [], remove: [record] })),
      ...wanted
        .filter((each) => !this.findText(each) && this.review().ofChallenge(each).length === 0)
        .map((each) => this.textAddition(each)),
    ]
  }

  /** @param willWrite stores even an unchanged ledger, which stops a former leader before it touches the zone */
  async #record(
    plans: readonly NamePlan[],
    willWrite: boolean,
    previewParents = this.ledger.previewParents,
  ): Promise<void> {
    const { ledger } = this
    const wallMs = this.#needs.clock.wallMs()
    const ttl = ttlOf(this.settings)
    const targets = this.targets()
    const cachedUntilMs = plans
      .flatMap(({ remove }) => remove.filter((record) => record.ttl > ttl && !record.isProxied))
      .filter(({ value }) => targets.some(({ address }) => address === value))
      .reduce((latestMs, record) => Math.max(latestMs, wallMs + record.ttl * 1_000), ledger.cachedUntilMs ?? 0)
    const used = new Set(plans.flatMap(({ ours, add }) => [...ours, ...add].map(({ value }) => value)))
    const addresses = targets.flatMap(({ address, nodeId }): Ledger['addresses'] => {
      if (used.has(address)) return [{ address, nodeId }]
      const known = ledger.addresses.find((each) => each.address === address)
      const expiresMs = known?.expiresMs ?? Math.max(wallMs + ttl * 1_000, cachedUntilMs)
      return known && (nodeId !== undefined || wallMs < expiresMs + HOUR_MS) ? [{ address, nodeId, expiresMs }] : []
    })
    const challenges = [...ledger.challenges.filter((each) => this.findText(each)), ...this.challenges]
    const next: Ledger = {
      ...ledger,
      ...(previewParents && { previewParents }),
      names: plans.flatMap(({ name, ours, add }) => (ours.length + add.length > 0 ? name : [])),
      addresses,
      cachedUntilMs,
      challenges: [...new Set(challenges)],
      proxied: plans.flatMap(({ name, add }) => (this.isBehindProxy(name) || hasProxy(add) ? name : [])),
    }
    if (willWrite || !isDeepStrictEqual(next, ledger)) await this.#save(next)
  }

  async #updateRanges(): Promise<void> {
    const { clock, provider } = this.#needs
    if (clock.nowMs() < this.#rangesAtMs) return
    let proxyRanges: string[]
    try {
      proxyRanges = await this.#limited(async (signal) => (await provider.proxyRanges?.(signal)) ?? [])
      this.rangesFailure = undefined
    } catch (error) {
      const areKnown = this.ledger.proxyRanges.length > 0
      this.rangesFailure = areKnown ? undefined : messageOf(error)
      this.#rangesAtMs = clock.nowMs() + (areKnown ? HOUR_MS : POLL_MS)
      return
    }
    if (!isDeepStrictEqual(proxyRanges, this.ledger.proxyRanges)) await this.#save({ ...this.ledger, proxyRanges })
    this.#rangesAtMs = clock.nowMs() + DAY_MS
  }

  async #save(ledger: Ledger): Promise<void> {
    await this.#needs.save({ zone: this.zone, settings: this.settings, ledger })
    this.ledger = ledger
  }

  #limited<Result>(request: (signal: AbortSignal) => Promise<Result>): Promise<Result> {
    const { signal } = this.#stopped
    signal.throwIfAborted()
    const late = (): Error =>
      providerError(
        `${this.settings.endpoint ?? 'Cloudflare'} did not respond within ${REQUEST_MS_MAX / 1_000} s. Check that it works, and that no firewall blocks the coordinators`,
      )
    return abortAfter(this.#needs.clock, REQUEST_MS_MAX, { signal, late }, request)
  }
}

export function hasChanges({ add, remove }: NameChange): boolean {
  return add.length + remove.length > 0
}

function ignoredText({ name, add, remove }: NameChange): string {
  const listed = remove.find(({ value }) => value === add[0]?.value)
  return listed
    ? `The provider keeps a TTL of ${listed.ttl} s. Add the zone again with --ttl ${listed.ttl}`
    : `The provider accepted a change of ${name}, but does not list it. Check its log`
}

function aliasOf(records: readonly DnsRecord[] = []): string | undefined {
  return records.find(({ type }) => type === 'CNAME')?.value
}

function hasProxy(records: readonly DnsRecord[] = []): boolean {
  return records.some(({ isProxied }) => isProxied)
}

/** A full quota may refuse additions, which must not keep a dead gateway in DNS. They follow in the next pass. */
function withdrawalFirst(plan: NamePlan): NameChange {
  const remove = plan.ours.filter(({ value }) => !plan.desired.includes(value))
  const keepsTypes = plan.add.every(({ type }) =>
    plan.ours.some((each) => each.type === type && !remove.includes(each)),
  )
  return remove.length > 0 && keepsTypes ? { ...plan, remove, add: [] } : plan
}
