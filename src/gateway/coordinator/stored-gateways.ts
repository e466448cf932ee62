import { type ControlStore, jsonValue, put } from '../../base/store/control-store.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { Clock } from '../../base/time.ts'
import { contextOfNode, type Caller } from '../../service/index.ts'
import { Delivery } from '../../deploy/index.ts'
import {
  type FormerGateway,
  type Gateway,
  type GatewayPlan,
  GATEWAYS_MAX,
  type GatewayState,
  type PlanProblem,
} from '../contract/gateway-admin.ts'
import type { GatewayStart } from '../contract/gateway-settings.ts'
import type { OwnCertificates } from './own-certificates.ts'
import type { PlanRevisions } from './plan-revisions.ts'
import { encodePlan } from '../plan-message.ts'

/** Store key prefix, followed by the node ID. */
export const GATEWAYS = 'gateway/nodes/'
export const FORMER_GATEWAYS = 'gateway/former/'
const SEND_MS_MAX = 10_000
/** Time allowed for a removed gateway to finish its in-flight requests. */
const SHUTDOWN_MS_MAX = 60_000

export interface StoredGatewaysNeeds {
  store: ControlStore
  clock: Clock
  random: Random
  log: Logger
  membership: Membership
  calls: Caller
  /** The nodes that are currently drained. */
  drains: { has(nodeId: NodeId): boolean; onChange(listener: () => void): () => void }
  authority: {
    /** Revokes all of a gateway's certificates. Nodes then close the tunnels from that gateway. */
    revokeGateway(nodeId: NodeId): Promise<unknown>
    /** Whether the node has been revoked. */
    isRevoked(nodeId: NodeId): boolean
    onRevocation(listener: () => void): () => void
  }
  ownCertificates: OwnCertificates
  revisions: Pick<PlanRevisions, 'mayReplace' | 'withNewPermits'>
  recovery: Pick<Recovery, 'pendingSinceMs' | 'source'>
  planOf(gateway: Gateway): Promise<GatewayPlan>
}

/** The cluster's gateways. After every change, each gateway's plan is resent until the gateway has applied and stored it. */
export class StoredGateways {
  readonly #needs: StoredGatewaysNeeds
  readonly #identity: NodeIdentity
  readonly #gateways = new Map<NodeId, Gateway>()
  readonly #former = new Map<NodeId, Gateway>()
  readonly #states = new Map<NodeId, GatewayState>()
  /** Gateways that have received a plan marking them as drained. */
  readonly #drained = new Set<NodeId>()
  /** Gateways that have not confirmed the current hosts. Each change replaces the entry, so that an older delivery cannot clear it. */
  readonly #pending = new Map<NodeId, { sinceMs: number }>()
  /** Gateways that could not store the last plan that they applied. */
  readonly #unsaved = new Map<NodeId, { sinceMs: number; reason: string }>()
  readonly #deliveries = new Map<NodeId, Delivery>()
  readonly #changes = new SerialQueue()
  #unsubscribe: (() => void)[] = []

  constructor(needs: StoredGatewaysNeeds, identity: NodeIdentity) {
    this.#needs = needs
    this.#identity = identity
  }

  /** Loads a previously stored gateway. */
  restore(nodeId: NodeId, gateway: Gateway): void {
    this.#gateways.set(nodeId, gateway)
    this.#expectConfirmation(nodeId)
  }

  restoreFormer(gateway: Gateway): void {
    this.#former.set(gateway.nodeId, gateway)
  }

  start(): void {
    const { authority, drains, membership } = this.#needs
    this.#unsubscribe = [
      authority.onRevocation(() => this.#removeRevoked()),
      drains.onChange(() => this.#applyDrains()),
      membership.onChange(({ member, previous }) => {
        const { nodeId } = member.record
        if (member.status === 'alive' && previous !== 'alive' && this.#gateways.has(nodeId)) this.#send(nodeId)
      }),
    ]
    this.#removeRevoked()
  }

  async stop(): Promise<void> {
    for (const unsubscribe of this.#unsubscribe) unsubscribe()
    await Promise.all([...this.#deliveries.values()].map((delivery) => delivery.stop()))
  }

  list(): Gateway[] {
    return [...this.#gateways.values()].sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1))
  }

  former(): FormerGateway[] {
    const { authority, membership } = this.#needs
    return [...this.#former.values()].map((gateway) => ({
      ...gateway,
      hasRejoined: membership.get(gateway.nodeId)?.status === 'alive' && !authority.isRevoked(gateway.nodeId),
    }))
  }

  /** @returns false if the node is not a former gateway */
  dismissFormer(nodeId: NodeId): Promise<boolean> {
    return this.#changes.run(() => this.#deleteFormer(nodeId))
  }

  async #deleteFormer(nodeId: NodeId): Promise<boolean> {
    if (!this.#former.has(nodeId)) return false
    await this.#needs.store.transact({ operations: [{ type: 'delete', key: FORMER_GATEWAYS + nodeId }] })
    return this.#former.delete(nodeId)
  }

  state(nodeId: NodeId): GatewayState {
    const plan = this.#planProblem(nodeId)
    return { ...this.#processState(nodeId), ...(plan && { plan }) }
  }

  /** Marks every gateway as out of date until it confirms a plan that was made after this call. */
  onHostsChange(): void {
    for (const nodeId of this.#gateways.keys()) this.#expectConfirmation(nodeId)
  }

  #expectConfirmation(nodeId: NodeId): void {
    this.#pending.set(nodeId, { sinceMs: this.#pending.get(nodeId)?.sinceMs ?? this.#needs.clock.nowMs() })
  }

  #planProblem(nodeId: NodeId): PlanProblem | undefined {
    const { clock, membership } = this.#needs
    // A drained gateway serves nothing until it gets its next plan.
    const pending = this.#drained.has(nodeId) ? undefined : this.#pending.get(nodeId)
    if (pending) {
      const isAway = membership.get(nodeId)?.status !== 'alive'
      const reason = isAway ? 'its node does not respond' : (this.#deliveries.get(nodeId)?.failure ?? 'no response yet')
      const text = `Gateway ${nodeId} has not confirmed the current hosts and may still apply earlier access rules: ${reason}`
      return { state: 'pending', text, forMs: clock.nowMs() - pending.sinceMs }
    }
    const unsaved = this.#unsaved.get(nodeId)
    if (!unsaved) return undefined
    const text = `Gateway ${nodeId} applies the current hosts but cannot store them: ${unsaved.reason}`
    return { state: 'unsaved', text, forMs: clock.nowMs() - unsaved.sinceMs }
  }

  #processState(nodeId: NodeId): GatewayState {
    const { drains, membership } = this.#needs
    if (drains.has(nodeId)) return { state: 'drained' }
    if (membership.get(nodeId)?.status !== 'alive') return { state: 'away' }
    if (this.#needs.recovery.pendingSinceMs !== undefined)
      return { state: 'starting', problem: "receives no changes until the cluster's state is confirmed: p2p recovery" }
    return this.#states.get(nodeId) ?? { state: 'starting' }
  }

  /** @throws {RpcError} P2P_GATEWAY_LIMIT */
  set(gateway: Gateway): Promise<void> {
    const { nodeId } = gateway
    return this.#changes.run(async () => {
      if (!this.#gateways.has(nodeId) && this.#gateways.size >= GATEWAYS_MAX) {
        throw new RpcError(
          'P2P_GATEWAY_LIMIT',
          `Gateway limit reached: a cluster can have at most ${GATEWAYS_MAX} gateways`,
        )
      }
      await this.#deleteFormer(nodeId)
      await put(this.#needs.store, GATEWAYS + nodeId, jsonValue(gateway))
      this.#states.delete(nodeId)
      this.#gateways.set(nodeId, gateway)
      this.#expectConfirmation(nodeId)
      this.#send(nodeId)
    })
  }

  /** @returns false if the node was not a gateway */
  remove(nodeId: NodeId): Promise<boolean> {
    return this.#changes.run(async () => {
      const gateway = this.#gateways.get(nodeId)
      if (!gateway) return false
      const { authority, log, store } = this.#needs
      const isRevoked = authority.isRevoked(nodeId)
      const key = FORMER_GATEWAYS + nodeId
      const former = isRevoked
        ? ({ type: 'put', key, value: jsonValue(gateway) } as const)
        : ({ type: 'delete', key } as const)
      await store.transact({ operations: [{ type: 'delete', key: GATEWAYS + nodeId }, former] })
      if (isRevoked) this.#former.set(nodeId, gateway)
      else this.#former.delete(nodeId)
      for (const each of [this.#gateways, this.#pending, this.#unsaved, this.#drained]) each.delete(nodeId)
      if (isRevoked) {
        log.warning('Removed gateway of revoked node', { node: nodeId })
        await authority.revokeGateway(nodeId)
      }
      this.#send(nodeId)
      const [oldest = nodeId] = this.#former.keys()
      if (this.#former.size > GATEWAYS_MAX) await this.#deleteFormer(oldest)
      return true
    })
  }

  /** Sends each gateway its current plan. */
  sendAll(): void {
    // Include former gateways that still have a certificate, because a crash or a recovery may have interrupted their removal.
    for (const nodeId of new Set([...this.#gateways.keys(), ...this.#needs.ownCertificates.gateways()])) {
      this.#send(nodeId)
    }
  }

  /**
   * Registers a gateway whose plan is newer than the restored backup.
   * @param isAdopting whether the gateway's settings replace the backup's. If false, the gateway is retired unless the backup lists it.
   */
  async rediscover(gateway: Gateway, isAdopting: boolean): Promise<void> {
    const { ownCertificates } = this.#needs
    if (isAdopting) await this.set(gateway)
    // The certificate in the backup may have been revoked since.
    await ownCertificates.delete({ gateway: gateway.nodeId })
    await ownCertificates.of({ gateway: gateway.nodeId })
  }

  #applyDrains(): void {
    for (const nodeId of this.#gateways.keys()) {
      if (this.#needs.drains.has(nodeId) !== this.#drained.has(nodeId)) this.#send(nodeId)
    }
  }

  /** Removes the gateways of revoked nodes. */
  #removeRevoked(): void {
    const { authority, log } = this.#needs
    for (const nodeId of this.#gateways.keys()) {
      if (!authority.isRevoked(nodeId)) continue
      this.remove(nodeId).catch((error: unknown) => {
        log.error('Failed to remove gateway', { node: nodeId, reason: messageOf(error) })
      })
    }
  }

  #send(nodeId: NodeId): void {
    const { clock, random, log } = this.#needs
    const existing = this.#deliveries.get(nodeId)
    const delivery =
      existing ??
      new Delivery({
        clock,
        random,
        deliver: (signal) => this.#deliver(nodeId, signal),
        onFailure: (reason) => log.warning('Failed to apply plan on gateway', { node: nodeId, reason }),
      })
    this.#deliveries.set(nodeId, delivery)
    delivery.request()
  }

  async #deliver(nodeId: NodeId, signal: AbortSignal): Promise<void> {
    if (this.#needs.recovery.pendingSinceMs !== undefined) return this.#renewPermits(nodeId, signal)
    const gateway = this.#gateways.get(nodeId)
    if (!gateway) {
      await this.#retire(nodeId, signal)
      return
    }
    // An offline gateway gets its plan when it returns.
    if (this.#needs.membership.get(nodeId)?.status !== 'alive') return
    if (!(await this.#needs.revisions.mayReplace(nodeId, signal))) return
    const pending = this.#gateways.get(nodeId) === gateway ? this.#pending.get(nodeId) : undefined
    const plan = await this.#needs.planOf(gateway)
    const { problem, isStarting, storeProblem } = await this.#sendPlan(nodeId, plan, SEND_MS_MAX, signal)
    if (this.#pending.get(nodeId) === pending) this.#pending.delete(nodeId)
    const { sinceMs = this.#needs.clock.nowMs() } = this.#unsaved.get(nodeId) ?? {}
    if (storeProblem === undefined) this.#unsaved.delete(nodeId)
    else this.#unsaved.set(nodeId, { sinceMs, reason: storeProblem })
    if (plan.isDrained) this.#drained.add(nodeId)
    else this.#drained.delete(nodeId)
    const state = isStarting ? 'starting' : problem === undefined ? 'running' : 'failed'
    this.#states.set(nodeId, { state, ...(problem !== undefined && { problem }) })
    // Throw so that delivery is retried. The gateway restarts automatically, but the coordinator learns the gateway's new state only from the
    // response to a delivery.
    if (state !== 'running') throw new Error(problem ?? 'The gateway has not started yet')
    if (storeProblem !== undefined) throw new Error(storeProblem)
  }

  /** Keeps a gateway serving while the state of a surviving coordinator is unconfirmed. */
  async #renewPermits(nodeId: NodeId, signal: AbortSignal): Promise<void> {
    const { recovery, membership, revisions } = this.#needs
    if (recovery.source !== 'survivor' || !this.#gateways.has(nodeId) || membership.get(nodeId)?.status !== 'alive')
      return
    const plan = await revisions.withNewPermits(nodeId, signal)
    // Throw so that delivery is retried: a node loads its own gateway's plan only after its control plane has started.
    if (!plan) throw new Error("It has no current plan. It will receive one when the cluster's state is confirmed")
    await this.#sendPlan(nodeId, plan, SEND_MS_MAX, signal)
  }

  /** Lets a gateway finish its in-flight requests, then revokes its certificates. A revoked or offline node gets no grace period. */
  async #retire(nodeId: NodeId, signal: AbortSignal): Promise<void> {
    const { authority, membership, log, ownCertificates } = this.#needs
    if (!authority.isRevoked(nodeId) && membership.get(nodeId)?.status === 'alive') {
      await this.#sendPlan(nodeId, undefined, SHUTDOWN_MS_MAX, signal).catch((error: unknown) => {
        log.warning('Gateway did not confirm shutdown', { node: nodeId, reason: messageOf(error) })
      })
    }
    await authority.revokeGateway(nodeId)
    await ownCertificates.delete({ gateway: nodeId })
  }

  async #sendPlan(
    nodeId: NodeId,
    plan: GatewayPlan | undefined,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<GatewayStart> {
    const context = contextOfNode(this.#needs, this.#identity, 'front_door', timeoutMs, signal)
    const params = { plan: plan ? await encodePlan(plan) : null }
    return (await this.#needs.calls.call('gateway/take_plan', params, context, nodeId)) as GatewayStart
  }
}
