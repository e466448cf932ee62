import { DeployError } from '../../../base/errors.ts'
import { finishingText, hasWork } from '../../../base/services/running-work.ts'
import type { ArtifactStore } from '../../../bundles/index.ts'
import type { DeploymentStatus, DeployRequest } from '../../contract/deployment.ts'
import { targetOf } from '../../contract/operation.ts'
import { deploymentOf, isJobRunning, isKeptStopped, jobProgress, type ServicePlan } from '../../plan/index.ts'
import type { DesiredState } from '../desired-state.ts'
import { releaseCommandSettings } from '../release-command.ts'
import type { SecretStore } from '../../secrets/secret-store.ts'
import type { PartialChanges } from '../projects/partial-changes.ts'
import type { ReleaseCommandLog } from '../release-command-log.ts'
import type { StoredOrchestrator } from '../stored-orchestrator.ts'
import type { Holds } from './holds.ts'
import type { OperationStore } from './operation-store.ts'
import {
  hasEnded,
  JOB_WAIT_MS_MAX,
  OWN_LIMIT,
  secretsOf,
  type Step,
  type StepContext,
  type StepResult,
  type StepRunner,
  type StepRunners,
  stepsOf,
  type StoredOperation,
  WAIT_MS_MAX,
} from './operation.ts'
import type { ReleaseCommandOutcome } from '../../plan/data-history.ts'

export interface ServiceStepNeeds {
  state: DesiredState
  orchestrator: StoredOrchestrator
  holds: Holds
  artifacts: Pick<ArtifactStore, 'get'>
  store: Pick<OperationStore, 'running'>
  rollouts: RolloutHooks
  secrets: Pick<SecretStore, 'version'>
  releaseCommandLog: ReleaseCommandLog
  partialChanges: Pick<PartialChanges, 'recordSecrets'>
}

/** Waits for the release command of a generation, and says what it did to the data, unless that is unknown. */
export type ReleaseCommandCheck = (generation: number) => Promise<ReleaseCommandOutcome | undefined>

/** What features do around the rollout of a step. */
export interface RolloutHooks {
  /** Completes a request with what the earlier steps have produced. */
  requestOf(operation: StoredOperation, request: DeployRequest): DeployRequest
  /** Runs before every rollout, and may wait for what the service needs from the cluster. */
  beforeRollout(request: DeployRequest, context: StepContext<'deploy'>): Promise<void>
  /** Runs before a rollout that may have a release command. @returns notes for the step */
  beforeReleaseCommand(project: string, context: StepContext<'deploy'>): Promise<string[]>
  /** Runs just before such a rollout. */
  beginReleaseCommandCheck(
    service: string,
    options: { mayHaveBegun: boolean; signal: AbortSignal },
  ): Promise<ReleaseCommandCheck>
  /** Runs once the rollout has succeeded, and decides the step's result. */
  afterRollout(service: string, context: Pick<StepContext, 'until' | 'report'>): Promise<StepResult>
}

/** The steps that change one service through the orchestrator, and wait for the result. */
export function serviceSteps(
  needs: ServiceStepNeeds,
): Pick<StepRunners, 'deploy' | 'start' | 'restart' | 'stop' | 'remove' | 'renew' | 'revert'> {
  const { state, orchestrator } = needs
  const start: StepRunner<'start' | 'restart'> = {
    async run({ action, service, generation }, context) {
      const { by } = context.operation()
      if (generation === undefined || state.lastGeneration(service) < generation) {
        await context.save({ generation: state.lastGeneration(service) + 1 })
        const rollout = await (action === 'start'
          ? orchestrator.start(service, by, false)
          : orchestrator.restart(service, by))
        generation = rollout.generation
        await context.save({ generation })
      }
      // Its rollout keeps waiting for the dependency, but the operation need not.
      const { dependsOn = [] } = orchestrator.list([service])[0]?.deployment ?? {}
      const down = stepsOf(context.operation(), 'start', 'restart').find(
        (other) => other.state === 'failed' && dependsOn.some((needed) => needed.service === other.service),
      )
      if (down && !orchestrator.list([down.service])[0]?.healthy)
        return { state: 'failed', message: `it is waiting for ${down.service}, which did not start` }
      return outcomeOf(needs, service, generation, context)
    },
  }
  return {
    deploy: {
      run: (step, context) =>
        deploy(
          needs,
          { ...step, request: step.request && needs.rollouts.requestOf(context.operation(), step.request) },
          context,
        ),
      isMet: ({ watchedWith = [] }, needed) =>
        needed.state === 'succeeded' ||
        (needed.action === 'deploy' && watchedWith.includes(needed.service) && isHealthy(needs, needed)),
    },
    start,
    restart: start,
    stop: {
      async run({ service }, context) {
        const plan = state.plan(service)
        const note = context.operation().kind === 'stop' && orchestrator.list([service])[0]?.removalNote
        if (plan && !deploymentOf(plan).isStopped) {
          await context.save({ wasRunning: true })
          await orchestrator.stop(service, context.operation().by)
        }
        await untilExited(needs, [service], context)
        return { state: 'succeeded', message: `Stopped: ${service}`, ...(note && { notes: [note] }) }
      },
    },
    remove: {
      async run({ service, isPruned }, context) {
        const note = orchestrator.list([service])[0]?.removalNote
        if (state.plan(service)) await context.complete(orchestrator.remove(service, context.operation().by, isPruned))
        return {
          state: 'succeeded',
          message: `Removed: ${service}. Its data stays on the nodes`,
          ...(note && { notes: [note] }),
        }
      },
    },
    renew: { run: (step, context) => renew(needs, step, context) },
    revert: { run: (step, context) => revert(needs, step, context) },
  }
}

async function renew(needs: ServiceStepNeeds, step: Step<'renew'>, context: StepContext<'renew'>): Promise<StepResult> {
  const { state, orchestrator, store } = needs
  const { service } = step
  const { scope, subject, kind, by } = context.operation()
  let { generation } = step
  if (generation === undefined || state.lastGeneration(service) < generation) {
    // A rotation holds its own project from the start.
    const plan = state.plan(service)
    const target = plan ? targetOf(deploymentOf(plan)) : { scope, subject }
    if (kind !== 'rotate' || target.subject !== subject) await context.claim(target)
    await context.until(() => state.plan(service)?.rollout.state !== 'running', OWN_LIMIT)
    // Secrets that were set meanwhile go out with this rollout, which leaves their own steps nothing to do.
    const pending = store.running().flatMap((operation) => stepsOf(operation, 'renew'))
    const secrets = pending.flatMap((each) => (each.service === service && !hasEnded(each) ? secretsOf(each) : []))
    if (orchestrator.outdatedSecrets(service, secrets).length === 0) {
      const isWithdrawn = (needs.secrets.version(step.secret) ?? 0) < (step.version ?? 0)
      return isWithdrawn
        ? { state: 'failed', message: 'the value was refused in another operation' }
        : { state: 'succeeded' }
    }
    if (kind === 'secret' && scope === 'project') {
      const ofOperation = stepsOf(context.operation(), 'renew').flatMap(secretsOf)
      await needs.partialChanges.recordSecrets([...secrets, ...ofOperation], context)
    }
    generation = state.lastGeneration(service) + 1
    await context.save({ generation, ...(kind === 'secret' && { from: state.plan(service)?.generation }) })
    await orchestrator.renewSecrets(service, secrets, by)
  }
  return outcomeOf(needs, service, generation, context)
}

async function revert(
  needs: ServiceStepNeeds,
  { service, undone, to }: Step<'revert'>,
  context: StepContext<'revert'>,
): Promise<StepResult> {
  const { state, orchestrator } = needs
  const { by, cancellation } = context.operation()
  await orchestrator.revert(service, cancellation?.by ?? by, {
    undone,
    to,
    rights: cancellation?.mayRestorePrivileges ? 'admin' : 'operator',
  })
  await context.until(() => state.plan(service)?.rollout.state !== 'running', OWN_LIMIT)
  const { rollout } = state.plan(service) ?? {}
  if (rollout && isKeptStopped(rollout)) await untilExited(needs, [service], context)
  else if (rollout && rollout.state !== (rollout.to === undone ? 'rolled-back' : 'succeeded'))
    return { state: 'failed', message: rollout.reason ?? 'its rollout had already finished' }
  return { state: 'succeeded' }
}

/** Waits until no instance of the services may still be writing files. */
async function untilExited(
  needs: ServiceStepNeeds,
  services: readonly string[],
  context: Pick<StepContext, 'until'>,
): Promise<void> {
  const limitMs = Math.max(...services.map((service) => exitLimitMs(needs, service)))
  await context.until(() => !needs.orchestrator.list(services).some(isActive), limitMs)
}

/** Returns how long a step waits for the instances of a service to exit. */
export function exitLimitMs(
  { state, artifacts }: Pick<ServiceStepNeeds, 'state' | 'artifacts'>,
  service: string,
): number {
  const plan = state.plan(service)
  return WAIT_MS_MAX + ((plan && artifacts.get(deploymentOf(plan).artifact)?.manifest.stopTimeoutMs) ?? 0)
}

async function deploy(
  needs: ServiceStepNeeds,
  step: Step<'deploy'>,
  context: StepContext<'deploy'>,
): Promise<StepResult> {
  const { holds, rollouts } = needs
  const { service, replaces, request } = step
  const { scope, subject } = context.operation()
  if (request) await rollouts.beforeRollout(request, context)

  const needsRestorePoint = scope === 'project' && request && mayRunReleaseCommand(needs, service, request)
  const notes = needsRestorePoint ? await rollouts.beforeReleaseCommand(subject, context) : []
  const options = { mayHaveBegun: step.generation !== undefined, signal: context.signal }
  const check =
    needsRestorePoint || step.releasedAtMs !== undefined
      ? await context.waitFor(rollouts.beginReleaseCommandCheck(service, options))
      : undefined

  const generation = await startRollout(needs, step, context)
  const checking = check && typeof generation === 'number' ? check(generation).catch(() => undefined) : undefined
  // The release command may have succeeded even if the step is cancelled.
  const logReleaseCommand = async (): Promise<void> => {
    const { rollout } = needs.state.plan(service) ?? {}
    if (rollout?.to === generation && rollout.release?.state === 'succeeded')
      await needs.releaseCommandLog.markSucceeded({ scope, subject }, service)
  }
  const result =
    typeof generation === 'number'
      ? await watchRollout(needs, { ...step, generation }, context).finally(logReleaseCommand)
      : generation
  if (checking) await recordOutcome(needs, service, await context.waitFor(checking), context)

  if (result.state === 'failed' && replaces.length > 0 && !hasTakenOver(needs, service)) {
    await untilExited(needs, [service], context)
    await holds.release((_, held) => replaces.includes(held))
  }
  return notes.length > 0 ? { ...result, notes: [...notes, ...(result.notes ?? [])] } : result
}

async function recordOutcome(
  { releaseCommandLog }: ServiceStepNeeds,
  service: string,
  outcome: ReleaseCommandOutcome | undefined,
  context: StepContext<'deploy'>,
): Promise<void> {
  if (outcome === undefined) return

  const operation = context.operation()
  await releaseCommandLog.markOutcome(operation, operation.id, service, outcome)
  if (outcome === 'unchanged') await context.save({ isDataUnchanged: true, releasedAtMs: undefined })
  else await context.save({ isDataChanged: true })
}

function mayRunReleaseCommand(
  { state, artifacts }: ServiceStepNeeds,
  service: string,
  request: DeployRequest,
): boolean {
  const { manifest } = artifacts.get(request.artifact ?? '') ?? {}
  if (request.rollback || request.plannedRelease?.runs === false) return false
  return releaseCommandSettings(request, state.deployment(service), manifest).release !== undefined
}

/** @returns the rollout's generation, or why it did not start */
async function startRollout(
  needs: ServiceStepNeeds,
  { service, request, generation, replaces }: Step<'deploy'>,
  context: StepContext<'deploy'>,
): Promise<number | StepResult> {
  const { state, orchestrator, holds } = needs
  const { id, by } = context.operation()
  if (!request) return generation as number
  const record = async (started: number, isNew: boolean): Promise<number> => {
    const plan = state.plan(service)
    const hasReleaseCommand = isNew && plan?.rollout.to === started && plan.rollout.release !== undefined
    const releasedAtMs = hasReleaseCommand ? deploymentOf(plan).atMs : undefined
    await context.save({ generation: started, request: undefined, releasedAtMs })
    return started
  }
  // The previous leader may have started the rollout just before it stopped.
  const started = state.plan(service)?.deployments.find((deployment) => deployment.generation === generation)
  if (started && started.artifact === (request.artifact ?? started.artifact) && started.by === by)
    return record(started.generation, true)

  const left = await orchestrator.drainTasks(request, context)
  if (left !== undefined) {
    const fix = `Once they are done (p2p tasks --service ${service}), deploy again${request.changedBefore ? ' with --force' : ''}`
    return { state: 'failed', message: `it was not changed, because ${left}. ${fix}` }
  }

  if (replaces.length > 0) {
    await context.until(() => replaces.every((old) => state.plan(old)?.rollout.state !== 'running'), OWN_LIMIT)
    await holds.place(replaces, { operation: id, by, reason: `it is being replaced by ${service}` })
    await untilExited(needs, replaces, context)
  }
  const next = state.lastGeneration(service) + 1
  await context.save({ generation: next })
  try {
    const rollout = await orchestrator.deploy(request, by, id)
    return await record(rollout.generation, rollout.generation === next)
  } catch (error) {
    if (!(error instanceof DeployError)) throw error
    await context.save({ generation: undefined })
    return { state: 'failed', message: error.message }
  }
}

/** Waits for a rollout, and cancels it if a dependency that was still being watched fails. */
async function watchRollout(
  needs: ServiceStepNeeds,
  step: Step<'deploy'> & { generation: number },
  context: StepContext<'deploy'>,
): Promise<StepResult> {
  const { state, orchestrator } = needs
  const { service, generation } = step
  const failing = (): Step<'deploy'> | undefined =>
    (step.needs ?? [])
      .map((index) => context.operation().steps[index] as Step<'deploy'>)
      .find((other) => other.state === 'failed' || other.state === 'skipped' || isFailing(needs, other))
  const isRunning = (): boolean => rolloutOf(needs, step)?.state === 'running' && !isFailing(needs, step)
  const cause = await context.until(() => (isRunning() ? failing() : 'ended'), OWN_LIMIT)
  // The rights to return to the previous version were checked with the deploy.
  if (cause !== 'ended')
    await orchestrator
      .revert(service, `the failure of ${cause.service}`, { undone: generation, rights: 'admin' })
      .catch((error: unknown) => (error instanceof DeployError ? undefined : Promise.reject(error)))
  const outcome = await outcomeOf(needs, service, generation, context)
  const plan = state.plan(service)
  // Nothing follows a change of one service, so its job's run need not keep the project busy.
  if (outcome.state === 'failed' || !plan || context.operation().service !== undefined) return outcome
  if (deploymentOf(plan).job?.kind !== 'once' || deploymentOf(plan).count === 0) return outcome
  // A job may wait for other steps, but not for long for a node.
  const limitMs = (): number => {
    const { job } = state.plan(service) ?? {}
    const isBlocked = stepsOf(context.operation(), 'deploy').some(
      (other) => other.state === 'running' && other.service !== service,
    )
    return isBlocked || (job && isJobRunning(job)) ? JOB_WAIT_MS_MAX : WAIT_MS_MAX
  }
  return context.until((): StepResult | undefined => {
    const { job, rollout } = state.plan(service) ?? {}
    if (!job || rollout?.to !== generation) return { state: 'failed', message: 'another change replaced its run' }
    const progress = jobProgress(job)
    const unmet = failing()
    if (progress === 'due' && unmet && unmet.state !== 'running')
      return { state: 'failed', message: `it needs ${unmet.service}, which was not deployed` }
    if (progress === 'failed') return { state: 'failed', message: 'its run failed' }
    if (progress === 'succeeded') return { state: 'succeeded' }
    return void context.report(`Waiting for ${service} to ${isJobRunning(job) ? 'finish' : 'start'} its run`)
  }, limitMs)
}

async function outcomeOf(
  needs: ServiceStepNeeds,
  service: string,
  generation: number,
  context: Pick<StepContext, 'until' | 'report'>,
): Promise<StepResult> {
  const { state } = needs
  await context.until(
    () => state.plan(service)?.rollout.to !== generation || state.plan(service)?.rollout.state !== 'running',
    OWN_LIMIT,
  )
  const plan = state.plan(service)
  if (!plan) return { state: 'failed', message: 'it was removed' }
  const rollout =
    plan.rollout.to === generation
      ? plan.rollout
      : (await state.history(service)).find(({ deployment }) => deployment.generation === generation)
  if (rollout?.state !== 'succeeded')
    return { state: 'failed', message: rollout?.reason ?? 'another change replaced it' }

  const result = await needs.rollouts.afterRollout(service, context)
  const { finishing = [] } = needs.orchestrator.list([service])[0] ?? {}
  const notes = finishing.filter(hasWork).map((instance) => finishingText(instance, instance.nodeId))
  return notes.length > 0 ? { ...result, notes: [...(result.notes ?? []), ...notes] } : result
}

function rolloutOf({ state }: ServiceStepNeeds, step: Step<'deploy'>): ServicePlan['rollout'] | undefined {
  const { rollout } = state.plan(step.service) ?? {}
  return step.state === 'running' && rollout?.to === step.generation ? rollout : undefined
}

/** Whether a step's new version is healthy on all its nodes, although it may still be watched. */
function isHealthy(needs: ServiceStepNeeds, step: Step<'deploy'>): boolean {
  const plan = needs.state.plan(step.service)
  if (plan?.replication?.awaitsStandby) return false
  // A bucket restarts after its rollout if its number of copies changes.
  if (plan && deploymentOf(plan).bucket?.copies !== plan.bucketLayout?.copies.length) return false
  const { nodes = [] } = rolloutOf(needs, step) ?? {}
  const isUp = nodes.every(({ state }) => state === 'watching' || state === 'done')
  return nodes.length > 0 && isUp && !isFailing(needs, step)
}

function isFailing(needs: ServiceStepNeeds, step: Step<'deploy'>): boolean {
  const rollout = rolloutOf(needs, step)
  return rollout !== undefined && (rollout.isReturning || rollout.state === 'failed')
}

/** Whether the successor of a renamed service runs. Its step also fails if another change replaces its rollout, and then it may. */
export function hasTakenOver({ state }: Pick<ServiceStepNeeds, 'state'>, successor: string): boolean {
  const plan = state.plan(successor)
  return plan !== undefined && plan.rollout.state !== 'failed' && !plan.job
}

function isActive({ instances, finishing }: DeploymentStatus): boolean {
  return (
    finishing !== undefined ||
    instances.some(({ state }) => state === 'starting' || state === 'running' || state === 'stopping')
  )
}
