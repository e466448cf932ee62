import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, delay, withDeadline } from '../../base/time.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { DatabaseEvidence } from '../../deploy/plan/free-connections.ts'
import { deploymentOf, neededBy, type ServicePlan } from '../../deploy/plan/index.ts'
import { releaseCommandSessionName } from '../../deploy/plan/release-command-run.ts'
import type { MigrationState } from '../plan/migration-sessions.ts'
import { connectionUse, type DatabaseProbe } from './database-probes.ts'

const POLL_MS = 1_000
/** After its statement was cancelled, a release command has this long to exit by itself. */
const CLEAN_UP_MS = 5_000
/** A rollout that has failed waits this long to learn whether the connections had run out. */
const CONNECTIONS_MS_MAX = 10_000

interface RolloutWatchNeeds {
  clock: Clock
  log: Logger
  state: Pick<DesiredState, 'plan'>
  reconciler: Pick<Reconciler, 'onChange' | 'requestPass'>
  probeOf(service: string): DatabaseProbe | undefined
}

interface WatchedRollout {
  generation: number
  probes: readonly DatabaseProbe[]
  evidence: DatabaseEvidence
}

interface WatchedReleaseCommand {
  id: string
  service: string
  probes: readonly DatabaseProbe[]
  /** On the monotonic clock. The command cannot have started earlier. */
  startedMs: number
  ended: AbortController
}

/** Asks the databases of each service that is rolling out, for the planner. It also ends the sessions of a release command that has failed. */
export class RolloutWatch {
  readonly #needs: RolloutWatchNeeds
  /** Both by service. */
  readonly #rollouts = new Map<string, WatchedRollout>()
  readonly #releaseCommands = new Map<string, WatchedReleaseCommand>()
  readonly #stopping = new AbortController()
  #unsubscribe: (() => void) | undefined

  constructor(needs: RolloutWatchNeeds) {
    this.#needs = needs
  }

  start(): void {
    this.#unsubscribe = this.#needs.reconciler.onChange((changed) => {
      // A service that was removed is not among the changed ones.
      for (const service of new Set([...changed, ...this.#rollouts.keys()])) {
        const plan = this.#needs.state.plan(service)
        this.#followRollout(service, plan)
        this.#followReleaseCommand(service, plan)
      }
    })
  }

  stop(): void {
    this.#unsubscribe?.()
    this.#stopping.abort()
    for (const { ended } of this.#releaseCommands.values()) ended.abort()
  }

  evidenceOf(service: string): DatabaseEvidence | undefined {
    return this.#rollouts.get(service)?.evidence
  }

  #followRollout(service: string, plan: ServicePlan | undefined): void {
    if (plan?.rollout.state !== 'running' || plan.rollout.isReturning) {
      this.#rollouts.delete(service)
      return
    }

    const { to, from } = plan.rollout
    if (this.#rollouts.get(service)?.generation === to) return

    const probes = [...new Set(neededBy(deploymentOf(plan)))].flatMap((used) => this.#needs.probeOf(used) ?? [])
    const watched: WatchedRollout = { generation: to, probes, evidence: { connections: [] } }
    this.#rollouts.set(service, watched)
    if (from !== undefined && probes.length > 0) void this.#countConnections(service, watched)
  }

  /** Counts once, at the start. Later counts would include the connections of the new version. */
  async #countConnections(service: string, { probes, evidence }: WatchedRollout): Promise<void> {
    const { clock, reconciler } = this.#needs
    const limit = { signal: this.#stopping.signal, late: () => new Error('the database did not respond') }
    evidence.connections = 'pending'

    const counts = probes.map((probe) =>
      withDeadline(clock, CONNECTIONS_MS_MAX, limit, () => connectionUse(probe, service)),
    )
    const results = await Promise.allSettled(counts)
    evidence.connections = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []))
    reconciler.requestPass()
  }

  #followReleaseCommand(service: string, plan: ServicePlan | undefined): void {
    const run = plan?.rollout.release
    const known = this.#releaseCommands.get(service)
    if (run?.state === 'running' && run.id === known?.id) return

    if (known) {
      this.#releaseCommands.delete(service)
      known.ended.abort()
      if (run?.state !== 'succeeded') for (const probe of known.probes) void this.#endSessions(known, probe)
    }

    const { probes } = this.#rollouts.get(service) ?? {}
    if (!plan || !probes || run?.state !== 'running') return

    const { clock } = this.#needs
    const ageMs = Math.max(run.pendingMs, clock.wallMs() - plan.rollout.startedAtMs)
    const watched = { id: run.id, service, probes, startedMs: clock.nowMs() - ageMs, ended: new AbortController() }
    this.#releaseCommands.set(service, watched)
    for (const probe of probes) void this.#watchLocks(watched, probe)
  }

  /** Reports a blockage that consecutive readings show. A database that does not respond never fails the command. */
  async #watchLocks(watched: WatchedReleaseCommand, probe: DatabaseProbe): Promise<void> {
    const { id, service, startedMs, ended } = watched
    const { clock } = this.#needs
    const isOfRun = (ageMs: number): boolean => clock.nowMs() - ageMs >= startedMs
    let seen: { key: string; dueMs: number } | undefined

    while (await this.#pause(ended.signal)) {
      const state = await probe
        .migration({ name: releaseCommandSessionName(service, id), isOfRun })
        .catch(() => undefined)
      if (!state) continue

      const { blockage } = state
      if (!blockage) seen = undefined
      else if (blockage.key !== seen?.key) seen = { key: blockage.key, dueMs: clock.nowMs() + blockage.confirmMs }
      else if (clock.nowMs() >= seen.dueMs) return this.#stopReleaseCommand(watched, probe, blockage)
    }
  }

  /** Cancels the statement before the command is killed, so that a tool such as Knex can clear its own lock. */
  async #stopReleaseCommand(
    { id, service, ended }: WatchedReleaseCommand,
    probe: DatabaseProbe,
    { sessionId, reason }: NonNullable<MigrationState['blockage']>,
  ): Promise<void> {
    const { clock, reconciler } = this.#needs
    const evidence = this.evidenceOf(service)
    if (!evidence || ended.signal.aborted) return

    evidence.blockedReleaseCommand = { id, reason, isCleaningUp: true }
    try {
      await probe.cancelStatement(sessionId)
      await delay(clock, CLEAN_UP_MS, ended.signal)
    } catch {
      // Either the command has exited, or only killing it can end the statement.
    }

    evidence.blockedReleaseCommand = { id, reason, isCleaningUp: false }
    reconciler.requestPass()
  }

  /** Not every server notices that a client has gone. A second round finds what the command began just before it was killed. */
  async #endSessions({ id, service, startedMs }: WatchedReleaseCommand, probe: DatabaseProbe): Promise<void> {
    const { clock, log } = this.#needs
    const { database } = probe
    const endedMs = clock.nowMs() + POLL_MS
    const isOfRun = (ageMs: number): boolean => {
      const beganMs = clock.nowMs() - ageMs
      return beganMs >= startedMs && beganMs < endedMs && !this.#isMigrating(database)
    }

    const endAll = async (): Promise<void> => {
      const { sessionIds } = await probe.migration({ name: releaseCommandSessionName(service, id), isOfRun })
      for (const session of sessionIds) await probe.endSession(session)
    }

    await endAll().catch(() => {})
    if (!(await this.#pause(this.#stopping.signal))) return
    await endAll().catch((error: unknown) =>
      log.warning('Failed to end the sessions of a release command', { service, database, reason: messageOf(error) }),
    )
  }

  /** Whether a release command is running, to which a session without a name may belong. */
  #isMigrating(database: string): boolean {
    return this.#releaseCommands.values().some(({ probes }) => probes.some((probe) => probe.database === database))
  }

  /** @returns false if the signal has ended the pause */
  async #pause(signal: AbortSignal): Promise<boolean> {
    await delay(this.#needs.clock, POLL_MS, signal).catch(() => {})
    return !signal.aborted
  }
}
