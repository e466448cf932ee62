import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, withDeadline } from '../../base/time.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import { targetOf } from '../../deploy/contract/operation.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { ReleaseCheck } from '../../deploy/coordinator/operations/service-steps.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { ReleaseLog } from '../../deploy/coordinator/release-log.ts'
import { hasOwnData } from '../../deploy/coordinator/undo/change-effects.ts'
import { isExternalDatabase, valuesOf } from '../../deploy/coordinator/undo/service-values.ts'
import { migratedServices, type ReleaseOutcome } from '../../deploy/plan/data-history.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { isReleasing } from '../../deploy/plan/release.ts'
import type { SecretStore } from '../../deploy/secrets/secret-store.ts'
import type { DatabaseActivities } from '../contract/activity.ts'
import { countsOf, releaseOutcome, type WriteReading } from '../plan/release-outcome.ts'

/** A deploy waits this long for a database, and then goes on without knowing. */
const READING_MS_MAX = 10_000

export interface ReleaseCheckNeeds {
  clock: Clock
  log: Logger
  state: Pick<DesiredState, 'plan' | 'plans'>
  reconciler: Pick<Reconciler, 'onChange'>
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  secrets: Pick<SecretStore, 'value'>
  releaseLog: ReleaseLog
  activity: () => Pick<DatabaseActivities, 'supports' | 'writes'>
}

/** By database. One that has not answered has no reading. */
type Readings = ReadonlyMap<string, WriteReading | undefined>

/**
 * Reads a service's databases before its release command.
 * @param mayHaveBegun set if an earlier leader may have started the command, so that it is too late for that
 */
export async function beginReleaseCheck(
  needs: ReleaseCheckNeeds,
  service: string,
  { mayHaveBegun, signal }: { mayHaveBegun: boolean; signal: AbortSignal },
): Promise<ReleaseCheck> {
  const plan = needs.state.plan(service)
  const before: Readings = plan && !mayHaveBegun ? await readAll(needs, deploymentOf(plan), signal) : new Map()

  return async (generation) => {
    const deployment = needs.state.plan(service)?.deployments.find((each) => each.generation === generation)
    if (!deployment) return undefined

    // The new version starts next, and its writes could not be told from those of the command.
    const hasSucceeded = await releaseEnd(needs, deployment, signal)
    const after = await readAll(needs, deployment, signal)
    const target = targetOf(deployment)

    const outcomes: (ReleaseOutcome | undefined)[] = []
    for (const [database, end] of after) {
      const start = before.get(database)
      outcomes.push(start && end && releaseOutcome(needs.releaseLog.countsOf(target, database), start, end))
      await needs.releaseLog.saveCounts(target, database, end && countsOf(end))
    }

    if (outcomes.includes('changed')) return 'changed'
    // A statement may outlive a command that has failed.
    const isComplete = hasSucceeded && outcomes.length > 0 && !hasOtherData(needs, deployment)
    return isComplete && outcomes.every((outcome) => outcome === 'unchanged') ? 'unchanged' : undefined
  }
}

/** Waits until a deployment's release command is no longer running. @returns whether it has succeeded */
async function releaseEnd(
  { state, reconciler }: ReleaseCheckNeeds,
  { service, generation }: Deployment,
  signal: AbortSignal,
): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>()
  const check = (): void => {
    const { rollout } = state.plan(service) ?? {}
    const run = rollout?.to === generation ? rollout.release : undefined
    if (signal.aborted || rollout?.state !== 'running' || !isReleasing(run)) resolve(run?.state === 'succeeded')
  }

  const unsubscribe = reconciler.onChange(check)
  signal.addEventListener('abort', check)
  check()
  return promise.finally(() => {
    unsubscribe()
    signal.removeEventListener('abort', check)
  })
}

async function readAll(needs: ReleaseCheckNeeds, deployment: Deployment, signal: AbortSignal): Promise<Readings> {
  const { clock, log } = needs
  const limit = { signal, late: () => new Error('the database did not respond') }
  const read = async (database: string): Promise<WriteReading | undefined> => {
    try {
      const writes = await withDeadline(clock, READING_MS_MAX, limit, () => needs.activity().writes(database))
      return { ...writes, atMs: clock.wallMs() }
    } catch (error) {
      const fields = { service: deployment.service, database, reason: messageOf(error) }
      if (!signal.aborted) log.info('Cannot tell whether a release command changes a database', fields)
      return undefined
    }
  }

  const reached = reachedBy(needs, deployment).map(({ service }) => service)
  const databases = reached.filter((service) => needs.activity().supports(service))
  return new Map(await Promise.all(databases.map(async (database) => [database, await read(database)] as const)))
}

/** Whether the command can also reach files, or a database that cannot be asked. */
function hasOtherData(needs: ReleaseCheckNeeds, deployment: Deployment): boolean {
  const { state, artifacts, secrets } = needs
  const reached = reachedBy(needs, deployment)
  const others = reached.filter(({ service }) => !needs.activity().supports(service))
  if (others.some((each) => each.database !== undefined || hasOwnData(each, state.plan(each.service)))) return true

  const { manifest = {} } = artifacts.get(deployment.artifact) ?? {}
  const values = valuesOf(deployment, manifest, (name, version) => secrets.value(name, version))
  return [...values].some(([name, { value }]) => isExternalDatabase(name, value))
}

function reachedBy({ state }: ReleaseCheckNeeds, deployment: Deployment): Deployment[] {
  const all = state.plans().map((plan) => deploymentOf(plan))
  return migratedServices(deployment, all)
}
