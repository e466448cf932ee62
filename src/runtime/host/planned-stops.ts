import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Member, type Membership } from '../../base/cluster/member.ts'
import { PAUSE_WAIT_MS_MAX, PAUSED_MAX, pausedOn, updatingOn } from '../../base/services/planned-stop.ts'
import { type Clock, delay, type Timer } from '../../base/time.ts'
import type { WebClients } from '../drivers/driver-needs.ts'
import type { InstancePool } from './instance-pool.ts'
import { neededBy } from './pool-order.ts'

/** How long a service keeps running for the requests that its clients are still handling. */
const CLIENT_DRAIN_MS_MAX = 10_000
/** Time for other nodes to learn of a pause by gossip. Until then, their records may still acknowledge an earlier pause. */
const NOTICE_MS = 1_000
const ACKNOWLEDGEMENT_POLL_MS = 50

export type PausablePool = Pick<InstancePool, 'name' | 'spec' | 'readyIds'>

interface Pause {
  service: string
  cause: 'update' | undefined
  drained: Promise<unknown> | undefined
}

export interface PlannedStopsNeeds {
  clock: Clock
  nodeId: NodeId
  membership: Pick<Membership, 'get' | 'members' | 'onChange'>
  visitors: WebClients | undefined
  pools(): readonly PausablePool[]
  clientNodes(service: string): readonly NodeId[]
  /** Called when {@link PlannedStops.names} or {@link PlannedStops.acknowledged} has changed. */
  onChange(): void
  /** Receives the paused services that a pool's requests wait for, to pass to {@link PlannedStops.inherit} after a crash. */
  onAwaited(pool: string, services: readonly string[]): void
}

/**
 * Tracks the services that are paused, here or on other nodes. While no instance of one is left, the services in front of it take no HTTP
 * requests, so that those wait at the gateway instead of failing at a proxy or a database.
 */
export class PlannedStops {
  readonly #needs: PlannedStopsNeeds
  readonly #own = new Set<Pause>()
  /** Services that were paused when the previous node process crashed, until they are back. */
  readonly #inherited = new Set<string>()
  /** The other nodes that have paused a service. */
  readonly #pausing = new Map<NodeId, Member>()
  /** Paused services with no instance left. Once the timer has fired, their clients take requests again, unless they are being updated. */
  readonly #down = new Map<string, { limit: Timer; isOverdue: boolean }>()
  /** Services that take no requests, each with a promise that resolves when its last request has finished. */
  readonly #blocked = new Map<string, { idle: Promise<void>; isIdle: boolean }>()
  #acknowledged: string[] = []
  #unsubscribe: (() => void) | undefined

  constructor(needs: PlannedStopsNeeds) {
    this.#needs = needs
  }

  start(): void {
    this.#unsubscribe = this.#needs.membership.onChange(({ member, isRemoved }) => {
      const { nodeId } = member.record
      if (nodeId === this.#needs.nodeId) return
      if (isRemoved || pausedOn(member).length === 0) this.#pausing.delete(nodeId)
      else this.#pausing.set(nodeId, member)
      this.update()
    })
  }

  stop(): void {
    this.#unsubscribe?.()
    for (const { limit } of this.#down.values()) limit.cancel()
  }

  /** Lists the services that this node has paused, for any cause unless one is given. */
  names(cause?: 'update'): string[] {
    const pauses = [...this.#own].filter((pause) => cause === undefined || pause.cause === cause)
    return [...new Set(pauses.map(({ service }) => service))].sort().slice(0, PAUSED_MAX)
  }

  /** Lists the services that other nodes have paused, and whose clients on this node have finished their requests. */
  acknowledged(): string[] {
    return this.#acknowledged
  }

  /** Whether requests for the service must wait, because a service behind it is paused. */
  isBlocked(service: string): boolean {
    return this.#blocked.has(service)
  }

  /** @returns a function that ends the pause */
  begin(service: string, cause?: 'update'): () => void {
    const pause: Pause = { service, cause, drained: undefined }
    this.#own.add(pause)
    this.update()
    pause.drained = this.#drainClients(service)
    this.#needs.onChange()
    return () => {
      if (!this.#own.delete(pause)) return
      this.update()
      this.#needs.onChange()
    }
  }

  /** Continues the pauses of the previous node process, from the next {@link update}. */
  inherit(services: readonly string[]): void {
    for (const service of services) this.#inherited.add(service)
  }

  /** Returns what a paused service must wait for before it stops, if anything. */
  drained(service: string): Promise<unknown> | undefined {
    return [...this.#own].findLast((pause) => pause.service === service)?.drained
  }

  /** Call this when a pool has changed. */
  update(): void {
    if (this.#own.size + this.#inherited.size + this.#pausing.size + this.#down.size + this.#acknowledged.length === 0)
      return
    const { clock } = this.#needs
    for (const service of this.#inherited)
      if (this.#isServed(service) || this.#down.get(service)?.isOverdue) this.#inherited.delete(service)
    const paused = new Set([...this.names(), ...this.#inherited, ...[...this.#pausing.values()].flatMap(pausedOn)])
    const down = [...paused].filter((service) => !this.#isServed(service))
    for (const [service, { limit }] of this.#down) {
      if (down.includes(service)) continue
      limit.cancel()
      this.#down.delete(service)
    }
    for (const service of down.filter((each) => !this.#down.has(each))) {
      const limit = clock.after(PAUSE_WAIT_MS_MAX, () => {
        this.#down.set(service, { limit, isOverdue: true })
        this.update()
      })
      this.#down.set(service, { limit, isOverdue: false })
    }
    const updating = [...this.names('update'), ...[...this.#pausing.values()].flatMap(updatingOn)]
    const awaited = down.filter((service) => updating.includes(service) || !this.#down.get(service)?.isOverdue)
    const clients = this.#clientsOf(awaited)
    for (const name of this.#blocked.keys()) {
      if (clients.some((pool) => pool.name === name)) continue
      this.#blocked.delete(name)
      this.#needs.onAwaited(name, [])
    }
    for (const { name } of clients) this.#needs.onAwaited(name, awaited)
    for (const pool of clients) if (!this.#blocked.has(pool.name)) this.#block(pool)
    this.#acknowledge()
  }

  #block({ name, readyIds }: PausablePool): void {
    const block = {
      isIdle: false,
      idle: Promise.all(readyIds.map(async (id) => this.#needs.visitors?.idle(id))).then(() => {
        block.isIdle = true
        this.#acknowledge()
      }),
    }
    this.#blocked.set(name, block)
  }

  #acknowledge(): void {
    const services = [...new Set([...this.#pausing.values()].flatMap(pausedOn))]
      .filter((service) => this.#needs.clientNodes(service).includes(this.#needs.nodeId))
      .filter((service) => this.#clientsOf([service]).every(({ name }) => this.#blocked.get(name)?.isIdle ?? true))
      .sort()
      .slice(0, PAUSED_MAX)
    if (services.join() === this.#acknowledged.join()) return
    this.#acknowledged = services
    this.#needs.onChange()
  }

  #isServed(service: string): boolean {
    const { membership, nodeId } = this.#needs
    const own = this.#needs.pools().find(({ name }) => name === service)
    if (own && own.readyIds.length > 0 && !this.names().includes(service)) return true
    return membership
      .members()
      .some(
        ({ status, record }) =>
          record.nodeId !== nodeId &&
          status === 'alive' &&
          !record.paused?.includes(service) &&
          record.services.some(({ name, health }) => name === service && health === 'healthy'),
      )
  }

  /** Lists the pools that need any of the services, directly or through other services on this node. */
  #clientsOf(services: readonly string[]): PausablePool[] {
    const pools = this.#needs.pools()
    const clients = new Set<PausablePool>()
    const needed = new Set(services)
    for (const service of needed) {
      for (const pool of pools.filter((each) => neededBy(each).includes(service))) {
        clients.add(pool)
        needed.add(pool.name)
      }
    }
    return [...clients]
  }

  #drainClients(service: string): Promise<unknown> | undefined {
    const { clock, visitors, nodeId } = this.#needs
    if (!this.#down.has(service)) return undefined
    const waits = this.#clientsOf([service])
      .filter(({ readyIds }) => readyIds.some((id) => (visitors?.count(id) ?? 0) > 0))
      .flatMap(({ name }) => this.#blocked.get(name)?.idle ?? [])
    if (this.#needs.clientNodes(service).some((id) => id !== nodeId)) waits.push(this.#untilAcknowledged(service))
    if (waits.length === 0) return undefined
    const { promise: overdue, resolve } = Promise.withResolvers<void>()
    const limit = clock.after(CLIENT_DRAIN_MS_MAX, resolve)
    return Promise.race([Promise.all(waits), overdue]).finally(() => limit.cancel())
  }

  async #untilAcknowledged(service: string): Promise<void> {
    const { clock, membership, nodeId } = this.#needs
    const endMs = clock.nowMs() + CLIENT_DRAIN_MS_MAX
    const isPending = (id: NodeId): boolean => {
      const member = membership.get(id)
      return id !== nodeId && isOnline(member) && !member?.record.acknowledgedPauses?.includes(service)
    }
    await delay(clock, NOTICE_MS)
    while (clock.nowMs() < endMs && this.#down.has(service) && this.#needs.clientNodes(service).some(isPending))
      await delay(clock, ACKNOWLEDGEMENT_POLL_MS)
  }
}
