import { toHex } from '../../base/binary/bytes.ts'
import type { Component } from '../../base/component.ts'
import { type ControlStore, getJson, jsonValue, put } from '../../base/store/control-store.ts'
import { DeployError, type ErrorCode, messageOf, P2PError } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { type Caller, type ServiceDefinition, contextOfNode } from '../../service/index.ts'
import type { ArtifactFacts } from '../../bundles/index.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { DeploymentStatus, RolloutStatus } from '../../deploy/contract/deployment.ts'
import { prepareUpgrade, type UpgradePlan, type UpgradeRequest } from '../plan/prepare-upgrade.ts'
import { stepUpgrade, withReport, withState } from '../plan/step-upgrade.ts'
import {
  type ReleaseReport,
  type Upgrade,
  UPGRADE_AGENT_SERVICE,
  UPGRADES_SERVICE,
  upgradeStatus,
} from '../contract/upgrade.ts'
import { type BeginRequest, createUpgradesService } from './upgrades-service.ts'
import { UPGRADE_KEY } from './watch-upgrades.ts'

/** Maximum time for a node to report success once its turn starts or its download last made progress. A node normally gives up on its own much earlier. */
const NODE_MS_MAX = 10 * 60 * 1_000
const REQUEST_TIMEOUT_MS = 15_000
/** Delay before retrying after a node was unreachable or the disk was full. */
const RETRY_MS = 5_000
const KEY_BYTES = 16
/** Maximum time to wait for a node's running jobs and `p2p exec` commands to finish. */
const BUSY_MS_MAX = 3_600_000

export interface UpgradeCoordinatorNeeds {
  clock: Clock
  random: Random
  log: Logger
  store: ControlStore
  membership: Membership
  calls: Caller
  artifacts: { get(digest: ArtifactDigest): ArtifactFacts | undefined }
  /** Returns the deployed services. A node is not restarted until their jobs and `p2p exec` commands on that node have finished. */
  deployments?: () => readonly Pick<DeploymentStatus, 'deployment' | 'job' | 'commandsOn'>[]
  /** Resolves once the release would survive the loss of this machine. */
  replicate?: (digest: ArtifactDigest) => Promise<void>
  /** Called before a node is asked to upgrade. A retryable error postpones the request. */
  prepareRestart?: (nodeId: NodeId) => Promise<void>
}

export function createUpgradeCoordinator(
  needs: UpgradeCoordinatorNeeds,
  options: { identity: NodeIdentity; softwareVersion: string },
): UpgradeCoordinator {
  return new UpgradeCoordinator(needs, options)
}

/** Upgrades P2P Core on the nodes; coordinators only. An upgrade resumes after a restart. */
export class UpgradeCoordinator implements Component {
  readonly name = 'upgrades'
  /**
   * The built-in service `upgrades`. Register it before the node starts its services, because the stored state is loaded when this service
   * starts.
   */
  readonly service: ServiceDefinition
  readonly #needs: UpgradeCoordinatorNeeds
  readonly #identity: NodeIdentity
  readonly #log: Logger
  readonly #stopped = new AbortController()
  readonly #listeners = new Set<() => void>()
  /** Deadline timers for the nodes being upgraded. */
  readonly #deadlines = new Map<NodeId, Timer>()
  readonly #requests = new Map<NodeId, Promise<void>>()
  readonly #retries = new Set<Timer>()
  /** When each busy node's turn started. */
  readonly #busySinceMs = new Map<NodeId, number>()
  #isRecheckDue = false
  #upgrade: Upgrade | undefined
  /** Serialises changes to the stored upgrade. */
  readonly #queue = new SerialQueue()

  constructor(
    needs: UpgradeCoordinatorNeeds,
    { identity, softwareVersion }: { identity: NodeIdentity; softwareVersion: string },
  ) {
    this.#needs = needs
    this.#identity = identity
    this.#log = needs.log.child('Upgrades')
    this.service = createUpgradesService(
      {
        load: async () => {
          this.#upgrade = await getJson<Upgrade>(needs.store, UPGRADE_KEY)
        },
        plan: (request) => this.#plan(request),
        begin: (request, by) => this.#begin(request, by),
        status: () => this.#upgrade && upgradeStatus(this.#upgrade),
        follow: (signal) => this.#follow(signal),
        take: (report) => this.#takeReport(report),
      },
      { softwareVersion },
    )
  }

  async start(_signal?: AbortSignal): Promise<void> {
    await this.#change((upgrade) => upgrade)
  }

  async stop(): Promise<void> {
    this.#stopped.abort(new Error('stopping'))
    for (const timer of [...this.#deadlines.values(), ...this.#retries]) timer.cancel()
    this.#notify()
    await Promise.allSettled(this.#requests.values())
    await this.#queue.settled
  }

  /** Returns the artifact that nodes may still need to fetch. */
  artifactInUse(): ArtifactDigest | undefined {
    return this.#upgrade?.state === 'running' ? this.#upgrade.digest : undefined
  }

  #plan(request: UpgradeRequest): UpgradePlan {
    return prepareUpgrade(request, this.#needs.membership.members(), this.#identity.nodeId)
  }

  #begin(request: BeginRequest, by: string): Promise<RolloutStatus> {
    return this.#queue.run(async () => {
      const { digest, version } = request
      const current = this.#upgrade
      if (current?.state === 'running') {
        const message = `An upgrade to ${current.version} is already in progress. Wait for it to finish`
        throw new DeployError('P2P_DEPLOY_BUSY', message, { version: current.version })
      }
      const facts = this.#needs.artifacts.get(digest)
      if (!facts) throw new DeployError('P2P_DEPLOY_ARTIFACT_UNKNOWN', `Bundle ${digest} not found. Upload it first`)
      if (facts.kind !== 'program' || facts.version !== version) {
        const message = `Bundle ${digest} contains ${facts.service} ${facts.version}, not P2P Core ${version}`
        throw new DeployError('P2P_DEPLOY_INVALID', message, { digest })
      }
      const { refusals, waves, fromVersion } = this.#plan(request)
      if (refusals.length > 0) {
        const reasons = refusals.map(({ message }) => message).join('; ')
        throw new DeployError('P2P_DEPLOY_REFUSED', `Cannot upgrade to ${version}: ${reasons}`, { refusals })
      }
      await this.#needs.replicate?.(digest)
      const startedAtMs = this.#needs.clock.wallMs()
      const nodes = waves.flat().map((nodeId) => ({ nodeId, state: 'waiting' as const }))
      const key = toHex(this.#needs.random.bytes(KEY_BYTES))
      const number = (current?.number ?? 0) + 1
      const upgrade: Upgrade = {
        key,
        number,
        digest,
        version,
        fromVersion,
        waves,
        ...(request.interrupt && { interrupts: true }),
        nodes,
        state: 'running',
        by,
        startedAtMs,
      }
      await this.#save(upgrade)
      this.#log.info('Upgrade started', { version, nodes: nodes.length, by })
      await this.#advance()
      return upgradeStatus(upgrade)
    })
  }

  #takeReport(report: ReleaseReport): Promise<void> {
    return this.#change((upgrade) => {
      // A node repeats its report while its download makes progress or its services recover. `#watchDeadlines` then starts a new deadline.
      if (report.upgrade?.key === upgrade.key && ['fetching', 'watching'].includes(report.upgrade.state)) {
        this.#deadlines.get(report.nodeId)?.cancel()
        this.#deadlines.delete(report.nodeId)
      }
      return withReport(upgrade, report)
    })
  }

  /** Updates the upgrade after a node reports or misses its deadline. */
  #change(next: (upgrade: Upgrade) => Upgrade): Promise<void> {
    return this.#queue.run(() => this.#changeNow(next))
  }

  async #changeNow(next: (upgrade: Upgrade) => Upgrade): Promise<void> {
    const upgrade = this.#upgrade
    if (upgrade?.state !== 'running') return
    const changed = next(upgrade)
    if (JSON.stringify(changed) !== JSON.stringify(upgrade)) await this.#save(changed)
    await this.#advance()
  }

  /**
   * Sends the upgrade request to the nodes that are next in order, and marks the upgrade as finished once all nodes are done. Must run inside
   * `#queue`.
   */
  async #advance(): Promise<void> {
    const current = this.#upgrade
    if (!current || this.#stopped.signal.aborted) return
    const { upgrade, ask } = stepUpgrade(current, this.#needs.clock.wallMs())
    const work = new Map(ask.map((nodeId) => [nodeId, upgrade.interrupts ? '' : this.#workOn(nodeId)]))
    for (const nodeId of this.#busySinceMs.keys()) if (!work.get(nodeId)) this.#busySinceMs.delete(nodeId)
    for (const [nodeId, what] of work) {
      if (what === '') this.#request(upgrade, nodeId)
      else await this.#postpone(nodeId, what)
    }
    this.#watchDeadlines(upgrade)
    if (upgrade !== current) await this.#end(upgrade)
  }

  /** Describes the jobs and commands that would be killed if the node were restarted. Returns an empty string if there are none. */
  #workOn(nodeId: NodeId): string {
    const work = (this.#needs.deployments?.() ?? []).flatMap(({ deployment: { service }, job, commandsOn }) => [
      ...(job?.runs.some((run) => run.nodeId === nodeId && run.state === 'running') ? [`job ${service}`] : []),
      ...(commandsOn?.includes(nodeId) ? [`a p2p exec command for ${service}`] : []),
    ])
    return work.join(', ')
  }

  /** Postpones the upgrade of a busy node, records the reason, and schedules another check. Must run inside `#queue`. */
  async #postpone(nodeId: NodeId, work: string): Promise<void> {
    const current = this.#upgrade as Upgrade
    const nowMs = this.#needs.clock.nowMs()
    const sinceMs = this.#busySinceMs.get(nodeId) ?? nowMs
    this.#busySinceMs.set(nodeId, sinceMs)
    if (!this.#isRecheckDue) {
      this.#isRecheckDue = true
      this.#later(() => {
        this.#isRecheckDue = false
        void this.#changeUntilStored(current.key, (upgrade) => upgrade)
      })
    }
    const late = `${work} is still running after an hour. Retry the upgrade later, or use --interrupt`
    const next =
      nowMs - sinceMs < BUSY_MS_MAX
        ? withState(current, nodeId, 'waiting', `${work} is still running`)
        : withState(current, nodeId, 'failed', late)
    if (JSON.stringify(next) !== JSON.stringify(current)) await this.#save(next)
  }

  async #end(upgrade: Upgrade): Promise<void> {
    const { version, state, reason } = upgrade
    await this.#save(upgrade)
    if (state === 'succeeded') this.#log.info('Upgrade succeeded', { version })
    else this.#log.error('Upgrade failed', { version, reason })
  }

  #request({ key, digest, version }: Upgrade, nodeId: NodeId): void {
    if (this.#requests.has(nodeId)) return
    const { signal } = this.#stopped
    const request = async (): Promise<unknown> => {
      const { prepareRestart, calls } = this.#needs
      if (prepareRestart) await prepareRestart(nodeId)
      const context = contextOfNode(this.#needs, this.#identity, UPGRADES_SERVICE, REQUEST_TIMEOUT_MS, signal)
      return calls.call(`${UPGRADE_AGENT_SERVICE}/switch`, { upgrade: key, digest, version }, context, nodeId)
    }
    const pendingRequest = request().then(
      () => this.#onResponse(key, nodeId, 'fetching'),
      (error: unknown) => this.#onRequestFailed(key, nodeId, error),
    )
    this.#requests.set(nodeId, pendingRequest)
  }

  #onResponse(key: string, nodeId: NodeId, state: 'fetching' | 'failed', reason?: string): Promise<void> {
    // This step is queued so that the request is not sent to the node again before the node's response has been processed.
    void this.#queue.run(async () => void this.#requests.delete(nodeId))
    return this.#changeUntilStored(key, (upgrade) => {
      // A report that arrived in the meantime is newer than this response.
      const isWaiting = upgrade.nodes.some((node) => node.nodeId === nodeId && node.state === 'waiting')
      return isWaiting ? withState(upgrade, nodeId, state, reason) : upgrade
    })
  }

  /** Handles a failed request. An unreachable node is retried until its deadline; a refusal is final. */
  async #onRequestFailed(key: string, nodeId: NodeId, error: unknown): Promise<void> {
    if (this.#stopped.signal.aborted) return
    const isTransient = error instanceof P2PError && (error.facts.retryable || NOT_REACHED.has(error.code))
    if (!isTransient) {
      await this.#onResponse(key, nodeId, 'failed', messageOf(error))
      return
    }
    this.#later(() => {
      this.#requests.delete(nodeId)
      void this.#changeUntilStored(key, (upgrade) => upgrade)
    })
  }

  /**
   * Retries a change until it is stored, even if the disk is temporarily full, because the node will not report the change again. Never
   * rejects.
   */
  async #changeUntilStored(key: string, next: (upgrade: Upgrade) => Upgrade): Promise<void> {
    try {
      await this.#change((upgrade) => (upgrade.key === key ? next(upgrade) : upgrade))
    } catch (error) {
      this.#log.error('Failed to store upgrade progress; will retry', { reason: messageOf(error) })
      this.#later(() => void this.#changeUntilStored(key, next))
    }
  }

  #later(work: () => void): void {
    if (this.#stopped.signal.aborted) return
    const timer = this.#needs.clock.after(RETRY_MS, () => {
      this.#retries.delete(timer)
      work()
    })
    this.#retries.add(timer)
  }

  /** Starts a deadline timer for each node that is currently being upgraded. Deadlines are reset when this coordinator restarts. */
  #watchDeadlines({ key, state, waves, nodes }: Upgrade): void {
    const stateOf = new Map(nodes.map((node) => [node.nodeId, node.state]))
    const isOver = (id: NodeId): boolean => ['done', 'failed', 'returned'].includes(stateOf.get(id) ?? '')
    const wave = state === 'running' ? (waves.find((ids) => !ids.every(isOver)) ?? []) : []
    const turn = wave.filter((id) => !isOver(id) && !this.#busySinceMs.has(id))
    for (const [nodeId, timer] of this.#deadlines) {
      if (turn.includes(nodeId)) continue
      timer.cancel()
      this.#deadlines.delete(nodeId)
    }
    for (const nodeId of turn) {
      if (this.#deadlines.has(nodeId)) continue
      const reason = `it did not report healthy within ${NODE_MS_MAX / 60_000} min; check its log`
      const timer = this.#needs.clock.after(NODE_MS_MAX, () => {
        void this.#changeUntilStored(key, (upgrade) => withState(upgrade, nodeId, 'failed', reason))
      })
      this.#deadlines.set(nodeId, timer)
    }
  }

  async #save(upgrade: Upgrade): Promise<void> {
    await put(this.#needs.store, UPGRADE_KEY, jsonValue(upgrade))
    this.#upgrade = upgrade
    this.#notify()
  }

  #notify(): void {
    for (const listener of this.#listeners) listener()
  }

  async *#follow(signal: AbortSignal): AsyncGenerator<RolloutStatus, void, undefined> {
    const { promise: gone, resolve: onGone } = Promise.withResolvers<void>()
    let wake = (): void => {}
    const listener = (): void => wake()
    signal.addEventListener('abort', () => onGone(), { once: true })
    this.#listeners.add(listener)
    try {
      let yielded: Upgrade | undefined
      while (!signal.aborted && !this.#stopped.signal.aborted) {
        const changed = new Promise<void>((resolve) => (wake = resolve))
        const upgrade = this.#upgrade
        if (!upgrade) return
        if (upgrade !== yielded) {
          yielded = upgrade
          yield upgradeStatus(upgrade)
          continue
        }
        if (upgrade.state !== 'running') return
        await Promise.race([changed, gone])
      }
    } finally {
      this.#listeners.delete(listener)
    }
  }
}

/** Errors returned by a node that is starting or stopping. Membership events will show whether the node comes back. */
const NOT_REACHED: ReadonlySet<ErrorCode> = new Set([
  'P2P_RPC_NO_INSTANCE',
  'P2P_RPC_METHOD_NOT_FOUND',
  'P2P_SERVICE_NOT_FOUND',
  'P2P_NETWORK_NODE_UNKNOWN',
])
