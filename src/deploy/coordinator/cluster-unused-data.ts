import { z } from 'zod'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { UNUSED_DIRECTORY, type UnusedDataAdmin, type UnusedDirectory } from '../../data/contract/unused-data.ts'
import { DATA_CHANGE_MS_MAX, DATA_LIST_MS_MAX } from '../../data/contract/time-limits.ts'
import { deploymentOf, isContainer, type ServicePlan } from '../plan/index.ts'
import { directoriesIn } from '../plan/move-group.ts'
import { usesDataOn } from '../plan/move.ts'
import { isBuiltProgram } from './folder-settings.ts'
import { listVolumes, type VolumeListNeeds } from './list-volumes.ts'
import type { OperationStatus } from '../contract/operation.ts'
import type { ServiceMover, ServiceMoverNeeds } from './service-mover.ts'
import { standbyOn } from '../../databases/contract/replication.ts'
import type { ListedFile } from '../../runtime/contract/listed-files.ts'
import { INSPECTED_DATA, WRITTEN_DATA, WRITTEN_DATA_CALL_MS_MAX } from '../../runtime/contract/written-data.ts'
import type { FillRequest } from '../../runtime/index.ts'
import { notDataDirectory } from '../contract/outside-data.ts'
import { reportedOutsideData } from './written/reported-data.ts'
import { callAgent } from './call-agent.ts'

const LISTED = z.object({ copies: z.array(UNUSED_DIRECTORY) })
const LISTED_FILES = z.array(z.tuple([z.string(), z.string()]))
const MEASURED = z.object({ size_bytes: z.number(), has_data: z.boolean().optional() })
/** Data in use that is not measured within this time is listed without a size. */
const MEASURE_MS_MAX = 20_000
/** How long a plan waits for a node to look for data outside volumes. */
const SCAN_MS_MAX = 5_000

export interface ClusterUnusedDataNeeds extends ServiceMoverNeeds, Pick<VolumeListNeeds, 'lastBackupOf'> {
  mover: ServiceMover
  /** Runs the operation that replaces a directory's data to its end. */
  replace(
    replacement: { directory: string; nodeId: NodeId; from: NodeId | undefined; copy: string | undefined },
    by: string,
  ): Promise<OperationStatus>
  /** @throws {DeployError} P2P_DEPLOY_BUSY while an operation is replacing a service's data */
  requireStableData(service: string): void
}

/** Manages the unused data of services on all nodes. Only the coordinator knows where a stopped service has its data. */
export class ClusterUnusedData implements UnusedDataAdmin {
  readonly #needs: ClusterUnusedDataNeeds

  constructor(needs: ClusterUnusedDataNeeds) {
    this.#needs = needs
  }

  async list(directory?: string): ReturnType<UnusedDataAdmin['list']> {
    const { reconciler } = this.#needs
    const directories: UnusedDirectory[] = []
    const silent: { node_id: NodeId; reason: string }[] = []
    await Promise.all(
      reconciler.planNodes().map(({ nodeId }) =>
        this.#listOn(nodeId, directory).then(
          (found) => directories.push(...found),
          (error: unknown) => silent.push({ node_id: nodeId, reason: messageOf(error) + this.#lastKnown(nodeId) }),
        ),
      ),
    )
    return {
      copies: directories.sort((a, b) => a.service.localeCompare(b.service) || b.modified_ms - a.modified_ms),
      silent_nodes: silent.sort((a, b) => a.node_id.localeCompare(b.node_id)),
    }
  }

  /** Names the recognised data that a node had set aside when it last reported, as a further sentence. */
  #lastKnown(nodeId: NodeId): string {
    const sole = this.#needs.reconciler.writtenOn(nodeId).filter(({ items, isCopied }) => items.length > 0 && !isCopied)
    const names = [...new Set(sole.map(({ service }) => service))]
    return names.length > 0 ? `. It last had the only copy of files that ${names.join(', ')} wrote outside volumes` : ''
  }

  async listFor(name: string): ReturnType<UnusedDataAdmin['listFor']> {
    const { state } = this.#needs
    const users = state.plans().filter((plan) => plan.service === name || deploymentOf(plan).project === name)
    const recorded = state.directories().flatMap(({ directory, project }) => (project === name ? directory : []))
    const services = [...users.map(({ service }) => service), ...state.formerServicesOf(name)]
    const directories = new Set([name, ...services, ...users.flatMap(directoriesIn), ...recorded])

    const lists = await Promise.all([...directories].sort().map((directory) => this.list(directory)))
    const silent = new Map(lists.flatMap((each) => each.silent_nodes).map((node) => [node.node_id, node]))
    return { copies: lists.flatMap((each) => each.copies), silent_nodes: [...silent.values()] }
  }

  /**
   * Asks the nodes of some services what those have written outside their volumes, because a report may be a minute old.
   * Never rejects: if a node does not answer, its last report stands.
   * @returns whether any node was asked
   */
  async refreshWritten(services: readonly string[]): Promise<boolean> {
    const { state, reconciler } = this.#needs
    const watched = services.flatMap((service) => state.plan(service) ?? []).filter(mayWriteOutsideVolumes)
    const nodeIds = new Set(watched.flatMap(({ nodes }) => nodes.map(({ nodeId }) => nodeId)))
    const refresh = async (nodeId: NodeId): Promise<void> => {
      const answer = await this.#call(nodeId, 'scan_written', { services }, SCAN_MS_MAX)
      reconciler.setWritten(nodeId, z.array(WRITTEN_DATA).parse(answer))
    }
    await Promise.allSettled([...nodeIds].map(refresh))
    return nodeIds.size > 0
  }

  /** @param isMeasured chooses the directories in use whose size is needed */
  listAll(isMeasured?: VolumeListNeeds['isMeasured']): ReturnType<UnusedDataAdmin['listAll']> {
    const { clock } = this.#needs
    const untilMs = clock.nowMs() + MEASURE_MS_MAX
    const measure: VolumeListNeeds['measure'] = async (directory, nodeId) => {
      const leftMs = untilMs - clock.nowMs()
      if (leftMs <= 0) return undefined
      const response = await this.#call(nodeId, 'measure_data', { service_name: directory }, leftMs).catch(() => {})
      const { data } = MEASURED.safeParse(response)
      return data && { sizeBytes: data.size_bytes, hasData: data.has_data ?? data.size_bytes > 0 }
    }
    return listVolumes({ ...this.#needs, unusedData: this, measure, isMeasured })
  }

  async restore(directory: string, id: string, by: string, from?: NodeId): Promise<void> {
    const { mover, reconciler, log } = this.#needs
    const nodeId = nodeOf(id)
    mover.checkPlace(directory, { to: nodeId, from })
    const unused = (await this.#listOn(nodeId, directory)).find((each) => each.id === id)
    if (!unused) {
      const message = `${nodeId} has no unused data ${id} of ${directory}. List the unused data with: p2p data ${directory}`
      throw new DeployError('P2P_DEPLOY_REFUSED', message, { service: directory })
    }
    if (unused.written) {
      const reported = reportedOutsideData(reconciler.reports(), directory).find((each) => each.id === id)
      throw notDataDirectory(directory, id, reported?.items)
    }
    const replacement = { directory, nodeId, from, copy: unused.kind === 'left-behind' ? undefined : id }
    const { state: outcome, message = '' } = await this.#needs.replace(replacement, by)
    if (outcome === 'failed') throw new DeployError('P2P_DEPLOY_REFUSED', message, { service: directory })
    log.info('Unused data restored', { service: directory, copy: id, by })
  }

  /** Lists a directory's unused data on a node, apart from the directory itself. */
  async setAsideOn(nodeId: NodeId, directory: string): Promise<UnusedDirectory[]> {
    return (await this.#listOn(nodeId, directory)).filter(({ kind, written }) => kind !== 'left-behind' && !written)
  }

  /** Swaps an unused directory in, for an operation that holds the directory's services. */
  async swapOn(nodeId: NodeId, directory: string, id: string): Promise<void> {
    await this.#preventFailover(directory)
    await this.#call(nodeId, 'restore_copy', { service_name: directory, id, is_pinned: true }, DATA_CHANGE_MS_MAX)
  }

  /** This is stored first, because the node may die before it can report the swap. */
  #preventFailover(directory: string): Promise<void> {
    const { clock, state, reconciler } = this.#needs
    return reconciler.inTurn(async () => {
      const plan = state.plans().find((each) => each.replication && directoriesIn(each).includes(directory))
      if (!plan?.replication) return
      await state.setPlan({ ...plan, replication: reconciler.replication.beforeSwap(plan.replication, clock.wallMs()) })
    })
  }

  async deleteOn(nodeId: NodeId, directory: string, id: string): Promise<void> {
    await this.#call(nodeId, 'delete_copy', { service_name: directory, id, is_pinned: true }, DATA_CHANGE_MS_MAX)
  }

  async inspectWrittenOn(nodeId: NodeId, service: string): Promise<z.infer<typeof INSPECTED_DATA>> {
    return INSPECTED_DATA.parse(await this.#call(nodeId, 'inspect_written', { service }, WRITTEN_DATA_CALL_MS_MAX))
  }

  /** Lists the files of an instance or a set, page by page, and lets `reader` fetch them. */
  async *listWrittenOn(
    nodeId: NodeId,
    request: { service: string; key: string; reader: NodeId },
  ): AsyncGenerator<ListedFile[]> {
    const pages = (await this.#call(nodeId, 'list_written', request, WRITTEN_DATA_CALL_MS_MAX)) as AsyncIterable<string>
    for await (const page of pages) yield LISTED_FILES.parse(JSON.parse(page))
  }

  async markWrittenOn(nodeId: NodeId, service: string, key: string): Promise<void> {
    await this.#call(nodeId, 'mark_written', { service, key }, DATA_LIST_MS_MAX)
  }

  async fillVolumeOn(nodeId: NodeId, request: FillRequest & { isUndo: boolean }): Promise<void> {
    await this.#call(nodeId, 'fill_volume', request, WRITTEN_DATA_CALL_MS_MAX)
  }

  async #listOn(nodeId: NodeId, directory: string | undefined): Promise<UnusedDirectory[]> {
    const pinned = this.#needs.state
      .plans()
      .flatMap((plan) => (usesDataOn(plan, nodeId) || standbyOn(plan.replication, nodeId) ? directoriesIn(plan) : []))
    const params = { ...(directory !== undefined && { service_name: directory }), pinned }
    const listed = LISTED.parse(await this.#call(nodeId, 'list_copies', params, DATA_LIST_MS_MAX))
    return listed.copies.filter(({ id, node_id: named }) => named === nodeId && nodeOf(id) === nodeId)
  }

  async delete(directory: string, id: string, by: string): Promise<void> {
    const { state, reconciler, mover, log } = this.#needs
    const nodeId = nodeOf(id)
    // Taking a turn also refuses the change while a restored state, which may be wrong about the data in use, is unconfirmed.
    const isPinned = await reconciler.inTurn(async () => {
      const users = state.plans().filter((plan) => directoriesIn(plan).includes(directory))
      const moving = users.find(({ move }) => move && (move.state === 'copying' || move.from === nodeId))
      for (const { service } of users) this.#needs.requireStableData(service)
      if (moving) {
        const message = `${directory} is being moved. Try again when p2p services ${moving.service} shows no move`
        throw new DeployError('P2P_DEPLOY_BUSY', message, { service: directory })
      }
      return users.some((plan) => usesDataOn(plan, nodeId) || standbyOn(plan.replication, nodeId))
    })
    await this.#call(nodeId, 'delete_copy', { service_name: directory, id, is_pinned: isPinned }, DATA_CHANGE_MS_MAX)
    log.info('Unused data deleted', { service: directory, copy: id, by })
    await mover.forgetStrayData(directory, nodeId)
    await mover.forgetDeleted(directory, nodeId)
  }

  async #call(nodeId: NodeId, method: string, params: object, timeoutMs: number): Promise<unknown> {
    const { reconciler } = this.#needs
    const refusalError = (why: string): DeployError =>
      new DeployError('P2P_DEPLOY_REFUSED', `Node ${nodeId} ${why}`, { node: nodeId })
    const status = reconciler.planNodes().find((node) => node.nodeId === nodeId)?.status
    if (status === undefined) throw refusalError('is unknown. List the unused data with: p2p data')
    if (!isOnline({ status })) throw refusalError('is offline')
    return callAgent(this.#needs, nodeId, method, params, timeoutMs)
  }
}

function nodeOf(id: string): NodeId {
  return id.slice(0, id.lastIndexOf('-'))
}

function mayWriteOutsideVolumes(plan: ServicePlan): boolean {
  const deployment = deploymentOf(plan)
  return (isContainer(deployment) || isBuiltProgram(deployment)) && !deployment.database && !deployment.bucket
}
