import { parseUse } from '../../base/services/uses.ts'
import { type Clock, HOUR_MS } from '../../base/time.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import type { Projects } from '../../deploy/contract/project.ts'
import type { TrialRevision } from '../../deploy/contract/trial.ts'

/** A gateway lets requests wait for a while before it fails them, and reports them later still. */
const OUTAGE_MARGIN_MS = 10_000
/** A new leader sees no healthy instance until the nodes have reported to it. */
const FIRST_REPORTS_MS = 15_000
/** This many of a service's latest changes can be blamed. */
const CHANGES_MAX = 5

export interface Period {
  startedAtMs: number
  endedAtMs: number
}

/** A successful change that may be to blame for a failure. */
export interface RecentChange extends Period {
  label: string
  remedy: string
  /** Absent for a rollout that is not part of a successful revision. */
  revision?: TrialRevision
}

interface Observations {
  /** Oldest first. They are remembered, because scaling replaces the rollout in a service's status. */
  rollouts: RecentChange[]
  outageMs: number
  /** When this leader first saw a healthy instance. */
  runningSinceMs?: number
}

export interface RecentChangesNeeds {
  clock: Pick<Clock, 'wallMs'>
  projects: Pick<Projects, 'get' | 'trials'>
}

/** Knows what may explain a service's failures: its recent changes, and the outages that the leader has seen. */
export class RecentChanges {
  readonly #needs: RecentChangesNeeds
  readonly #seen = new Map<string, Observations>()
  #firstObservedMs: number | undefined

  constructor(needs: RecentChangesNeeds) {
    this.#needs = needs
  }

  /** False while this leader cannot tell an outage from a node that has not reported yet. */
  get knowsOutages(): boolean {
    return this.#needs.clock.wallMs() - (this.#firstObservedMs ?? Infinity) >= FIRST_REPORTS_MS
  }

  /** @param statuses of all services, by name */
  observe(statuses: ReadonlyMap<string, DeploymentStatus>): void {
    this.#firstObservedMs ??= this.#needs.clock.wallMs()
    for (const service of this.#seen.keys()) if (!statuses.has(service)) this.#seen.delete(service)

    for (const [service, status] of statuses) {
      const seen: Observations = this.#seen.get(service) ?? { rollouts: [], outageMs: 0 }
      this.#seen.set(service, seen)
      if (status.job) continue

      if (status.healthy > 0) seen.runningSinceMs ??= this.#needs.clock.wallMs()
      const rollout = finishedRollout(status)
      if (rollout && rollout.endedAtMs !== seen.rollouts.at(-1)?.endedAtMs)
        seen.rollouts = [...seen.rollouts, rollout].slice(-CHANGES_MAX)
      if (this.knowsOutages && isDown(status)) seen.outageMs = this.#needs.clock.wallMs() + OUTAGE_MARGIN_MS
    }
  }

  /** Returns the time until which an outage of one of these services explains failures. */
  outageMs(services: readonly string[]): number {
    return Math.max(0, ...services.map((service) => this.#seen.get(service)?.outageMs ?? 0))
  }

  /** Returns the time since which this leader has seen a service run without an outage. */
  runningSinceMs(service: string): number {
    const { runningSinceMs = Infinity, outageMs = 0 } = this.#seen.get(service) ?? {}
    return Math.max(runningSinceMs, outageMs)
  }

  /** Returns the changes that some services of one project have had in the last hour, oldest first. */
  of(project: string | undefined, services: readonly string[]): RecentChange[] {
    const { clock, projects } = this.#needs
    const revisions = project === undefined ? [] : projects.trials.revisions(project)
    const ofRevisions = revisions
      .filter((revision) => revision.hasSucceeded && revision.services.some((each) => services.includes(each)))
      .map((revision) => changeOf(revision, this.#rolloutsOf(services)))

    // A deploy that failed halfway leaves some services changed. A restart, however, changes nothing.
    const differing = project === undefined ? undefined : projects.get(project)?.revision?.differingServices
    const others = this.#rolloutsOf(services.filter((service) => differing?.includes(service) ?? true)).filter(
      (rollout) => !revisions.some((revision) => revision.hasSucceeded && isWithin(rollout.endedAtMs, revision)),
    )

    return [...ofRevisions, ...others]
      .filter(({ endedAtMs }) => clock.wallMs() - endedAtMs < HOUR_MS)
      .sort((a, b) => a.endedAtMs - b.endedAtMs)
      .slice(-CHANGES_MAX)
  }

  #rolloutsOf(services: readonly string[]): RecentChange[] {
    return services.flatMap((service) => this.#seen.get(service)?.rollouts ?? [])
  }
}

export function neededBy({ deployment: { uses = {}, dependsOn } }: DeploymentStatus): string[] {
  return [...dependsOn, ...Object.values(uses).map(parseUse)].map(({ service }) => service)
}

export function isWithin(timeMs: number, { startedAtMs, endedAtMs }: Period): boolean {
  return timeMs >= startedAtMs && timeMs <= endedAtMs
}

/** A revision's own times include its builds and other services, so the times of its rollouts are preferred. */
export function changeOf(revision: TrialRevision, rollouts: readonly Period[]): RecentChange {
  const own = rollouts.filter(({ endedAtMs }) => isWithin(endedAtMs, revision))
  const periods = own.length > 0 ? own : [revision]
  return {
    revision,
    label: revision.label,
    remedy: revision.remedy,
    startedAtMs: Math.min(...periods.map(({ startedAtMs }) => startedAtMs)),
    endedAtMs: Math.max(...periods.map(({ endedAtMs }) => endedAtMs)),
  }
}

/** Returns the service's rollout, if it has replaced the processes. */
function finishedRollout({ deployment, rollout }: DeploymentStatus): RecentChange | undefined {
  if (rollout?.state !== 'succeeded' || rollout.generation !== deployment.processGeneration) return undefined

  const { service, generation, reason } = deployment
  const { startedAtMs, endedAtMs = 0 } = rollout
  const label = `generation ${generation} of ${service} (${reason})`
  return { label, remedy: `Undo it: p2p rollback ${service}`, startedAtMs, endedAtMs }
}

function isDown({ deployment, rollout, healthy, wanted, hold, unreachableUses }: DeploymentStatus): boolean {
  if (!rollout || rollout.state === 'running') return false
  return deployment.isStopped || hold !== undefined || (healthy === 0 && wanted > 0) || unreachableUses !== undefined
}
