import { formatBytes } from '../../base/binary/bytes.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import { DeployError } from '../../base/errors.ts'
import { ownValue } from '../../base/json/own-value.ts'
import type { Random } from '../../base/random.ts'
import { plural } from '../../base/text/plural.ts'
import type { Clock } from '../../base/time.ts'
import { type OperationStatus, targetOf } from '../../deploy/contract/operation.ts'
import { dataDirectories } from '../../deploy/coordinator/data-directories.ts'
import { knownPlan } from '../../deploy/coordinator/deployed-services.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { OperationRunner } from '../../deploy/coordinator/operations/operation-runner.ts'
import type {
  OperationHandlers,
  Step,
  StepContext,
  StepResult,
  StoredOperation,
} from '../../deploy/coordinator/operations/operation.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { type Caller, contextOfNode } from '../../service/index.ts'
import {
  IMPORT_IDLE_MS_MAX,
  IMPORT_PROGRESS,
  IMPORT_TASK,
  type ImportProgress,
  type ImportVolume,
  type VolumeImporting,
} from '../contract/volume-import.ts'
import { untilServing } from './serving-nodes.ts'

declare module '../../deploy/coordinator/operations/operation.ts' {
  interface FeatureActions {
    /** `result` is the operation's message if it succeeds. */
    'import-volume': { bucket: string; request: ImportVolume; result?: string }
  }
}

const REPORT_MS = 5_000

export interface VolumeImportsNeeds {
  clock: Clock
  random: Random
  calls: Caller
  identity: NodeIdentity
  state: DesiredState
  reconciler: Reconciler
  runner: OperationRunner
}

/** `p2p bucket import`. Repeating an import is harmless, so a new leader simply begins it again. */
export class VolumeImports implements VolumeImporting {
  readonly #needs: VolumeImportsNeeds
  readonly handlers: OperationHandlers = {
    steps: { 'import-volume': { run: (step, context) => this.#run(step, context) } },
    rules: { import: { finish: resultOf } },
  }

  constructor(needs: VolumeImportsNeeds) {
    this.#needs = needs
  }

  async importVolume(bucket: string, request: ImportVolume, by: string): Promise<OperationStatus> {
    const { state, runner } = this.#needs
    this.#findVolume(bucket, request)

    const target = targetOf(deploymentOf(knownPlan(state, bucket)))
    const title = `Copy the files of ${request.volume} into ${bucket}`
    const steps = [{ action: 'import-volume', title, bucket, request }] as const
    return runner.enter(target, () => runner.begin({ ...target, kind: 'import', by, steps }))
  }

  /** Only the bucket's own project is searched, which is what keeps members from reading the volumes of others. */
  #findVolume(bucket: string, { volume, folder }: ImportVolume): { nodeId: NodeId; directory: string; folder: string } {
    const { state } = this.#needs
    const deployment = deploymentOf(knownPlan(state, bucket))
    if (!deployment.bucket) throw refusal(bucket, 'it is not a bucket. Name a service with the key "bucket"')

    const records = state.directories().filter(({ project }) => project === deployment.project)
    const record = records.find(({ volumes }) => ownValue(volumes, volume) !== undefined)
    if (!record) {
      const names = records.flatMap(({ volumes }) => Object.keys(volumes))
      const fix = names.length > 0 ? `Choose from: ${names.join(', ')}` : 'List the volumes with: p2p volumes'
      throw refusal(bucket, `its project has no volume ${JSON.stringify(volume)}. ${fix}`)
    }

    const { directory, volumes, place } = record
    const nodeId = dataDirectories(state.plans()).get(directory)?.writer ?? place?.nodeId
    if (nodeId === undefined) throw refusal(bucket, `the volume ${volume} is on no node yet, so it has no files`)
    return { nodeId, directory, folder: [volumes[volume], folder ?? []].flat().join('/') }
  }

  async #run(step: Step<'import-volume'>, context: StepContext<'import-volume'>): Promise<StepResult> {
    await context.until(() => this.#needs.reconciler.hasHeardFromNodes())
    const progress = await context.waitFor(this.#transfer(step, context))

    const { notes, skipped, failure } = progress
    if (skipped > notes.length) notes.push(`Skipped ${skipped - notes.length} more`)
    if (failure !== undefined) return { state: 'failed', message: failure, notes }

    await context.save({ result: `${progressText(progress)}. The volume is unchanged` })
    return { state: 'succeeded', notes }
  }

  async #transfer(
    { bucket, request }: Step<'import-volume'>,
    context: StepContext<'import-volume'>,
  ): Promise<ImportProgress> {
    const { clock, reconciler } = this.#needs
    const { signal } = context
    const { nodeId: source, ...files } = this.#findVolume(bucket, request)
    if (!reconciler.reports().has(source))
      throw refusal(bucket, `${source}, which has the volume, is offline. Start it`)

    const reader = await untilServing(this.#needs, bucket, [source], signal)
    const offer = await this.#call(source, 'offer_volume', { ...files, reader }, signal)
    const { ticket } = IMPORT_TASK.pick({ ticket: true }).parse(offer)

    const prefix = request.prefix ? request.prefix.replace(/\/?$/, '/') : ''
    const reports = await this.#call(reader, 'import_volume', { bucket, source, ticket, prefix }, signal)
    let reportedMs = clock.nowMs()
    for await (const item of reports as AsyncIterable<unknown>) {
      const progress = IMPORT_PROGRESS.parse(item)
      if (progress.is_done || progress.failure !== undefined) return progress
      if (clock.nowMs() - reportedMs < REPORT_MS) continue

      reportedMs = clock.nowMs()
      context.report(progressText(progress))
    }
    throw new Error(`${reader} ended the import without a result`)
  }

  #call(nodeId: NodeId, method: string, params: object, signal: AbortSignal): Promise<unknown> {
    const { calls, identity } = this.#needs
    const context = contextOfNode(this.#needs, identity, 'orchestrator', IMPORT_IDLE_MS_MAX, signal)
    return calls.call(`deploy_agent/${method}`, params, context, nodeId)
  }
}

function resultOf({ steps }: StoredOperation): string {
  const { result, message = 'The import was interrupted' } = steps[0] as Step<'import-volume'>
  return result ?? `${message}. Any files that were imported stay in the bucket, so you can repeat the command`
}

function progressText({ imported, bytes, unchanged, skipped }: ImportProgress): string {
  return `Imported ${plural(imported, 'file')} (${formatBytes(bytes)}); ${unchanged} imported earlier, ${skipped} skipped`
}

function refusal(service: string, reason: string): DeployError {
  return new DeployError('P2P_DEPLOY_REFUSED', `Cannot import into ${service}: ${reason}`, { service })
}
