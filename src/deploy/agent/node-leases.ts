import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { ServiceExitFields } from '../../runtime/index.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { Lease, LeaseReport, PlanReport } from '../model.ts'
import { HeldLease, LEASE_MS } from './held-lease.ts'
import type { AgentClient } from './agent-client.ts'

const TICK_MS = 250
/** How long a new lease is requested on every tick. Its witnesses may receive their plans slightly later than its holder. */
const EAGER_MS = 2_000

export interface NodeLeasesNeeds {
  clock: Clock
  log: Logger
  nodeId: NodeId
  client: Pick<AgentClient, 'renewLease'>
  uptimeMs(): number
  recoveryNumber(): number
  /** Whether a process that depends on the service's lease may be running. */
  isInUse(service: string): boolean
  /** Called when this node gains or loses the right to run a service. */
  onHeldChange(service: string): void
  /** Called when {@link NodeLeases.report} has changed. */
  onChange(): void
}

/**
 * This node's part in the leases of singletons. As a holder, it renews its leases. As a witness, it renews any lease that is in its stored plan.
 * Neither role needs a coordinator.
 */
export class NodeLeases {
  readonly #needs: NodeLeasesNeeds
  readonly #held = new Map<string, HeldLease>()
  /** Services that this node was allowed to run at the last check. */
  readonly #allowed = new Set<string>()
  /** The renewals that this node has granted, by lease ID. They use the node's timer clock, because a suspension only makes them last longer. */
  readonly #promises = new Map<string, { lease: Lease; untilMs: number }>()
  /** When each lease was first and last requested, by ID. */
  readonly #requests = new Map<string, { firstMs: number; lastMs: number }>()
  #planned: readonly Lease[] = []
  #isJustStarted = true
  #reported = '[]'
  #ticker: Timer | undefined
  #startup: Timer | undefined

  constructor(needs: NodeLeasesNeeds) {
    this.#needs = needs
  }

  /** @param leases the leases in the stored plan. The very first report must list them, or it would count as proof that they have expired. */
  start(leases: readonly Lease[]): void {
    this.#startup = this.#needs.clock.after(LEASE_MS.promise, () => {
      this.#isJustStarted = false
      this.#needs.onChange()
    })
    this.setPlanned(leases)
  }

  stop(): void {
    this.#startup?.cancel()
    this.#startup = undefined
    this.#ticker?.cancel()
  }

  /** Returns the service's lease on this node. It is the same object each time. */
  of(service: string): HeldLease {
    const held = this.#held.get(service) ?? new HeldLease(() => this.#needs.uptimeMs())
    this.#held.set(service, held)
    return held
  }

  setPlanned(leases: readonly Lease[]): void {
    const { nodeId, clock } = this.#needs
    // A plan that comes from a backup may contain leases that this node has since stopped backing.
    this.#planned = leases.filter(({ recovery }) => recovery >= this.#needs.recoveryNumber())
    const own = this.#planned.filter(({ holder }) => holder === nodeId)
    for (const service of new Set([...this.#held.keys(), ...own.map((lease) => lease.service)])) {
      this.of(service).setPlanned(own.filter((lease) => lease.service === service))
    }
    for (const id of this.#requests.keys()) if (!own.some((lease) => lease.id === id)) this.#requests.delete(id)
    if (leases.length > 0 && this.#startup) this.#ticker ??= clock.every(TICK_MS, () => this.#tick())
    this.#tick()
  }

  /** Handles a holder's request for a renewal. @returns whether it is granted */
  grant(id: string, holder: NodeId): boolean {
    const lease = this.#planned.find((each) => each.id === id && each.holder === holder)
    if (!lease || lease.recovery < this.#needs.recoveryNumber()) return false
    this.#promises.set(id, { lease, untilMs: this.#needs.clock.nowMs() + LEASE_MS.promise })
    return true
  }

  /** Lists the leases that this node holds or witnesses, and that may still allow a process to run. */
  report(): Pick<PlanReport, 'leases' | 'isJustStarted'> {
    const listed = [...this.#planned, ...[...this.#promises.values()].map(({ lease }) => lease)]
    const found = new Map(listed.map((lease): [string, LeaseReport] => [lease.id, { ...lease, state: 'listed' }]))
    for (const [service, held] of this.#held) {
      const lease = held.inForce
      if (!lease) continue
      const isInUse = this.#needs.isInUse(service)
      if (held.isHeld()) found.set(lease.id, { ...lease, state: isInUse ? 'used' : 'held' })
      else if (isInUse) found.set(lease.id, { ...lease, state: 'listed' })
    }
    return { leases: [...found.values()], ...(this.#isJustStarted && { isJustStarted: true }) }
  }

  #tick(): void {
    if (!this.#startup) return
    const nowMs = this.#needs.clock.nowMs()
    for (const [id, { untilMs }] of this.#promises) if (nowMs >= untilMs) this.#promises.delete(id)
    for (const held of this.#held.values()) for (const lease of held.renewable) this.#renewIfDue(held, lease, nowMs)
    this.#notify()
    if (this.#reported !== '[]') return
    this.#ticker?.cancel()
    this.#ticker = undefined
  }

  #renewIfDue(held: HeldLease, lease: Lease, nowMs: number): void {
    const requested = this.#requests.get(lease.id) ?? { firstMs: nowMs, lastMs: Number.NEGATIVE_INFINITY }
    const isEager = held.inForce?.id !== lease.id && nowMs - requested.firstMs < EAGER_MS
    if (!isEager && nowMs - requested.lastMs < LEASE_MS.renew) return
    this.#requests.set(lease.id, { ...requested, lastMs: nowMs })
    const requestedMs = this.#needs.uptimeMs()
    for (const witness of lease.witnesses) {
      void this.#needs.client.renewLease(lease, witness).then((isRenewed) => {
        if (!isRenewed || !this.#startup) return
        held.renewed(lease, witness, requestedMs)
        this.#notify()
      })
    }
  }

  #notify(): void {
    for (const [service, held] of this.#held) {
      const isHeld = held.isHeld()
      if (isHeld === this.#allowed.has(service)) continue
      if (isHeld) this.#allowed.add(service)
      else this.#allowed.delete(service)
      if (!isHeld && this.#needs.isInUse(service)) {
        const witnesses = held.inForce?.witnesses
        // A lease that the plan has withdrawn, as for a stop or a move, is not a failure.
        const reason = 'it was stopped because its node could not renew its singleton lease'
        const exit: ServiceExitFields = {
          event: 'service-ended',
          outcome: 'stopping',
          cause: 'lease',
          instance: service,
          reason,
        }
        this.#needs.log.warning('Stopping singleton because its lease was not renewed', {
          ...(held.renewable.length > 0 && exit),
          service,
          witnesses,
        })
      }
      this.#needs.onHeldChange(service)
    }
    const reported = JSON.stringify(this.report().leases)
    if (reported === this.#reported) return
    this.#reported = reported
    this.#needs.onChange()
  }
}
