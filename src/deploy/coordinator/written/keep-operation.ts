import type { NodeId } from '../../../base/cluster/identity.ts'
import { ownValue } from '../../../base/json/own-value.ts'
import type { ArtifactStore } from '../../../bundles/index.ts'
import type { VolumeFill } from '../../../runtime/contract/written-data.ts'
import type { Deployment, DeployRequest } from '../../contract/deployment.ts'
import { type DataKeeping, type OperationStatus, targetOf } from '../../contract/operation.ts'
import { itemsText, type OutsideData, OWN_FOLDER_ADVICE } from '../../contract/outside-data.ts'
import { deploymentOf } from '../../plan/index.ts'
import { type KeptPath, storedPathsOf, volumeNamesOf } from '../../plan/kept-paths.ts'
import { groupDataOf } from '../../plan/volume-directories.ts'
import type { ClusterUnusedData } from '../cluster-unused-data.ts'
import { knownPlan } from '../deployed-services.ts'
import type { OperationRunner } from '../operations/operation-runner.ts'
import { firstFailure } from '../operations/operation-text.ts'
import {
  type OperationHandlers,
  type PlannedStep,
  type Step,
  type StepContext,
  type StepResult,
  stepsOf,
  type StoredOperation,
} from '../operations/operation.ts'
import type { PartialChanges } from '../projects/partial-changes.ts'
import { finishRevision, type ResultNeeds } from '../projects/project-results.ts'
import type { ProjectStore } from '../projects/project-store.ts'
import type { Reconciler } from '../reconciler.ts'
import { requireUpgradedCoordinators } from '../required-features.ts'
import type { StoredOrchestrator } from '../stored-orchestrator.ts'
import { chooseData, type KeepPlan, keepRefusal, planKeep, requireRoom } from './plan-keep.ts'
import { outsideDataOf, reportedOutsideData } from './reported-data.ts'
import type { DesiredState } from '../desired-state.ts'

declare module '../operations/operation.ts' {
  interface FeatureActions {
    /** Fills the volumes of a stopped service, and then stores `change`. As an undo step, it restores the volumes. */
    'keep-data': {
      service: string
      nodeId: NodeId
      key: string
      volumes: VolumeFill[]
      change: DeployRequest
      reversal: DeployRequest
      /** The operation's message if it succeeds. */
      result: string
    }
  }
}

type KeepNeeds = ResultNeeds & {
  orchestrator: StoredOrchestrator
  state: DesiredState
  reconciler: Reconciler
  runner: OperationRunner
  records: ProjectStore
  partialChanges: PartialChanges
  artifacts: Pick<ArtifactStore, 'get'>
  copies: Pick<ClusterUnusedData, 'inspectWrittenOn' | 'fillVolumeOn'>
}

/** Neither change is new code, and each is made while the service is stopped. */
const QUIET_CHANGE = {
  staysStopped: true,
  rights: 'admin',
  plannedRelease: { runs: false, reason: 'other-data' },
} as const

/** `p2p data keep`: stops a service, which sets its files aside, copies them to volumes, and starts it with those. */
export class KeepOperations implements DataKeeping {
  readonly #needs: KeepNeeds
  readonly handlers: OperationHandlers = {
    steps: {
      'keep-data': { run: (step, context) => this.#run(step, context), busyMessage: 'Waiting for a command to end' },
    },
    rules: { keep: { undo: undoSteps, finish: (operation) => this.#finish(operation) } },
  }

  constructor(needs: KeepNeeds) {
    this.#needs = needs
  }

  async keepData(service: string, from: string | undefined, by: string): Promise<OperationStatus> {
    const { state, reconciler, runner, records, partialChanges } = this.#needs
    requireUpgradedCoordinators(reconciler.planNodes(), 'keptPaths')
    if (deploymentOf(knownPlan(state, service)).bucket)
      throw keepRefusal(service, 'it is a bucket, which keeps its objects without a volume')

    const { data, hasOthers } = await this.#findData(service, from)
    const target = targetOf(deploymentOf(knownPlan(state, service)))

    return runner.enter(target, async () => {
      const { steps, next } = await this.#plan(data, { mayRefill: from !== undefined, hasOthers })
      const operation = { ...target, kind: 'keep', by, steps } as const

      const revision = partialChanges.serviceRevision(next, by)
      if (!revision) return runner.begin(operation)
      return runner.begin(
        { ...operation, revision: revision.number },
        ...records.prepareRevision(target.subject, revision),
      )
    })
  }

  /** Asks the nodes, because their reports may be a minute old. */
  async #findData(service: string, from: string | undefined): Promise<{ data: OutsideData; hasOthers: boolean }> {
    const { state, reconciler, copies } = this.#needs
    const plan = knownPlan(state, service)
    const stored = this.#storedPaths(deploymentOf(plan))
    const holders = [...plan.nodes, ...reportedOutsideData(reconciler.reports(), service)]

    const room = new Map<NodeId, number>()
    const inspect = async (nodeId: NodeId): Promise<OutsideData[]> => {
      const { sets, availableBytes } = await copies.inspectWrittenOn(nodeId, service)
      room.set(nodeId, availableBytes)
      return sets.map((set) => outsideDataOf({ ...set, service }, nodeId, stored))
    }
    const nodeIds = new Set(holders.map(({ nodeId }) => nodeId))
    const all = (await Promise.all([...nodeIds].map(inspect))).flat()

    const data = chooseData(service, all, from)
    requireRoom(data, room.get(data.nodeId) ?? 0)
    return { data, hasOthers: all.some((other) => other !== data && other.items.length > 0 && !other.isCopied) }
  }

  async #plan(
    data: OutsideData,
    { mayRefill, hasOthers }: { mayRefill: boolean; hasOthers: boolean },
  ): Promise<{ steps: PlannedStep[]; next: Deployment }> {
    const { state, orchestrator } = this.#needs
    const { service, nodeId, key } = data
    const current = deploymentOf(knownPlan(state, service))
    const records = state.directories().filter(({ project }) => project === current.project)
    const takenNames = [...records.flatMap(({ volumes }) => Object.keys(volumes)), ...volumeNamesOf(current).keys()]
    const plan = planKeep(data, { stored: this.#storedPaths(current), takenNames, mayRefill })

    const change = { ...QUIET_CHANGE, service, keep: plan.added, dataNode: nodeId, reason: 'moved data into volumes' }
    const { deployment: next } = await orchestrator.check({ ...change, staysStopped: current.isStopped })
    this.#requireOneNode(next, nodeId)

    const reversal: DeployRequest = {
      ...QUIET_CHANGE,
      service,
      keep: plan.added.map(({ path }) => ({ path, volume: null })),
      volumes: Object.fromEntries(volumeNamesOf(current)),
      force: true,
      reason: 'removed the new volumes again',
    }
    const details = {
      nodeId,
      key,
      change,
      reversal,
      volumes: fillsOf(plan, next),
      result: resultText(data, plan, hasOthers),
    }
    const steps: PlannedStep[] = [
      { action: 'stop', title: `Stop ${service}`, service },
      { action: 'keep-data', title: 'Copy the files to volumes', service, ...details, needs: [0] },
    ]
    if (!current.isStopped) steps.push({ action: 'start', title: `Start ${service}`, service, needs: [1] })
    return { steps, next }
  }

  #requireOneNode(next: Deployment, nodeId: NodeId): void {
    const { state } = this.#needs
    const { directories } = groupDataOf(next, state.plans(), state.directories())
    const [other, [name] = []] = [...directories].find(([each]) => each !== nodeId) ?? []
    if (other === undefined) return

    const cause = `the files are on ${nodeId}, but their volume has to be with the data of ${name} on ${other}`
    throw keepRefusal(next.service, `${cause}. First run: p2p move ${name} ${nodeId}`)
  }

  #storedPaths(deployment: Deployment): KeptPath[] {
    return storedPathsOf(deployment, this.#needs.artifacts.get(deployment.artifact)?.manifest)
  }

  async #run(step: Step<'keep-data'>, context: StepContext<'keep-data'>): Promise<StepResult> {
    const { state, copies, orchestrator } = this.#needs
    const { service, nodeId, key, isUndo = false } = step
    const { id, by } = context.operation()
    const store = async (request: DeployRequest): Promise<void> => {
      await context.until(() => state.plan(service)?.rollout.state !== 'running')
      await context.complete(orchestrator.deploy(request, by, id))
    }

    // In this order, the service never has a volume that lacks its files.
    if (isUndo) await store(step.reversal)
    for (const volume of step.volumes)
      await context.complete(copies.fillVolumeOn(nodeId, { service, key, operation: id, volume, isUndo }))
    if (!isUndo) await store(step.change)

    const reported = reportedOutsideData(this.#needs.reconciler.reports(), service).find((each) => each.key === key)
    return { state: 'succeeded', notes: reported?.omissions.map((omission) => `Not kept: ${omission}`) }
  }

  /** A later deploy must not take a volume that was undone for the service's earlier data. */
  #forgetVolume(service: string, { directory, folder }: VolumeFill): Promise<void> {
    const { state, reconciler } = this.#needs
    return reconciler.inTurn(async () => {
      const plan = state.plan(service)
      const mounted = Object.values((plan && deploymentOf(plan).volumes) ?? {})
      const record = state.directories().find((each) => each.directory === directory)
      if (!record || mounted.some((volume) => volume.folder === folder)) return

      const others = Object.entries(record.volumes).filter(([, each]) => each !== folder)
      await state.setDirectory({ ...record, volumes: Object.fromEntries(others) })
    })
  }

  async #finish(operation: StoredOperation): Promise<string> {
    await finishRevision(this.#needs, operation)
    const { service, nodeId, key, volumes, result } = stepsOf(operation, 'keep-data')[0] as Step<'keep-data'>
    if (operation.state === 'succeeded') return result

    for (const volume of volumes.filter(({ isNew }) => isNew)) await this.#forgetVolume(service, volume)

    const failure = firstFailure(operation.steps) ?? 'The data was not moved'
    const undoFailure = firstFailure(operation.steps.filter(({ isUndo }) => isUndo))
    const outcome = undoFailure ?? `${service} has its previous volumes, and not the files that were set aside`
    return `${failure}. ${outcome}. To try again within a week: p2p data keep ${service} --from ${nodeId}-${key}`
  }
}

function undoSteps(operation: StoredOperation): PlannedStep[] {
  const { state, message: _message, needs: _needs, ...copy } = stepsOf(operation, 'keep-data')[0] as Step<'keep-data'>
  const { service } = copy

  const steps: PlannedStep[] = []
  if (state !== 'skipped')
    steps.push({ action: 'stop', title: `Stop ${service}`, service }, { ...copy, title: 'Put the volumes back' })
  if (stepsOf(operation, 'start').length > 0) steps.push({ action: 'start', title: `Start ${service} again`, service })
  return steps.map((step, index) => ({ ...step, after: [operation.steps.length + index - 1] }))
}

function fillsOf({ added, refilled }: KeepPlan, { service, volumes = {} }: Deployment): VolumeFill[] {
  const byVolume = Map.groupBy([...added, ...refilled], ({ volume }) => volume)
  return [...byVolume].map(([name, kept]) => {
    const { directory = service, folder = name } = ownValue(volumes, name) ?? {}
    const paths = [...new Set(kept.map(({ path }) => path))]
    return { directory, folder, paths, isNew: added.some(({ volume }) => volume === name) }
  })
}

function resultText(
  { service, unlisted }: OutsideData,
  { added, refilled, left }: KeepPlan,
  hasOthers: boolean,
): string {
  const places = new Set([...added, ...refilled].map(({ path, volume }) => `${path} in the volume ${volume}`))
  const sentences = [`${service} keeps ${[...places].join(' and ')}, also after later deploys`]

  if (left.length + unlisted > 0) sentences.push(`Only set aside: ${itemsText(left, unlisted)}. ${OWN_FOLDER_ADVICE}`)
  if (hasOthers || refilled.length > 0)
    sentences.push(`Its other files are set aside, not merged. See: p2p data ${service}`)
  return sentences.join('. ')
}
