import type { NodeId } from '../../base/cluster/identity.ts'
import { Listeners } from '../../base/async/listeners.ts'
import type { MemberEvent, Membership } from '../../base/cluster/member.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { Clock } from '../../base/time.ts'
import type { AlertsApi } from '../../telemetry/contract/alert-schemas.ts'
import type { DashboardSource } from '../../telemetry/contract/dashboard-source.ts'
import { type NodeRemarks, nodeRemarks } from './node-view.ts'

/** A numbered membership change. */
export interface MemberChange extends MemberEvent {
  index: number
  /** When this node observed the change. */
  wallMs: number
  /** The node's drain state and problems at the time of the change. Set only on a coordinator. */
  remarks: NodeRemarks | undefined
}

/** Maximum number of changes retained for clients that reconnect. This many changes take up at most about 1 MB. */
export const CHANGES_MAX = 1_000

interface MemberFeedNeeds {
  membership: Membership
  clock: Clock
  /** Present on a coordinator. */
  deployments?: Pick<Orchestrator, 'drains' | 'onChange'>
  dashboard?: Pick<DashboardSource, 'findings'>
  /** The alerts are used only to detect when the problems change, because the alerts change at the same time. */
  alerts?: Pick<AlertsApi, 'onChange'>
}

/**
 * An ordered feed of the latest membership changes, used by long polls and event streams. On a coordinator, the feed also includes changes to
 * each node's drain state and problems.
 */
export class MemberFeed {
  readonly #needs: MemberFeedNeeds
  readonly #listeners = new Listeners()
  readonly #stop = new AbortController()
  /** Aborted by `stop`, to release anything that is waiting for a change. */
  readonly stopped: AbortSignal = this.#stop.signal
  /** Retained changes, numbered consecutively up to `index`. */
  readonly #changes: MemberChange[] = []
  readonly #unsubscribe: (() => void)[] = []
  #remarks: ReadonlyMap<NodeId, NodeRemarks> = new Map()
  /**
   * Index of the latest change. Its initial value is the node's startup time in Unix milliseconds. An index from before a restart, or from
   * another node, is therefore not mistaken for a current index.
   */
  index = 0

  constructor(needs: MemberFeedNeeds) {
    this.#needs = needs
  }

  start(): void {
    const { membership, clock, deployments, alerts } = this.#needs
    this.index = Math.floor(clock.wallMs())
    this.#unsubscribe.push(membership.onChange((event) => this.#onEvent(event)))
    this.#remarks = nodeRemarks(this.#needs)
    const update = (): void => this.#onRemarks(nodeRemarks(this.#needs))
    if (alerts) this.#unsubscribe.push(alerts.onChange(update))
    if (!deployments) return
    // Deployments affect the remarks only through drains. Evaluating every service's problems after each change would make deploys slower.
    let wasDraining = deployments.drains().size > 0
    const unsubscribe = deployments.onChange(() => {
      const isDraining = deployments.drains().size > 0
      if (isDraining || wasDraining) update()
      wasDraining = isDraining
    })
    this.#unsubscribe.push(unsubscribe)
  }

  stop(): void {
    for (const unsubscribe of this.#unsubscribe.splice(0)) unsubscribe()
    this.#stop.abort()
  }

  /** Returns the change that follows `index`, if it exists and is still retained. */
  after(index: number): MemberChange | undefined {
    return this.reachesBackTo(index) ? this.#changes[index - this.#indexBefore] : undefined
  }

  /** Whether every change after `index` is still retained. False for an index that this feed never issued. */
  reachesBackTo(index: number): boolean {
    return index >= this.#indexBefore && index <= this.index
  }

  /** @returns a function that unsubscribes */
  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  /** Index of the change just before the oldest retained one. */
  get #indexBefore(): number {
    return this.index - this.#changes.length
  }

  /** Emits a change for each member whose drain state or problems have changed, just as if the member's gossip record had changed. */
  #onRemarks(remarks: ReadonlyMap<NodeId, NodeRemarks>): void {
    const before = this.#remarks
    this.#remarks = remarks
    for (const nodeId of new Set([...before.keys(), ...remarks.keys()])) {
      const isSame = JSON.stringify(before.get(nodeId)) === JSON.stringify(remarks.get(nodeId))
      const member = isSame ? undefined : this.#needs.membership.get(nodeId)
      if (member) this.#onEvent({ member, previous: member.status })
    }
  }

  #onEvent(event: MemberEvent): void {
    this.index++
    const remarks = this.#remarks.get(event.member.record.nodeId)
    this.#changes.push({ ...event, index: this.index, wallMs: this.#needs.clock.wallMs(), remarks })
    if (this.#changes.length > CHANGES_MAX) this.#changes.shift()
    this.#listeners.emit()
  }
}
