import type { NodeId } from '../../../base/cluster/identity.ts'
import { messageOf } from '../../../base/errors.ts'
import { ownValue } from '../../../base/json/own-value.ts'
import type { ArtifactStore } from '../../../bundles/index.ts'
import type { VolumeFill } from '../../../runtime/contract/written-data.ts'
import type { Deployment, DeployRequest } from '../../contract/deployment.ts'
import { type DataKeeping, type KeepPreview, type OperationStatus, targetOf } from '../../contract/operation.ts'
import type { OutsideData } from '../../contract/outside-data.ts'
import { deploymentOf } from '../../plan/index.ts'
import { isCoveredBy, type KeptPath, storedPathsOf, volumeNamesOf } from '../../plan/kept-paths.ts'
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
import type { StoredOrchestrator } from '../stored-orchestrator.ts'
import { keepPreview, leftAsideWarnings, resultText } from './keep-texts.ts'
import { companionsOf, isInUse, type Merge, mergedItems, mergeSets } from './merge-sets.ts'
import {
  chooseData,
  type KeepPlan,
  keepRefusal,
  type NodeRoom,
  planKeep,
  requireMerged,
  requireRoom,
} from './plan-keep.ts'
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
      /** The nodes and sets that were inspected, and the sets that are added to `key`. Without it, only `key` is kept. */
      merge?: { nodeIds: NodeId[]; knownIds: string[]; otherIds: string[] }
      change: DeployRequest
      reversal: DeployRequest
      /** The operation's message if it succeeds. */
      result: string
      /** The volume that the user has named. */
      into?: string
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
  unusedData: Pick<ClusterUnusedData, 'inspectWrittenOn' | 'listWrittenOn' | 'fillVolumeOn' | 'markWrittenOn'>
}

interface FoundData extends Merge {
  /** The sets with files that no volume gets. */
  rest: OutsideData[]
  nodeIds: NodeId[]
  knownIds: string[]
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

  async previewKeep(service: string, from: string | undefined, into?: string): Promise<KeepPreview> {
    return (await this.#plan(await this.#findData(service, from), from !== undefined, into)).preview
  }

  async keepData(service: string, from: string | undefined, by: string, into?: string): Promise<OperationStatus> {
    const { state, runner, records, partialChanges } = this.#needs
    const merge = await this.#findData(service, from)
    const target = targetOf(deploymentOf(knownPlan(state, service)))

    return runner.enter(target, async () => {
      const { steps, next } = await this.#plan(merge, from !== undefined, into)
      const operation = { ...target, kind: 'keep', by, steps } as const

      const revision = partialChanges.serviceRevision(next, by)
      if (!revision) return runner.begin(operation)
      return runner.begin(
        { ...operation, revision: revision.number },
        ...records.prepareRevision(target.subject, revision),
      )
    })
  }

  async #findData(service: string, from: string | undefined): Promise<FoundData> {
    const { state, reconciler } = this.#needs
    const plan = knownPlan(state, service)
    if (deploymentOf(plan).bucket)
      throw keepRefusal(service, 'it is a bucket, which keeps its objects without a volume')

    const holders = [...plan.nodes, ...reportedOutsideData(reconciler.reports(), service)]
    const nodeIds = [...new Set(holders.map(({ nodeId }) => nodeId))]
    const inspected = await Promise.all(nodeIds.map((nodeId) => this.#inspect(service, nodeId)))
    const all = inspected.flatMap(({ sets }) => sets)

    const chosen = chooseData(service, all, from)
    const merge = await this.#merge(chosen, companionsOf(chosen, all))
    if (from === undefined) requireMerged(merge)
    requireRoom(merge.merged, new Map(inspected.map((each) => [each.nodeId, each])))

    const rest = all.filter((data) => data.items.length > 0 && !isInUse(data) && !merge.merged.includes(data))
    return { ...merge, rest, nodeIds, knownIds: all.map(({ id }) => id) }
  }

  /** Asks the node, because its report may be a minute old. */
  async #inspect(service: string, nodeId: NodeId): Promise<NodeRoom & { nodeId: NodeId; sets: OutsideData[] }> {
    const stored = this.#storedPaths(deploymentOf(knownPlan(this.#needs.state, service)))
    const { sets, ...room } = await this.#needs.unusedData.inspectWrittenOn(nodeId, service)
    return { ...room, nodeId, sets: sets.map((set) => outsideDataOf({ ...set, service }, nodeId, stored)) }
  }

  #merge(chosen: OutsideData, others: readonly OutsideData[]): Promise<Merge> {
    return mergeSets(chosen, others, ({ nodeId, service, key }) =>
      this.#needs.unusedData.listWrittenOn(nodeId, { service, key, reader: chosen.nodeId }),
    )
  }

  async #plan(
    found: FoundData,
    mayRefill: boolean,
    into: string | undefined,
  ): Promise<{ steps: PlannedStep[]; next: Deployment; preview: KeepPreview }> {
    const { state, orchestrator } = this.#needs
    const [chosen, ...others] = found.merged as [OutsideData, ...OutsideData[]]
    const data = { ...chosen, items: mergedItems(found.merged) }
    const { service, nodeId, key } = data
    const before = knownPlan(state, service)
    const current = deploymentOf(before)
    const records = state.directories().filter(({ project }) => project === current.project)
    const takenNames = [...records.flatMap(({ volumes }) => Object.keys(volumes)), ...volumeNamesOf(current).keys()]
    if (into !== undefined) requireRefillable(current, into, mayRefill)
    const plan = planKeep(data, { stored: this.#storedPaths(current), takenNames, mayRefill, into })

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
      merge: { nodeIds: found.nodeIds, knownIds: found.knownIds, otherIds: others.map(({ id }) => id) },
      result: resultText(data, plan),
      ...(into !== undefined && { into }),
    }
    const steps: PlannedStep[] = [
      { action: 'stop', title: `Stop ${service}`, service },
      { action: 'keep-data', title: 'Copy the files to volumes', service, ...details, needs: [0] },
    ]
    if (!current.isStopped) steps.push({ action: 'start', title: `Start ${service}`, service, needs: [1] })
    return { steps, next, preview: keepPreview(found, plan, before, this.#needs.reconciler.planNodes()) }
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
    const { state, unusedData, orchestrator } = this.#needs
    const { service, nodeId, key, isUndo = false } = step
    const { id, by } = context.operation()
    const store = async (request: DeployRequest): Promise<void> => {
      await context.until(() => state.plan(service)?.rollout.state !== 'running')
      await context.complete(orchestrator.deploy(request, by, id))
    }

    // In this order, the service never has a volume that lacks its files.
    if (isUndo) await store(step.reversal)
    const { merged, notes } = isUndo ? { merged: [], notes: [] } : await context.complete(this.#mergeStopped(step))
    const others = merged.slice(1)
    const sources = others.length > 0 && { others: others.map((each) => ({ nodeId: each.nodeId, key: each.key })) }
    for (const volume of step.volumes)
      await context.complete(
        unusedData.fillVolumeOn(nodeId, { service, key, operation: id, volume, isUndo, ...sources }),
      )
    if (!isUndo) await store(step.change)

    // An unmarked set only causes a needless warning.
    for (const other of others.filter((each) => fitsVolumes(each, step.volumes)))
      await unusedData.markWrittenOn(other.nodeId, service, other.key).catch(() => {})
    return { state: 'succeeded', notes }
  }

  /**
   * Compares the files again, because the instances kept writing until they stopped. A set that no longer fits stays
   * set aside: failing now would start the service without any of its files.
   */
  async #mergeStopped(step: Step<'keep-data'>): Promise<{ merged: OutsideData[]; notes: string[] }> {
    const { service, nodeId, key, volumes } = step
    const { nodeIds = [nodeId], knownIds = [], otherIds = [] } = step.merge ?? {}
    const notes: string[] = []
    const setsOn = (each: NodeId): Promise<OutsideData[]> =>
      this.#inspect(service, each).then(
        ({ sets }) => sets.filter(({ items }) => items.length > 0),
        (error: unknown) => {
          if (each === nodeId) throw error
          notes.push(`Warning: any files on ${each} are not kept. ${messageOf(error)}. See: p2p data ${service}`)
          return []
        },
      )
    const all = (await Promise.all(nodeIds.map(setsOn))).flat()
    const chosen = all.find(({ id }) => id === `${nodeId}-${key}`)
    if (!chosen) return { merged: [], notes }

    const planned = otherIds.flatMap((id) => all.find((data) => data.id === id) ?? [])
    const late = step.merge ? all.filter(({ id }) => !knownIds.includes(id)) : []
    const { merged, apart } = await this.#merge(chosen, [...planned, ...late])

    const rest = all.filter((data) => !isInUse(data) && !(merged.includes(data) && fitsVolumes(data, volumes)))
    notes.push(...merged.flatMap(({ omissions }) => omissions.map((omission) => `Not kept: ${omission}`)))
    if (merged.length > 1) notes.push(`Merged the files of ${merged.length} instances`)
    notes.push(
      ...leftAsideWarnings(
        rest.filter((data) => data !== chosen),
        apart,
      ).map((text) => `Warning: ${text}`),
    )
    return { merged, notes }
  }

  /** A later deploy must not take a volume that was undone for the service's earlier data. */
  #forgetVolume(service: string, { directory, folder }: VolumeFill): Promise<void> {
    const { state, reconciler } = this.#needs
    return reconciler.inTurn(async () => {
      const mounted = Object.values(state.deployment(service)?.volumes ?? {})
      const record = state.directories().find((each) => each.directory === directory)
      if (!record || mounted.some((volume) => volume.folder === folder)) return

      const others = Object.entries(record.volumes).filter(([, each]) => each !== folder)
      await state.setDirectory({ ...record, volumes: Object.fromEntries(others) })
    })
  }

  async #finish(operation: StoredOperation): Promise<string> {
    await finishRevision(this.#needs, operation)
    const { service, nodeId, key, volumes, result, into } = stepsOf(operation, 'keep-data')[0] as Step<'keep-data'>
    if (operation.state === 'succeeded') return result

    for (const volume of volumes.filter(({ isNew }) => isNew)) await this.#forgetVolume(service, volume)

    const failure = firstFailure(operation.steps) ?? 'The data was not moved'
    const undoFailure = firstFailure(operation.steps.filter(({ isUndo }) => isUndo))
    const outcome = undoFailure ?? `${service} has its previous volumes, and not the files that were set aside`
    const command = `p2p data keep ${service} --from ${nodeId}-${key}`
    return `${failure}. ${outcome}. To try again: ${command}${into === undefined ? '' : ` --into ${into}`}`
  }
}

/** Only an explicit choice replaces the content of a volume. @throws {DeployError} */
function requireRefillable({ service, volumes = {} }: Deployment, volume: string, hasChosen: boolean): void {
  if (!hasChosen) throw keepRefusal(service, `--into needs --from. List the data with: p2p data ${service}`)
  if (!ownValue(volumes, volume))
    throw keepRefusal(service, `it has no volume ${volume}. List that under "volumes", and deploy first`)
}

function undoSteps(operation: StoredOperation): PlannedStep[] {
  const {
    state,
    message: _message,
    needs: _needs,
    ...keepStep
  } = stepsOf(operation, 'keep-data')[0] as Step<'keep-data'>
  const { service } = keepStep

  const steps: PlannedStep[] = []
  if (state !== 'skipped')
    steps.push({ action: 'stop', title: `Stop ${service}`, service }, { ...keepStep, title: 'Put the volumes back' })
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

function fitsVolumes({ items, unlisted }: OutsideData, volumes: readonly VolumeFill[]): boolean {
  const kept = volumes.flatMap(({ paths }) => paths)
  return unlisted === 0 && items.every(({ path }) => kept.some((place) => isCoveredBy(path, place)))
}
