import type { NodeId } from '../../base/cluster/identity.ts'
import { leaderOf } from '../../base/cluster/leader.ts'
import { isOnline, type Membership } from '../../base/cluster/member.ts'
import { delay } from '../../base/time.ts'
import type { ReplicaRoutes } from '../../base/services/uses.ts'
import type { ServiceData, StoredDirectory } from '../../data/index.ts'
import type { ServiceSpec } from '../../runtime/index.ts'
import { type ReplicaReport, standbyOn } from '../contract/replication.ts'
import type { Assignment } from '../../deploy/model.ts'
import { followers } from '../plan/copy-facts.ts'
import type { AgentState } from '../../deploy/agent/agent-state.ts'
import type { CurrentPlan } from '../../deploy/agent/current-plan.ts'
import { ReplicaRunner, type ReplicaRunnerNeeds } from './replica-runner.ts'

/**
 * How long a node that is shutting down waits for a switchover to begin, to take its next step, and to finish. A primary reports its shutdown
 * later than a standby, so that no switchover begins if all machines are shut down at once. A standby waits in case one has begun anyway.
 */
export const HAND_OVER_MS = { reportAsPrimary: 1_000, begin: 4_000, beginAsStandby: 1_000, step: 8_000, finish: 30_000 }
const HAND_OVER_POLL_MS = 25

export interface NodeReplicasNeeds extends Pick<ReplicaRunnerNeeds, 'nodeId' | 'clock' | 'log' | 'host' | 'data'> {
  membership: Pick<Membership, 'self' | 'get' | 'members'>
  state: AgentState
  plan: CurrentPlan
  /** Closes the connections that the plan and the routes no longer allow, before it returns. */
  enforceRoutes?: (() => void) | undefined
  onChange(): void
  wake(service: string): void
}

/** Runs this node's copies of databases. */
export class NodeReplicas {
  readonly #needs: NodeReplicasNeeds
  readonly #runners = new Map<string, ReplicaRunner>()
  /** Former copies. Other nodes must not take a standby that is stopping for an instance that serves. */
  readonly #retired = new Set<string>()
  /** The databases whose copies report that the node is shutting down. */
  readonly #shuttingDown = new Set<string>()

  constructor(needs: NodeReplicasNeeds) {
    this.#needs = needs
  }

  /** Call this as soon as a plan is stored. A standby must be cut off before it is asked for its position. */
  applyPlan(): void {
    const { plan } = this.#needs
    this.#needs.enforceRoutes?.()
    for (const [service, runner] of this.#runners) {
      if (plan.assignment(service)?.replication) continue
      this.#runners.delete(service)
      runner.stop()
      this.#retired.add(service)
    }
    for (const { service, replication } of plan.value?.assignments ?? [])
      if (replication) this.#publish(service, this.#runnerOf(service))
    this.refresh()
  }

  /** Call this when the instances may have changed. */
  refresh(): void {
    for (const runner of this.#runners.values()) runner.refresh()
    const { plan, host } = this.#needs
    for (const service of this.#retired) {
      if (!plan.assignment(service) && host.stateOf(service) !== undefined) continue
      this.#retired.delete(service)
      if (!this.#runners.has(service)) host.setHidden(service, false)
    }
  }

  /** Asks the leader to make other copies the primaries, and waits for as long as that can succeed. Call this before the node shuts down. */
  async handOver(): Promise<void> {
    const { clock, plan, nodeId } = this.#needs
    const beganMs = clock.nowMs()
    const waitFor = async (service: string): Promise<void> => {
      let step: { revision?: number | undefined; atMs: number } = { atMs: beganMs }
      while (this.#isHandingOver(service, clock.nowMs() - beganMs)) {
        const { revision, phase, primary } = plan.assignment(service)?.replication ?? {}
        const isDue = primary?.nodeId !== nodeId || clock.nowMs() - beganMs >= HAND_OVER_MS.reportAsPrimary
        if (isDue && !this.#shuttingDown.has(service)) {
          this.#shuttingDown.add(service)
          this.#needs.onChange()
        }
        const isStopping =
          phase === 'stopping' && primary?.nodeId === nodeId && this.report(service)?.state !== 'stopped'
        if (isStopping || step.revision !== revision) step = { revision, atMs: clock.nowMs() }
        // The leader may have lost its majority.
        if (clock.nowMs() - step.atMs >= HAND_OVER_MS.step) return
        await delay(clock, HAND_OVER_POLL_MS)
      }
    }
    await Promise.all([...this.#runners.keys()].map(waitFor))
  }

  /** Returns when set-aside data will be deleted, if that is certain. */
  expiresMs(copy: StoredDirectory): number | undefined {
    return this.#runners.get(copy.directoryName)?.disk.expiresMs(copy)
  }

  stop(): void {
    for (const runner of this.#runners.values()) runner.stop()
  }

  /** Returns undefined unless the service has copies. */
  routesOf(service: string): ReplicaRoutes | undefined {
    return this.#needs.plan.assignment(service)?.replication && this.#runnerOf(service).replica
  }

  report(service: string): ReplicaReport | undefined {
    return this.#runners.get(service)?.report()
  }

  /** See {@link ReplicaRunner.idleMark}. */
  async idleMarkOf(service: string): Promise<string | undefined> {
    return this.#runners.get(service)?.idleMark()
  }

  /** See {@link ReplicaRunner.prepare}. */
  prepare(spec: ServiceSpec, signal: AbortSignal): Promise<ServiceSpec | undefined> {
    return this.#runnerOf(spec.name).prepare(spec, signal)
  }

  /** Returns the node's data, such that every restore or import is recorded first. The standbys then no longer match the primary. */
  watchedData(): ServiceData {
    const { data, state } = this.#needs
    const beginImport: ServiceData['beginImport'] = async (service, copy) => {
      const incoming = await data.beginImport(service, copy)
      const record = async (): Promise<void> => {
        await state.saveReplicaMark(service, {
          epoch: 0,
          dataId: state.replicaMark(service)?.dataId ?? 0,
          state: 'replaced',
        })
        this.#needs.onChange()
      }
      return {
        ...incoming,
        commit: () => record().then(() => incoming.commit()),
        undo: () => record().then(() => incoming.undo()),
        clear: () => record().then(() => incoming.clear()),
      }
    }
    return { ...data, beginImport }
  }

  #isHandingOver(service: string, waitedMs: number): boolean {
    const { plan, membership, nodeId } = this.#needs
    const { replication, instances = 0 } = plan.assignment(service) ?? {}
    if (!replication || instances === 0 || waitedMs >= HAND_OVER_MS.finish || !leaderOf(membership)) return false
    if (!followers(replication).every((standby) => isOnline(membership.get(standby.nodeId)))) return false
    const { change, primary, isProtected, lastChange } = replication
    if (change) return change.kind === 'switchover'
    if (primary.nodeId === nodeId) return isProtected && waitedMs < HAND_OVER_MS.begin
    if (lastChange?.from !== nodeId || isProtected) return waitedMs < HAND_OVER_MS.beginAsStandby
    // This node may be the leader, which has yet to tell the others.
    const successor = membership.get(primary.nodeId)
    return isOnline(successor) && !successor?.record.services.some(({ name }) => name === service)
  }

  #runnerOf(service: string): ReplicaRunner {
    const { plan, state, membership } = this.#needs
    const runner: ReplicaRunner =
      this.#runners.get(service) ??
      new ReplicaRunner(service, {
        ...this.#needs,
        replication: () => plan.assignment(service)?.replication,
        mark: () => state.replicaMark(service),
        saveMark: (mark) => state.saveReplicaMark(service, mark),
        isPaused: () => membership.self().record.paused?.includes(service) === true,
        isShuttingDown: () => this.#shuttingDown.has(service),
        onChange: () => this.#publish(service, runner),
        wake: () => this.#needs.wake(service),
      })
    this.#runners.set(service, runner)
    return runner
  }

  #publish(service: string, runner: ReplicaRunner): void {
    if (this.#runners.get(service) !== runner) return
    this.#needs.enforceRoutes?.()
    this.#needs.host.setHidden(service, !runner.replica.admitsApps())
    this.#needs.onChange()
  }
}

/** Sums up what decides a copy's data and whether it runs. Other changes of the roles must not interrupt a clone. */
export function replicaDuty({ replication }: Pick<Assignment, 'replication'>, nodeId: NodeId): string | undefined {
  if (!replication) return undefined
  const standby = standbyOn(replication, nodeId)
  return [
    replication.epoch,
    (standby ?? replication.primary).dataId,
    !standby && replication.change !== undefined,
  ].join()
}
