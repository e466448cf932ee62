import { type ControlStore, jsonValue, parseJsonValue, put } from '../../../base/store/control-store.ts'
import { messageOf } from '../../../base/errors.ts'
import type { NodeId } from '../../../base/cluster/identity.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { isOnline } from '../../../base/cluster/member.ts'
import type { Random } from '../../../base/random.ts'
import { type Recovery, requireConfirmed } from '../../../base/cluster/recovery.ts'
import { SerialQueue } from '../../../base/async/serial-queue.ts'
import { type Clock, type Timer } from '../../../base/time.ts'
import type { GatewayPlan } from '../../contract/gateway-admin.ts'
import type { Withdrawal, Zone, ZonePlan, Zones, ZoneSettings } from '../../contract/zones.ts'
import { parseHost } from '../../host-name.ts'
import { ChangeReview, type SideEffect } from './change-review.ts'
import { Cloudflare } from './cloudflare.ts'
import { describeZone, listChanges, listEffects } from './describe-zone.ts'
import { findChallenge, type PublishChallenge } from './dns-challenge.ts'
import { type GatewayHealthFacts, GatewayHealth, isServing, type JudgedGateway } from './gateway-health.ts'
import { GatewayScript } from './gateway-script.ts'
import { looksPrivate, markerOf, planConnection, withAdopted } from './plan-connection.ts'
import { heldText } from './plan-name.ts'
import { predictVisitors } from './predict-visitors.ts'
import { type DnsProvider, isWithinZone } from './provider.ts'
import { Rfc2136 } from './rfc2136.ts'
import { ZoneScript } from './script.ts'
import { hasSuccessor, withdrawal, withdrawalsFrom } from './withdrawal.ts'
import { checkSettings, parseZone, zoneError } from './zone-settings.ts'
import { type Ledger, type StoredZone, ZoneSync } from './zone-sync.ts'
import { CLUSTER_LIMITS } from '../../../base/cluster/limits.ts'

const PREFIX = 'gateway/zones/'
/** Written before a gateway script runs, because the store refuses a former leader. */
const FENCE = 'gateway/zone-fence'
/** Each zone is read ten times in five minutes, so this many use a quarter of Cloudflare's rate limit. */
const ZONES_MAX = CLUSTER_LIMITS.zones.max
const TICK_MS = 500
const EMPTY_LEDGER: Ledger = { names: [], addresses: [], challenges: [], proxied: [], proxyRanges: [] }
const NO_PROVIDER: DnsProvider = { read: async () => [], apply: async () => {} }

export interface ZoneSecrets {
  value(name: string): string | undefined
  /** Lists the services and backups that receive a secret. */
  usersOf(name: string): string[]
}

export interface ClusterZonesNeeds {
  clock: Clock
  random: Random
  log: Logger
  store: ControlStore
  recovery: Recovery
  secrets: ZoneSecrets
  /** Lists the hosts' names. Returns the same array until they change. */
  hostnames: () => readonly string[]
  /** Whether all hosts with this name belong to previews. */
  isPreviewHost: (name: string) => boolean
  isBucketHost: (name: string) => boolean
  gateways: () => GatewayHealthFacts[]
  /** Called when the zones, {@link ClusterZones.cloudflare} or the end of a withdrawal change a gateway's plan. */
  onChange: () => void
}

/** The DNS zones that follow the cluster. Nothing else waits for a provider, except a drain. */
export class ClusterZones implements Zones {
  readonly #needs: ClusterZonesNeeds
  readonly #cluster: string
  readonly #zones = new Map<string, ZoneSync>()
  readonly #scripts = new Map<string, GatewayScript>()
  readonly #health = new GatewayHealth()
  readonly #changes = new SerialQueue()
  #names = new WeakMap<readonly string[], Map<string, string[]>>()
  #announced = ''
  #timer: Timer | undefined
  #isStopped = false

  constructor(needs: ClusterZonesNeeds, cluster: string) {
    this.#needs = needs
    this.#cluster = cluster
  }

  get count(): number {
    return this.#zones.size
  }

  async start(): Promise<void> {
    for (const { value } of await this.#needs.store.range(PREFIX))
      this.#open(this.#syncOf(parseJsonValue(value) as StoredZone))
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    this.#timer?.cancel()
    await Promise.all([...this.#zones.keys()].map((zone) => this.#pause(zone)))
  }

  /** Does what is due. Resolves when the passes that it began have ended. */
  async tick(): Promise<void> {
    const { recovery, onChange } = this.#needs
    // Restored hosts and gateways may be outdated.
    if (recovery.pendingSinceMs !== undefined) return
    const gateways = this.#gateways()
    for (const script of this.#scripts.values()) script.update(gateways)
    const leaving = gateways.flatMap(({ nodeId, isDrained }) => (isDrained && this.withdrawalOf(nodeId) ? nodeId : []))
    const state = JSON.stringify([[...this.#zones.keys()], this.cloudflare(), leaving])
    if (state !== this.#announced) onChange()
    this.#announced = state
    await Promise.all([...this.#zones.values()].map((sync) => sync.tick()))
  }

  list(): Zone[] {
    return [...this.#zones.values()]
      .sort((a, b) => (a.zone < b.zone ? -1 : 1))
      .map((sync) => {
        const view = describeZone(sync, this.#gateways())
        const failure = this.#scripts.get(sync.zone)?.delivery.failure
        if (failure !== undefined) view.problems.push(failure)
        if (this.#needs.recovery.pendingSinceMs !== undefined)
          view.notes = ["Nothing is changed until the cluster's state is confirmed: p2p recovery"]
        return view
      })
  }

  async add(text: string, requested: ZoneSettings, isDryRun: boolean, digest?: string): Promise<ZonePlan> {
    const zone = parseZone(text)
    const isGuessed = requested.is_private === undefined && looksPrivate(requested, this.#gateways())
    const settings = isGuessed ? { ...requested, is_private: true } : requested
    this.#requireAddable(zone, settings)
    const stored = (): Ledger => this.#zones.get(zone)?.ledger ?? EMPTY_LEDGER
    const sync = this.#syncOf({ zone, settings, ledger: stored() })
    await sync.read()
    const gateways = this.#gateways()
    sync.ledger = withAdopted(stored(), sync, gateways)
    // Connecting approves what it lists. Changing a connected zone's settings approves nothing.
    const isNew = this.zoneOf(zone) !== zone
    const approved = isNew ? new ChangeReview(sync.reviewFacts(), true).effects : new Map<string, SideEffect[]>()
    const previewParents = sync.previewParentsWith(approved)
    const nextLedger = (): Ledger => {
      const ledger = withAdopted(stored(), sync, gateways)
      return { ...ledger, names: [...new Set([...ledger.names, ...approved.keys()])], previewParents }
    }
    sync.ledger = nextLedger()
    const planned = planConnection(sync, { cluster: this.#cluster, gateways, managed: stored().names })
    const listed = listEffects([...approved.values()].flat(), digest)
    const plan = { ...planned, ...listed, warnings: [...planned.warnings, ...listed.warnings] }
    if (isGuessed)
      plan.warnings.unshift(
        'Assuming --private, because the DNS server and the gateways have only private addresses. The internet cannot reach them',
      )
    if (isDryRun) return plan
    const marker = markerOf(zone, this.#cluster)
    const existing = sync.findText(marker)
    if (settings.provider !== 'none')
      await sync.apply([{ ...sync.textAddition(marker), remove: existing ? [existing] : [] }])
    await this.#replace(zone, async () => {
      sync.ledger = nextLedger()
      await this.#save({ zone, settings, ledger: sync.ledger })
      return sync
    })
    return plan
  }

  async adopt(text: string, isDryRun: boolean, digest?: string): Promise<ZonePlan> {
    const { name, sync } = this.#changeable(text)
    if (!this.#needs.hostnames().includes(name))
      throw zoneError(`${name} is not a host. Deploy it first; see: p2p hosts`)
    requireAddress(name, sync)
    if (sync.records.get(sync.zone)?.some(({ type, value }) => type === 'NS' && value === name))
      throw zoneError(
        `${name} is a name server of ${sync.zone}, so replacing its address would break the zone. Give the host another name`,
      )
    const { plan, effects } = await sync.approve(name, true, ({ conflict }, found) => {
      if (conflict !== undefined) throw zoneError(conflict)
      listEffects(found, digest)
      return !isDryRun
    })
    const listed = listEffects(effects, digest)
    if (plan.remove.length > 0)
      listed.warnings.push(`Whatever else uses ${name}, such as mail or SSH, will reach the gateways too`)
    return { zone: sync.zone, changes: listChanges(plan, true), ...listed }
  }

  async approve(text: string, isDryRun: boolean, digest?: string): Promise<ZonePlan> {
    const { name, sync } = this.#changeable(text)
    if (this.#needs.hostnames().includes(name)) requireAddress(name, sync)
    const { plan, effects } = await sync.approve(name, false, (_, found) => {
      if (found.length === 0) throw zoneError(`No change of ${name} is waiting for approval. See: p2p zones`)
      listEffects(found, digest)
      return !isDryRun
    })
    return { zone: sync.zone, changes: listChanges(plan, false), ...listEffects(effects, digest) }
  }

  holdOf(name: string, isPreview: boolean): string | undefined {
    const effects = this.#syncFor(name)?.review().ofNewHost(name, isPreview) ?? []
    return effects.length > 0 ? heldText(name, effects) : undefined
  }

  async remove(text: string): Promise<boolean> {
    const zone = parseZone(text)
    const old = this.#zones.get(zone)
    if (!old) return false
    await this.#replace(
      zone,
      async () => void (await this.#needs.store.transact({ operations: [{ type: 'delete', key: PREFIX + zone }] })),
    )
    const leftovers = [markerOf(zone, this.#cluster), ...old.ledger.challenges].flatMap(
      (each) => old.findText(each) ?? [],
    )
    if (leftovers.length === 0) return true
    await this.#syncOf(old)
      .apply(leftovers.map((record) => ({ name: record.name, add: [], remove: [record] })))
      .catch((error: unknown) =>
        this.#needs.log.warning("Failed to delete the cluster's TXT record", { zone, reason: messageOf(error) }),
      )
    return true
  }

  connected(): string[] {
    return [...this.#zones.values()].flatMap(({ zone, settings }) => (settings.provider === 'none' ? [] : zone))
  }

  zoneOf(name: string): string | undefined {
    return this.#syncFor(name)?.zone
  }

  /** Describes someone else's records at a host's name, and the fix. */
  conflictAt(name: string): string | undefined {
    const conflict = this.#syncFor(name)?.plans.get(name)?.conflict
    // A remedy is capitalised, which must not change the hostname.
    return conflict && `The name ${conflict}`
  }

  /** Returns a zone whose credential is in this secret. */
  zoneUsing(secret: string): string | undefined {
    return this.#zones.values().find(({ settings }) => settings.secret === secret)?.zone
  }

  /** Identifies the zones that can answer DNS-01 challenges. Empty if there are none. */
  get writable(): string {
    return this.connected().join()
  }

  async challengeFor(name: string): Promise<PublishChallenge | undefined> {
    return this.writable ? findChallenge(this.#needs.clock, name, (each) => this.#syncFor(each)) : undefined
  }

  cloudflare(): GatewayPlan['cloudflare'] {
    const ledgers = [...this.#zones.values()].map(({ ledger }) => ledger)
    const ranges = [...new Set(ledgers.flatMap(({ proxyRanges }) => proxyRanges))]
    return ranges.length > 0 ? { ranges, names: ledgers.flatMap(({ proxied }) => proxied) } : undefined
  }

  withdrawalOf(nodeId: NodeId): Withdrawal | undefined {
    if (this.#zones.size === 0) return undefined
    const gateways = this.#gateways()
    const gateway = gateways.find((each) => each.nodeId === nodeId)
    if (!gateway?.isDrained || !isOnline(gateway.member)) return undefined
    const script = this.#scripts.values().find(({ announced }) => announced.includes(nodeId))
    if (script && hasSuccessor(gateways))
      return withdrawal(`The gateway script has not withdrawn ${nodeId} yet`, script.delivery.failure)
    return [...this.#zones.values()].flatMap((sync) => withdrawalsFrom(sync, nodeId, this.#needs.clock.wallMs()))[0]
  }

  /** Says what visitors would see if a gateway died while others remain. */
  visitorsWithout(nodeId: NodeId, losesControl: boolean): string[] {
    const gateways = this.#gateways().filter(isServing)
    const gateway = gateways.find((each) => each.nodeId === nodeId)
    if (!gateway || gateways.length < 2) return []
    return predictVisitors(this.#needs.hostnames(), {
      ...gateway,
      losesControl,
      zoneOf: (name) => this.#syncFor(name),
      hasScript: (name) => this.#scripts.keys().some((zone) => isWithinZone(name, zone)),
    })
  }

  #changeable(text: string): { name: string; sync: ZoneSync } {
    requireConfirmed(this.#needs.recovery, 'Zones cannot be changed yet')
    const { name } = parseHost(text)
    const sync = this.#syncFor(name)
    if (!sync) throw zoneError(`${name} is not in a connected zone. See: p2p zones`)
    return { name, sync }
  }

  #requireAddable(zone: string, settings: ZoneSettings): void {
    requireConfirmed(this.#needs.recovery, 'Zones cannot be changed yet')
    checkSettings(settings)
    if (!this.#zones.has(zone) && this.#zones.size >= ZONES_MAX)
      throw zoneError(`A cluster can have at most ${ZONES_MAX} zones. Remove one: p2p zones remove ZONE`)
    const { secret } = settings
    if (secret === undefined) return
    // The name is not repeated, in case the user has passed the credential itself.
    if (this.#needs.secrets.value(secret) === undefined)
      throw zoneError(
        '--secret does not name a secret. Store the credential with "p2p secrets set NAME", and pass that name',
      )
    const users = this.#needs.secrets.usersOf(secret)
    if (users.length > 0)
      throw zoneError(
        `Secret ${secret} is used by ${users.join(', ')}. Only coordinators may hold a zone's credential, so give it its own secret`,
      )
  }

  #gateways(): JudgedGateway[] {
    const wasWithdrawn = (nodeId: NodeId): boolean =>
      this.#zones
        .values()
        .some(
          ({ ledger }) =>
            ledger.names.length > 0 &&
            ledger.addresses.some((each) => each.nodeId === nodeId && each.expiresMs !== undefined),
        )
    // Without a zone nothing is watched, so a history would have gaps.
    const health = this.#zones.size > 0 ? this.#health : new GatewayHealth()
    return health.judge(this.#needs.clock.nowMs(), this.#needs.gateways(), wasWithdrawn)
  }

  /** Returns the innermost zone that has a provider. */
  #syncFor(name: string): ZoneSync | undefined {
    const sync = this.#zones.get(name)
    if (sync && sync.settings.provider !== 'none') return sync
    return name.includes('.') ? this.#syncFor(name.slice(name.indexOf('.') + 1)) : undefined
  }

  #namesIn(zone: string): string[] {
    const all = this.#needs.hostnames()
    const known = this.#names.get(all) ?? new Map<string, string[]>()
    const names =
      known.get(zone) ??
      all.filter((name) => isWithinZone(name, zone) && (this.zoneOf(name) ?? '').length <= zone.length)
    this.#names.set(all, known.set(zone, names))
    return names
  }

  #credentialOf({ secret }: ZoneSettings): string {
    const value = secret === undefined ? '' : this.#needs.secrets.value(secret)
    if (value === undefined) throw zoneError(`Secret ${secret} does not exist. Set it with: p2p secrets set ${secret}`)
    return value
  }

  #syncOf(stored: StoredZone): ZoneSync {
    const { zone, settings } = stored
    const needs = { ...this.#needs, credential: () => this.#credentialOf(settings) }
    const kinds = { cloudflare: Cloudflare, rfc2136: Rfc2136, script: ZoneScript }
    const provider =
      settings.provider === 'none'
        ? NO_PROVIDER
        : new kinds[settings.provider](needs, { zone, endpoint: settings.endpoint as string })
    return new ZoneSync(
      {
        ...this.#needs,
        provider,
        names: () => (provider === NO_PROVIDER ? [] : this.#namesIn(zone)),
        otherZones: () => [...this.#zones.values()].flatMap((other) => (other.zone === zone ? [] : [other.records])),
        gateways: () => this.#gateways(),
        save: (changed) => this.#save(changed),
      },
      stored,
    )
  }

  async #save(stored: StoredZone): Promise<void> {
    await put(this.#needs.store, PREFIX + stored.zone, jsonValue(stored))
  }

  /** Stops a zone's work while its entry is stored or deleted. If that fails, the old settings apply again. */
  #replace(zone: string, write: () => Promise<ZoneSync | undefined>): Promise<void> {
    return this.#changes.run(async () => {
      await this.#pause(zone)
      const old = this.#zones.get(zone)
      let next = old && this.#syncOf(old)
      try {
        next = await write()
      } finally {
        this.#zones.delete(zone)
        this.#scripts.delete(zone)
        this.#names = new WeakMap()
        // An order in progress continues under the new settings.
        if (next && old) next.challenges = old.challenges
        if (next) this.#open(next)
      }
    })
  }

  #open(sync: ZoneSync): void {
    if (this.#isStopped) return
    const { zone, settings } = sync
    const { clock, store } = this.#needs
    this.#zones.set(zone, sync)
    this.#timer ??= clock.every(TICK_MS, () => void this.tick())
    if (settings.gateway_script === undefined) return
    const script = new ZoneScript(
      { credential: () => this.#credentialOf(settings) },
      { zone, endpoint: settings.gateway_script },
    )
    const requireLeader = async (): Promise<void> => void (await put(store, FENCE, jsonValue(zone)))
    this.#scripts.set(zone, new GatewayScript({ ...this.#needs, script, requireLeader }))
  }

  async #pause(zone: string): Promise<void> {
    await Promise.all([this.#zones.get(zone)?.stop(), this.#scripts.get(zone)?.delivery.stop()])
  }
}

function requireAddress(name: string, sync: ZoneSync): void {
  if (!sync.targets().some(isServing)) throw zoneError(`No healthy gateway has an address for ${name}. See: p2p zones`)
}
