import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, withDeadline } from '../../base/time.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import { targetOf } from '../../deploy/contract/operation.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { ReleaseCommandCheck } from '../../deploy/coordinator/operations/service-steps.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { ReleaseCommandLog } from '../../deploy/coordinator/release-command-log.ts'
import { hasOwnData } from '../../deploy/coordinator/undo/change-effects.ts'
import { isExternalDatabase, valuesOf } from '../../deploy/coordinator/undo/service-values.ts'
import { migratedServices, type ReleaseCommandOutcome } from '../../deploy/plan/data-history.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { isReleaseCommandActive } from '../../deploy/plan/release-command-run.ts'
import type { SecretStore } from '../../deploy/secrets/secret-store.ts'
import type { DatabaseActivities } from '../contract/activity.ts'
import { countsOf, releaseCommandOutcome, type WriteReading } from '../plan/release-command-outcome.ts'

/** A deploy waits this long for a database, and then goes on without knowing. */
const READING_MS_MAX = 10_000

export interface ReleaseCommandCheckNeeds {
  clock: Clock
  log: Logger
  state: Pick<DesiredState, 'plan' | 'plans'>
  reconciler: Pick<Reconciler, 'onChange'>
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  secrets: Pick<SecretStore, 'value'>
  releaseCommandLog: ReleaseCommandLog
  activity: () => Pick<DatabaseActivities, 'supports' | 'writes'>
}

/** By database. One that has not answered has no reading. */
type Readings = ReadonlyMap<string, WriteReading | undefined>

/**
 * Reads a service's databases before its release command.
 * @param mayHaveBegun set if an earlier leader may have started the command, so that it is too late for that
 */
export async function beginReleaseCommandCheck(
  needs: ReleaseCommandCheckNeeds,
  service: string,
  { mayHaveBegun, signal }: { mayHaveBegun: boolean; signal: AbortSignal },
): Promise<ReleaseCommandCheck> {
  const plan = needs.state.plan(service)
  const before: Readings = plan && !mayHaveBegun ? await readAll(needs, deploymentOf(plan), signal) : new Map()

  return async (generation) => {
    const deployment = needs.state.plan(service)?.deployments.find((each) => each.generation === generation)
    if (!deployment) return undefined

    // The new version starts next, and its writes could not be told from those of the command.
    const hasSucceeded = await releaseCommandEnd(needs, deployment, signal)
    const after = await readAll(needs, deployment, signal)
    const target = targetOf(deployment)

    const outcomes: (ReleaseCommandOutcome | undefined)[] = []
    for (const [database, end] of after) {
      const start = before.get(database)
      outcomes.push(
        start && end && releaseCommandOutcome(needs.releaseCommandLog.countsOf(target, database), start, end),
      )
      await needs.releaseCommandLog.saveCounts(target, database, end && countsOf(end))
    }

    if (outcomes.includes('changed')) return 'changed'
    // A statement may outlive a command that has failed.
    const isComplete = hasSucceeded && outcomes.length > 0 && !hasOtherData(needs, deployment)
    return isComplete && outcomes.every((outcome) => outcome === 'unchanged') ? 'unchanged' : undefined
  }
}

/** Waits until a deployment's release command is no longer running. @returns whether it has succeeded */
async function releaseCommandEnd(
  { state, reconciler }: ReleaseCommandCheckNeeds,
  { service, generation }: Deployment,
  signal: AbortSignal,
): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>()
  const check = (): void => {
    const { rollout } = state.plan(service) ?? {}
    const run = rollout?.to === generation ? rollout.release : undefined
    if (signal.aborted || rollout?.state !== 'running' || !isReleaseCommandActive(run))
      resolve(run?.state === 'succeeded')
  }

  const unsubscribe = reconciler.onChange(check)
  signal.addEventListener('abort', check)
  check()
  return promise.finally(() => {
    unsubscribe()
    signal.removeEventListener('abort', check)
  })
}

async function readAll(
  needs: ReleaseCommandCheckNeeds,
  deployment: Deployment,
  signal: AbortSignal,
): Promise<Readings> {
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
function hasOtherData(needs: ReleaseCommandCheckNeeds, deployment: Deployment): boolean {
  const { state, artifacts, secrets } = needs
  const reached = reachedBy(needs, deployment)
  const others = reached.filter(({ service }) => !needs.activity().supports(service))
  if (others.some((each) => each.database !== undefined || hasOwnData(each, state.plan(each.service)))) return true

  const { manifest = {} } = artifacts.get(deployment.artifact) ?? {}
  const values = valuesOf(deployment, manifest, (name, version) => secrets.value(name, version))
  return [...values].some(([name, { value }]) => isExternalDatabase(name, value))
}

function reachedBy({ state }: ReleaseCommandCheckNeeds, deployment: Deployment): Deployment[] {
  const all = state.plans().map((plan) => deploymentOf(plan))
  return migratedServices(deployment, all)
}
