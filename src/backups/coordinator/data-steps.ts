import { codeOf, DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import type { Clock } from '../../base/time.ts'
import { EMPTY_DATA_KEY } from '../../data/contract/unused-data.ts'
import { neededBy } from '../../deploy/plan/dependencies.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { healthOf, isRunning } from '../../deploy/plan/instance-health.ts'
import { isGone, type PlanNode } from '../../deploy/plan/plan-node.ts'
import { isKeptStopped } from '../../deploy/plan/rollout.ts'
import type { ClusterBackups } from './cluster-backups.ts'
import { isSpareCopyLost, reportOffline, requireWorthWaiting } from './offline-node.ts'
import type { ClusterUnusedData } from '../../deploy/coordinator/cluster-unused-data.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { ServiceMover } from '../../deploy/coordinator/service-mover.ts'
import type { StoredOrchestrator } from '../../deploy/coordinator/stored-orchestrator.ts'
import type { Holds } from '../../deploy/coordinator/operations/holds.ts'
import {
  JOB_WAIT_MS_MAX,
  type Step,
  type StepContext,
  type StepResult,
  type StepRunners,
  stepsOf,
  WAIT_MS_MAX,
} from '../../deploy/coordinator/operations/operation.ts'
import { exitLimitMs, type ServiceStepNeeds } from '../../deploy/coordinator/operations/service-steps.ts'
import { untilCopiesSettle } from '../../databases/coordinator/copy-steps.ts'
import { returnToCopies, untilBucketIsCopied } from './bucket-restores.ts'
import { hasEnoughCopies } from '../plan/best-source.ts'
import type { MoveStepNeeds } from '../../deploy/coordinator/operations/move-steps.ts'

/** Added to a service's own deadline, because its node may have to load an image first. */
const START_MARGIN_MS = 60_000
const BUSY_MESSAGE = 'Waiting for a command or a job that is using the data'
const DONE: StepResult = { state: 'succeeded' }

export interface DataStepNeeds extends Pick<ServiceStepNeeds, 'artifacts'>, Pick<MoveStepNeeds, 'router'> {
  clock: Clock
  state: DesiredState
  reconciler: Reconciler
  orchestrator: StoredOrchestrator
  mover: ServiceMover
  unusedData: ClusterUnusedData
  backups: ClusterBackups
  holds: Holds
}

/** The steps that replace data. Staged and previous data are ordinary unused data, so `p2p data` lists whatever an operation leaves. */
export function dataSteps(
  needs: DataStepNeeds,
): Pick<StepRunners, 'stage' | 'convert' | 'hold' | 'swap' | 'place' | 'resume' | 'unswap' | 'discard'> {
  const { state, backups, unusedData } = needs
  return {
    stage: {
      async run(step, context) {
        if (step.copy !== undefined) return DONE
        const staged = await backups.stage(step, false, context)
        if ('state' in staged) return staged
        const { notes, ...result } = staged
        await context.save(result)
        return { ...DONE, ...(notes.length > 0 && { notes }) }
      },
    },
    convert: {
      async run(step, context) {
        if (step.copy !== undefined) return DONE
        const { copy, ...result } = await backups.convert(step, context)
        await context.save({ copy })
        return result
      },
    },
    hold: { run: (step, context) => hold(needs, step, context) },
    // The node may still be swapping for the previous leader. An undo would then come too early to find any change.
    swap: { run: (step, context) => swap(needs, step, context), busyMessage: BUSY_MESSAGE },
    place: { run: (step, context) => place(needs, step, context) },
    resume: {
      async run(step, context) {
        const result = await resume(needs, step, context)
        if (result !== DONE || step.isUnchecked) return result

        const plan = state.plan(step.service)
        if (plan && deploymentOf(plan).bucket) return untilBucketIsCopied(needs, step.service, context)
        return untilCopiesSettle(needs, step.service, context)
      },
    },
    // Giving up on one directory would leave a project with data from two different times.
    unswap: {
      run: (step, context) =>
        unswap(needs, step, context).catch((error: unknown) => {
          context.signal.throwIfAborted()
          if (!isSpareCopyLost(needs, state.plan(step.directory), step.nodeId)) throw error
          return { ...DONE, notes: [`${step.directory} continues without its copy on ${step.nodeId}`] }
        }),
      busyMessage: BUSY_MESSAGE,
    },
    discard: {
      async run({ directory, nodeId, copy }, context) {
        // Once a service has run on it, it may hold writes that exist nowhere else.
        const hasRun = stepsOf(context.operation(), 'resume').some((step) => step.state !== 'skipped' && !step.isUndo)
        const kept = `The restored data is kept as unused data. To delete it, see: p2p data ${directory}`
        if (hasRun) return { ...DONE, notes: [kept] }
        return context.waitFor(unusedData.deleteOn(nodeId, directory, copy)).then(
          () => DONE,
          () => ({ ...DONE, notes: [kept] }),
        )
      },
    },
  }
}

function nodeOf({ reconciler }: DataStepNeeds, nodeId: NodeId): PlanNode | undefined {
  return reconciler.planNodes().find((node) => node.nodeId === nodeId)
}

/** Holds a service, and waits until it has exited everywhere. A node that only loses the service is given up once it counts as lost. */
async function hold(needs: DataStepNeeds, step: Step<'hold'>, context: StepContext<'hold'>): Promise<StepResult> {
  const { state, reconciler, holds, mover } = needs
  const { service, waitsFor, swapsOn } = step
  const { id, by } = context.operation()
  if (state.plan(service)?.move?.state === 'copying')
    return { state: 'failed', message: `${service} is being moved. Try again when the move has finished` }
  if (step.planned === undefined && !step.isUndo) await untilCommandsExit(needs, context)
  const planned = step.planned ?? state.plan(service)?.nodes.map(({ nodeId }) => nodeId) ?? []
  await context.save({ planned })
  await holds.place([service], { operation: id, by, reason: 'its data is being replaced' })
  const mayRun = (nodeId: NodeId): boolean => {
    const node = nodeOf(needs, nodeId)
    if (!node || !isOnline(node))
      return swapsOn.includes(nodeId) || (waitsFor.includes(nodeId) && node !== undefined && !isGone(node))
    const report = reconciler.reports().get(nodeId)
    const own = report?.assignments.find((assignment) => assignment.service === service)
    return (
      !report ||
      !reconciler.isCurrent(nodeId) ||
      (own !== undefined && (isRunning(own) || own.run?.state === 'running' || (own.commands ?? 0) > 0))
    )
  }
  const busyNode = (): NodeId | undefined => [...planned, ...waitsFor].find(mayRun)
  const waitsForJob = (): boolean => state.plan(service)?.job !== undefined && isOnline(nodeOf(needs, busyNode() ?? ''))
  await context.until(
    () => {
      const busy = busyNode()
      if (busy !== undefined && !isOnline(nodeOf(needs, busy))) {
        if (swapsOn.includes(busy)) requireWorthWaiting(needs, context.operation(), busy)
        reportOffline(needs, context, busy)
      }
      return busy === undefined
    },
    () => (waitsForJob() ? JOB_WAIT_MS_MAX : exitLimitMs(needs, service)),
  )
  const hasStopped = (node: PlanNode | undefined): boolean => node?.status === 'left' && !node.isRestarting
  const unreachable = planned.filter((nodeId) => !isOnline(nodeOf(needs, nodeId)) && !hasStopped(nodeOf(needs, nodeId)))
  // One copy of a bucket can confirm no write on its own.
  if (state.plan(service)?.bucketLayout?.phase === 'joined' && unreachable.length === 1) return DONE
  for (const nodeId of unreachable) await mover.noteStray(service, nodeId)
  const notes = (state.plan(service)?.strays ?? [])
    .filter(({ nodeId }) => unreachable.includes(nodeId))
    .map(
      ({ nodeId }) =>
        `Warning: ${nodeId} is not responding, and may still be running ${service} with the previous data. It stops ${service} once it is back`,
    )
  return { ...DONE, notes }
}

/** A node refuses to swap data that a command is using, so nothing is stopped until the commands of all services have exited. */
async function untilCommandsExit({ orchestrator }: DataStepNeeds, context: StepContext<'hold'>): Promise<void> {
  const services = stepsOf(context.operation(), 'hold').map(({ service }) => service)
  await context.until(() => {
    const busy = orchestrator.list(services).find(({ commandsOn = [] }) => commandsOn.length > 0)
    if (busy)
      context.report(`Waiting for a command of ${busy.deployment.service} to exit, such as p2p exec or an export`)
    return !busy
  })
}

/** Waits for a node, because only it knows whether it has swapped. A lost response makes the work start again. */
async function onNode<T>(
  needs: DataStepNeeds,
  nodeId: NodeId,
  context: Pick<StepContext, 'operation' | 'until' | 'report' | 'complete'>,
  work: () => Promise<T>,
): Promise<T> {
  const isAlive = (): boolean => nodeOf(needs, nodeId)?.status === 'alive'
  for (;;) {
    await context.until(() => {
      if (isOnline(nodeOf(needs, nodeId))) return isAlive()
      requireWorthWaiting(needs, context.operation(), nodeId)
      reportOffline(needs, context, nodeId)
      return false
    })
    try {
      return await context.complete(work())
    } catch (error) {
      if (isAlive()) throw error
    }
  }
}

async function swap(needs: DataStepNeeds, step: Step<'swap'>, context: StepContext<'swap'>): Promise<StepResult> {
  const { backups, unusedData } = needs
  const { directory, nodeId, backup } = step
  let stagedId =
    step.copy ??
    stepsOf(context.operation(), 'stage', 'convert').findLast(
      (each) => each.directory === directory && each.nodeId === nodeId,
    )?.copy
  const notes: string[] = []
  if (stagedId === undefined && backup) {
    const staged = await backups.stage({ directory, nodeId, backup }, true, context)
    if ('state' in staged) return staged
    await context.save({ copy: staged.copy, backup: staged.backup })
    stagedId = staged.copy
    notes.push(...staged.notes)
  }
  const id = stagedId as string
  let mayHaveSwapped = step.hasBegun === true
  if (!mayHaveSwapped) {
    const earlier = await onNode(needs, nodeId, context, () => unusedData.setAsideOn(nodeId, directory))
    await context.save({ copy: id, hasBegun: true, earlierCopies: earlier.map((each) => each.id) })
  }
  await onNode(needs, nodeId, context, async () => {
    if (mayHaveSwapped) return swapUnlessDone(unusedData, { nodeId, directory, id })
    mayHaveSwapped = true
    await unusedData.swapOn(nodeId, directory, id)
  })
  await backups.replaced(directory, backup)
  return {
    ...DONE,
    notes: [...notes, `Any previous data is kept. To restore or delete it, see: p2p data ${directory}`],
  }
}

/** Repeats a swap that an earlier request may have made. The node may finish that one between the listing and this request. */
export async function swapUnlessDone(
  unusedData: Pick<ClusterUnusedData, 'setAsideOn' | 'swapOn'>,
  { nodeId, directory, id }: { nodeId: NodeId; directory: string; id: string },
): Promise<void> {
  const isSetAside = async (): Promise<boolean> =>
    (await unusedData.setAsideOn(nodeId, directory)).some((each) => each.id === id)
  if (!(await isSetAside())) return

  try {
    await unusedData.swapOn(nodeId, directory, id)
  } catch (error) {
    if (codeOf(error) !== 'P2P_DEPLOY_REFUSED' || (await isSetAside())) throw error
  }
}

async function place(needs: DataStepNeeds, step: Step<'place'>, context: StepContext<'place'>): Promise<StepResult> {
  const { directory, to, from, copies, isUndo } = step
  if (isUndo && copies) return returnToCopies(needs, directory, copies).then(() => DONE)

  const { bucketLayout: layout, data = [] } = needs.state.plan(directory) ?? {}
  if (layout && !isUndo) await context.save({ copies: { layout, data } })
  await onNode(needs, to, context, () => needs.mover.place(directory, { to, from }))
  return DONE
}

async function unswap(needs: DataStepNeeds, step: Step<'unswap'>, context: StepContext<'unswap'>): Promise<StepResult> {
  const { unusedData } = needs
  const { directory, nodeId, swapped, earlierCopies } = step
  const empty = `${nodeId}-${EMPTY_DATA_KEY}`
  let { previous } = step
  await onNode(needs, nodeId, context, async () => {
    const setAside = await unusedData.setAsideOn(nodeId, directory)
    const has = (id: string): boolean => setAside.some((each) => each.id === id)
    if (previous === undefined) {
      if (has(swapped)) return
      if (!earlierCopies)
        throw new DeployError('P2P_DEPLOY_REFUSED', 'it is not recorded where the previous data was kept')
      previous = setAside.find(({ id, kind }) => kind === 'replaced' && !earlierCopies.includes(id))?.id ?? empty
      await context.save({ previous })
    }
    if (previous === empty) await unusedData.swapOn(nodeId, directory, previous)
    else await swapUnlessDone(unusedData, { nodeId, directory, id: previous })
  })
  return DONE
}

/** Ends a hold, and waits for the service unless it waits for something that only the user can provide. */
async function resume(needs: DataStepNeeds, step: Step<'resume'>, context: StepContext<'resume'>): Promise<StepResult> {
  const { clock, state, reconciler, orchestrator, holds } = needs
  const { service, isUnchecked } = step
  const { id } = context.operation()
  await holds.release(({ operation }, held) => operation === id && held === service)
  let sinceMs = clock.nowMs()
  const failure = (message: string): StepResult => ({ state: 'failed', message })
  const { deadlineMs = 0 } = orchestrator.list([service])[0]?.deployment ?? {}
  return context.until((): StepResult | undefined => {
    const plan = state.plan(service)
    if (!plan || isUnchecked || isKeptStopped(plan.rollout)) return DONE
    const deployment = deploymentOf(plan)
    if (deployment.isStopped || deployment.job || deployment.count === 0) return DONE
    const { healthy, leaseProblem, problems } = orchestrator.get(service)
    if (healthy > 0) return DONE
    const offline = plan.data?.find(({ nodeId }) => !isOnline(nodeOf(needs, nodeId)))?.nodeId
    if (offline !== undefined) {
      sinceMs = clock.nowMs()
      return void reportOffline(needs, context, offline)
    }
    if (
      leaseProblem !== undefined &&
      !step.wasHealthy &&
      state.leases().leases.some(({ holder }) => !isOnline(nodeOf(needs, holder)))
    )
      return failure(`it is waiting on ${leaseProblem}`)
    const lost = lostAmong(needs, neededBy(deployment))
    if (lost !== undefined)
      return { ...DONE, notes: [`${service} needs ${lost}, whose data has not been restored yet`] }
    for (const { nodeId, generation, instances } of plan.nodes) {
      const report = reconciler
        .reports()
        .get(nodeId)
        ?.assignments.find((each) => each.service === service)
      const { processGeneration } = deploymentOf(plan, generation)
      const health = healthOf(report, { generation, processGeneration, instances }, undefined, 0)
      if (health.kind === 'good' && reconciler.isCurrent(nodeId)) return DONE
      if (health.kind === 'bad' && health.isFinal) return failure(`it does not start: ${health.reason}`)
    }
    if (clock.nowMs() - sinceMs < deployment.deadlineMs + START_MARGIN_MS) return undefined
    return failure(`it is not healthy. ${problems[0] ?? `To find out why: p2p why ${service}`}`)
  }, WAIT_MS_MAX + deadlineMs)
}

/** Finds a service whose data is unavailable, among these and the ones that they need. */
function lostAmong(needs: DataStepNeeds, services: readonly string[]): string | undefined {
  const all = new Set(services)
  for (const service of all) {
    const plan = needs.state.plan(service)
    const isUnavailable = plan?.bucketLayout
      ? !hasEnoughCopies(plan, needs.reconciler.reports())
      : plan?.data?.some(({ nodeId, isLost }) => isLost ?? !isOnline(nodeOf(needs, nodeId)))
    if (isUnavailable) return service
    for (const next of plan ? neededBy(deploymentOf(plan)) : []) all.add(next)
  }
  return undefined
}
