import { toHex } from '../../base/binary/bytes.ts'
import type { NodeSigner, NodeVerifier } from '../../base/secrets/credentials.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { Listeners } from '../../base/async/listeners.ts'
import type { Logger } from '../../base/logging/log.ts'
import { isOnline, type Member } from '../../base/cluster/member.ts'
import { type Recovery, requireConfirmed } from '../../base/cluster/recovery.ts'
import type { Timer } from '../../base/time.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { Assignment, AssignmentReport, PlanReport } from '../model.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { DataProblem, Deployment } from '../contract/deployment.ts'
import {
  AWAY_GRACE_MS,
  deploymentOf,
  leaseBlocker,
  PlacementCache,
  type PlanNode,
  type Presence,
  reconcile,
  type ReplicationPlanner,
  type ServicePlan,
  stepLeases,
  withoutNode,
} from '../plan/index.ts'
import type { LostDataAdvice } from '../plan/data-problem.ts'
import type { DatabaseEvidence } from '../plan/free-connections.ts'
import type { SpareNodes } from '../plan/plan-node.ts'
import { spareNodes } from '../plan/spare-nodes.ts'
import type { SignedPlan } from '../signed-plan.ts'
import { ClusterView, type ClusterViewNeeds } from './cluster-view.ts'
import { heldPlan } from './held-plan.ts'
import { NodePlans, type NodePlansNeeds } from './node-plans.ts'
import { PlanSender } from './plan-sender.ts'
import { standbyOn } from '../../databases/contract/replication.ts'
import { type AgentCallNeeds, callAgent } from './call-agent.ts'

const CALL_TIMEOUT_MS = 10_000
/** Delay before a reconciliation pass is retried if its result could not be stored, for example because the disk was full. */
const PASS_RETRY_MS = 1_000
/** Time for a new leader to learn of the nodes that run nothing. Some may have been removed long ago. */
const FIRST_GOSSIP_MS = 10_000
const LEASE_ID_BYTES = 12

export interface ReconcilerNeeds extends AgentCallNeeds, ClusterViewNeeds, NodePlansNeeds {
  log: Logger
  signer: NodeSigner
  verifier: NodeVerifier
  recovery: Recovery
  replication: ReplicationPlanner
  advice: LostDataAdvice
  databaseEvidence?: (service: string) => DatabaseEvidence | undefined
  /** Stores what the next plans rely on. Is called once for each pass. */
  beforePlans?: () => Promise<void>
  /** Is called once for each pass. See {@link spareNodes}. */
  statelessSites(): (deployment: Deployment) => boolean
  /** Is called once for each pass. See `ReconcileInput.backedUpMs`. */
  backupTimes(nodes: readonly PlanNode[]): (service: string) => number | undefined
}

interface StoredReport {
  report: PlanReport
  /** When the reporting node's process started, according to that node's wall clock. */
  startedAtMs: number
}

/** A service's desired instance count and any human-readable placement problems. */
export interface PlacementStatus {
  wanted: number
  problems: readonly string[]
  dataProblem?: DataProblem
}

/**
 * Runs the planner on the current members, reports and time, stores its decisions, and sends the nodes their plans. Each such run is called a
 * pass. Passes and user commands run one at a time.
 */
export class Reconciler {
  readonly replication: ReplicationPlanner
  readonly advice: LostDataAdvice
  readonly #needs: ReconcilerNeeds
  readonly #sender: PlanSender
  readonly #reports = new Map<NodeId, StoredReport>()
  readonly #view: ClusterView
  readonly #nodePlans: NodePlans
  readonly #listeners = new Listeners<[changed: readonly string[]]>()
  /** The plans as they were when the listeners were last called. */
  #announced: readonly ServicePlan[] = []
  readonly #placementCache = new PlacementCache()
  #placements: ReadonlyMap<string, PlacementStatus> = new Map()
  readonly #queue = new SerialQueue()
  #isPassDue = false
  #isRunning = false
  #startedMs = 0
  #lastPassMs: number | undefined
  #nextPass: Timer | undefined
  #unsubscribe: (() => void) | undefined

  constructor(needs: ReconcilerNeeds) {
    const { membership } = needs
    this.#needs = needs
    this.replication = needs.replication
    this.advice = needs.advice
    const reportOf = (nodeId: NodeId): PlanReport | undefined => this.#reports.get(nodeId)?.report
    this.#view = new ClusterView(needs, reportOf, (nodeId) => this.#sender.failure(nodeId))
    this.#nodePlans = new NodePlans(needs, reportOf, needs.identity.cluster)
    this.#sender = new PlanSender({
      ...needs,
      isHeard: (nodeId) => isOnline(membership.get(nodeId)) && this.#reports.has(nodeId),
      servicesOn: (nodeId) => reportOf(nodeId)?.assignments.map(({ service }) => service) ?? [],
      give: (nodeId, signed, signal) => this.#send(nodeId, signed, signal),
      onFailure: () => this.requestPass(),
    })
  }

  start(): void {
    this.#isRunning = true
    this.#startedMs = this.#needs.clock.nowMs()
    this.#unsubscribe = this.#needs.membership.onChange(({ member }) => this.#memberChanged(member))
    this.requestPass()
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    this.#unsubscribe?.()
    this.#nextPass?.cancel()
    await this.#sender.stop()
    await this.#queue.settled
    // There will be no further pass, so notify waiting listeners now.
    this.#announce()
  }

  /** Calls the listener whenever user-visible state changes, with the services whose plans changed. @returns a function that unsubscribes */
  onChange(listener: (changed: readonly string[]) => void): () => void {
    return this.#listeners.add(listener)
  }

  placement(service: string): PlacementStatus {
    if (this.#isHeld)
      return { wanted: 0, problems: ['no changes are applied until the restored state is confirmed: run p2p recovery'] }
    return this.#placements.get(service) ?? { wanted: 0, problems: [] }
  }

  /** Explains why a node cannot get a singleton's lease yet. @returns undefined if nothing prevents it */
  leaseObstacle(service: string, nodeId: NodeId): string | undefined {
    return leaseBlocker(this.#needs.state.leases(), service, nodeId, this.reports())
  }

  /**
   * Lets other nodes take over a node's singletons without proof that they have stopped.
   * @throws {DeployError} P2P_DEPLOY_REFUSED if the node is online or nothing is waiting for it
   */
  confirmLost(nodeId: NodeId, by: string): Promise<void> {
    const { membership, state, log } = this.#needs
    return this.inTurn(async () => {
      const { leases, unheard } = state.leases()
      const isAwaited = unheard.includes(nodeId) || leases.some(({ holder }) => holder === nodeId)
      if (isOnline(membership.get(nodeId)) || !isAwaited) {
        const reason = isAwaited ? 'it is online' : 'no singleton is waiting for it'
        throw new DeployError('P2P_DEPLOY_REFUSED', `Cannot confirm that ${nodeId} is lost: ${reason}`, {
          node: nodeId,
        })
      }
      await state.setLeases(withoutNode(state.leases(), nodeId))
      log.warning('Singleton leases of a lost node were released', { node: nodeId, by })
      await this.passOrRetry()
    })
  }

  /** Returns the latest report of each online node. */
  reports(): ReadonlyMap<NodeId, PlanReport> {
    const { membership } = this.#needs
    const current = [...this.#reports].filter(([nodeId]) => isOnline(membership.get(nodeId)))
    return new Map(current.map(([nodeId, { report }]) => [nodeId, report]))
  }

  /** Returns the data outside volumes that a node has last reported, even if it is offline now. */
  writtenOn(nodeId: NodeId): NonNullable<PlanReport['written']> {
    return this.#reports.get(nodeId)?.report.written ?? []
  }

  /** Updates that part of a node's report with an answer that is newer. */
  setWritten(nodeId: NodeId, written: NonNullable<PlanReport['written']>): void {
    const stored = this.#reports.get(nodeId)
    if (stored) this.#reports.set(nodeId, { ...stored, report: { ...stored.report, written } })
  }

  /** Returns the ID of an online node's disk, once the node has reported it. */
  installationOf(nodeId: NodeId): string | undefined {
    return isOnline(this.#needs.membership.get(nodeId)) ? this.#reports.get(nodeId)?.report.installation : undefined
  }

  /** Keeps a service in a node's plan, even if it has no instances there. @returns a function that undoes this */
  lend(nodeId: NodeId, service: string): () => void {
    return this.#nodePlans.lend(nodeId, service, () => this.requestPass())
  }

  assignmentsOf(nodeId: NodeId): readonly Assignment[] {
    return this.#nodePlans.assignmentsOf(nodeId)
  }

  /** Whether this coordinator knows the state of every node, or has waited long enough for it. */
  hasHeardFromNodes(): boolean {
    const { clock, membership, state } = this.#needs
    const uptimeMs = clock.nowMs() - this.#startedMs
    const { holders } = state.index()
    const isKnown = (nodeId: NodeId): boolean =>
      this.#reports.has(nodeId) || (membership.get(nodeId) !== undefined && !isOnline(membership.get(nodeId)))
    if (uptimeMs >= AWAY_GRACE_MS) return true
    return (
      [...holders].every(isKnown) &&
      (uptimeMs >= FIRST_GOSSIP_MS || state.sentNodes().every((nodeId) => membership.get(nodeId)))
    )
  }

  /** Whether a node has accepted its latest plan. */
  isCurrent(nodeId: NodeId): boolean {
    return (this.#reports.get(nodeId)?.report.revision ?? -1) >= (this.#needs.state.sent(nodeId)?.revision ?? 0)
  }

  /** Whether an online node may still have part of the service, or has not accepted its latest plan yet. */
  mayHave(nodeId: NodeId, service: string): boolean {
    return this.#mayReport(nodeId, (report) => report.service === service)
  }

  /** Whether deployed services or their commands may still be running on a node, apart from standbys, which may stop at any time. */
  mayRun(nodeId: NodeId): boolean {
    return this.#mayReport(
      nodeId,
      ({ service, instances, finishing = [], commands = 0 }) =>
        instances.length + finishing.length + commands > 0 &&
        !standbyOn(this.#needs.state.plan(service)?.replication, nodeId),
    )
  }

  #mayReport(nodeId: NodeId, matches: (report: AssignmentReport) => boolean): boolean {
    if (!this.#isRunning || !isOnline(this.#needs.membership.get(nodeId))) return false
    const { report } = this.#reports.get(nodeId) ?? {}
    if (!report || !this.isCurrent(nodeId)) return true
    return report.assignments.some(matches)
  }

  /** Returns the nodes that reported having the artifact. */
  holdersOf(digest: ArtifactDigest): NodeId[] {
    const services = this.#needs.state
      .plans()
      .flatMap(({ service, deployments }) =>
        deployments.filter(({ artifact }) => artifact === digest).map(({ generation }) => ({ service, generation })),
      )
    const has = ({ assignments }: PlanReport): boolean =>
      assignments.some(
        (report) =>
          report.hasArtifact &&
          services.some(({ service, generation }) => service === report.service && generation === report.generation),
      )
    return [...this.reports()].filter(([, report]) => has(report)).map(([nodeId]) => nodeId)
  }

  /** Returns the services whose current bundle is held by no other node, according to the nodes' reports. */
  servicesOnlyOn(nodeId: NodeId): string[] {
    const held = new Set(
      [...this.reports()]
        .filter(([holder]) => holder !== nodeId)
        .flatMap(([, { assignments }]) => assignments.filter((report) => report.hasArtifact))
        .map(({ service, generation }) => `${service} ${generation}`),
    )
    return this.#needs.state
      .plans()
      .filter((plan) => !held.has(`${plan.service} ${deploymentOf(plan).generation}`))
      .map(({ service }) => service)
  }

  /** Handles a node's report. `startedAtMs` is the start time of the node's process. */
  async takeReport(report: PlanReport, startedAtMs: number): Promise<void> {
    const { nodeId, revision, unreadable = [] } = report
    const known = this.#reports.get(nodeId)?.report.unreadable ?? []
    if (unreadable.length > 0 && unreadable.join() !== known.join()) {
      this.#needs.log.warning(
        "Ignoring unreadable parts of a node's report; check that both nodes run the same version",
        {
          nodeId,
          unreadable,
        },
      )
    }
    // Until this check completes, the node is treated as if it had not reported, so it receives no plan.
    if (!this.#isHeld && this.#sender.claimsNewer(nodeId, revision)) await this.#checkForNewerPlan(nodeId)
    this.#reports.set(nodeId, { report, startedAtMs })
    await this.#queue.run(async () => {
      if (!this.#isHeld) await this.#sender.onReportedRevision(nodeId, revision)
    })
    this.requestPass()
  }

  /**
   * Checks whether a node has a newer plan than this coordinator has ever sent to it. If so, the coordinator's vault was restored from a
   * backup, and a user must confirm the restored state. The node must prove its claim by presenting the signed plan.
   */
  async #checkForNewerPlan(nodeId: NodeId): Promise<void> {
    try {
      const held = await heldPlan(this.#needs, nodeId)
      if (held && this.#sender.claimsNewer(nodeId, held.revision)) await this.#needs.recovery.begin()
    } catch (error) {
      const facts = { node: nodeId, reason: messageOf(error) }
      this.#needs.log.warning("Failed to verify a node's claim to have a newer plan", facts)
    }
  }

  /**
   * Runs a command with exclusive access to the desired state.
   * @throws {StorageError} P2P_STORAGE_UNCONFIRMED if the state was restored from a backup and has not been confirmed
   */
  inTurn<T>(work: () => Promise<T>): Promise<T> {
    return this.#queue.run(async () => {
      requireConfirmed(this.#needs.recovery, 'Deployments cannot be changed yet')
      return work()
    })
  }

  /** Reconciles the state after a restore, then resumes normal operation. `settle` must call `continueFrom` with each node's plan revision. */
  async recover(settle: (continueFrom: PlanSender['continueFrom']) => Promise<void>): Promise<void> {
    await this.#queue.run(async () => {
      await settle((nodeId, revision) => this.#sender.continueFrom(nodeId, revision))
      // Include nodes that joined while `settle` was running. Such a node would reject any plan whose revision is lower than the revision it
      // reported.
      for (const [nodeId, { report }] of this.#reports) await this.#sender.onReportedRevision(nodeId, report.revision)
    })
    this.requestPass()
  }

  get #isHeld(): boolean {
    return this.#needs.recovery.pendingSinceMs !== undefined
  }

  /** Returns the online nodes other than this one. */
  presentNodes(): NodeId[] {
    const current = this.#needs.membership.members().filter(isOnline)
    return current.map(({ record }) => record.nodeId).filter((nodeId) => nodeId !== this.#needs.identity.nodeId)
  }

  /** Schedules a reconciliation pass. All requests made before the pass starts share that pass. */
  requestPass(): void {
    if (this.#isPassDue || !this.#isRunning) return
    this.#isPassDue = true
    void this.#queue.run(() => this.passOrRetry())
  }

  /** Runs a pass. Must be called inside {@link inTurn}. Never rejects: a failed pass is retried. */
  async passOrRetry(): Promise<void> {
    this.#isPassDue = false
    try {
      await this.#pass()
    } catch (error) {
      this.#needs.log.error('Reconciliation failed; will retry', {
        reason: messageOf(error),
        error,
      })
      this.#wakeAfter(PASS_RETRY_MS)
    }
  }

  async #pass(): Promise<void> {
    if (!this.#isRunning) return
    if (this.#isHeld) {
      // Time spent waiting for a user to confirm the restored state does not count towards any deadline.
      this.#lastPassMs = undefined
      this.#announce()
      return
    }
    const { clock, state } = this.#needs
    const nowMs = clock.nowMs()
    const nodes = this.planNodes()
    const input = {
      elapsedMs: this.#lastPassMs === undefined ? 0 : nowMs - this.#lastPassMs,
      wallMs: clock.wallMs(),
      slowdown: this.#needs.membership.timeoutFactor?.(this.#needs.identity.nodeId),
      plans: state.plans(),
      nodes,
      reports: this.reports(),
      services: this.servicesUp(),
      replication: this.replication,
      advice: this.advice,
      databaseEvidence: this.#needs.databaseEvidence,
      spares: this.spares(),
      backedUpMs: this.#needs.backupTimes(nodes),
    }
    const { plans, changed, placements, nextMs } = reconcile(input, this.#placementCache)
    this.#lastPassMs = nowMs
    const replaced = plans.filter((plan, i) => plan !== input.plans[i])
    for (const plan of replaced) if (!changed.has(plan.service)) state.remember(plan)
    await state.setPlans(replaced.filter(({ service }) => changed.has(service)))
    this.#placements = placements
    await this.#stepLeases()
    await this.#needs.beforePlans?.()
    await this.#sendAll(changed.size > 0 ? this.spares() : input.spares)
    this.#nextPass?.cancel()
    // Witnesses are first reviewed once all nodes have had time to report to this coordinator.
    const reviewMs = state.leases().leases.length > 0 ? this.#startedMs + AWAY_GRACE_MS - nowMs : 0
    const dueMs = Math.min(nextMs ?? Number.POSITIVE_INFINITY, reviewMs > 0 ? reviewMs : Number.POSITIVE_INFINITY)
    if (Number.isFinite(dueMs)) this.#wakeAfter(dueMs)
    this.#announce()
  }

  #announce(): void {
    const before = this.#announced
    const plans = this.#needs.state.plans()
    this.#announced = plans
    // A plan keeps its position unless a service was added or removed.
    const displaced = new Set(before.filter((plan, i) => plan !== plans[i]))
    const changed = plans.filter((plan, i) => plan !== before[i] && !displaced.has(plan))
    this.#listeners.emit(changed.map(({ service }) => service))
  }

  #stepLeases(): Promise<void> {
    const { clock, random, state, recovery } = this.#needs
    const nodes = this.planNodes()
    return state.setLeases(
      stepLeases(state.leases(), {
        plans: state.index().singletons.flatMap((service) => state.plan(service) ?? []),
        nodes,
        reports: this.reports(),
        isCurrent: (nodeId) => this.isCurrent(nodeId),
        knownNodes: [...new Set([...nodes.map(({ nodeId }) => nodeId), ...state.sentNodes()])],
        recovery: recovery.number,
        uptimeMs: clock.nowMs() - this.#startedMs,
        newId: () => toHex(random.bytes(LEASE_ID_BYTES)),
      }),
    )
  }

  planNodes(): PlanNode[] {
    return this.#view.planNodes(this.#startedMs)
  }

  spares(): SpareNodes {
    return spareNodes(this.#needs.state.plans(), this.planNodes(), this.#needs.statelessSites())
  }

  servicesUp(): ReadonlyMap<string, Presence> {
    return this.#view.servicesUp()
  }

  /** Waits for all nodes, even if one fails, because the next step must not overlap with them. */
  async #sendAll(spares: SpareNodes): Promise<void> {
    const outcomes = await Promise.allSettled(this.#nodePlans.all(spares).map((plan) => this.#sender.set(plan)))
    const failed = outcomes.find((outcome) => outcome.status === 'rejected')
    if (failed) throw failed.reason
  }

  async #send(nodeId: NodeId, { plan, signature, chain }: SignedPlan, signal: AbortSignal): Promise<void> {
    await callAgent(this.#needs, nodeId, 'take_plan', { plan, signature, chain }, CALL_TIMEOUT_MS, signal)
  }

  /**
   * Discards a node's report when the node's process has restarted. If a node merely goes offline, its report is retained: nodes report only
   * changes, so a node that did not notice the outage would not report again.
   */
  #memberChanged(member: Member): void {
    const { nodeId, startedAtMs } = member.record
    const retained = this.#reports.get(nodeId)
    if (retained && startedAtMs > retained.startedAtMs) this.#reports.delete(nodeId)
    this.requestPass()
  }

  #wakeAfter(delayMs: number): void {
    if (!this.#isRunning) return
    this.#nextPass?.cancel()
    // Round up: the planner accumulates elapsed time, and a tiny remainder would trigger pass after pass.
    this.#nextPass = this.#needs.clock.after(Math.ceil(delayMs), () => this.requestPass())
  }
}
