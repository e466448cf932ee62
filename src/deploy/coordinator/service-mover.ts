import { formatBytes } from '../../base/binary/bytes.ts'
import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { MoveRequest } from '../contract/deployment.ts'
import { type DataSize, notEnoughSpace } from '../../data/index.ts'
import { cancelMove, type ServicePlan } from '../plan/index.ts'
import { beginGroupMove, directoriesIn, type GroupMove, groupPlans } from '../plan/move-group.ts'
import { usesDataOn } from '../plan/move.ts'
import { withStrayOn } from '../plan/stray-instances.ts'
import { type DirectoryRecord, recordWithout } from '../plan/volume-directories.ts'
import type { DesiredState } from './desired-state.ts'
import { homeWarnings } from './home-warnings.ts'
import type { Reconciler } from './reconciler.ts'
import { type AgentCallNeeds, callAgent } from './call-agent.ts'

/** Timeout for a node to measure the size of a service's data. */
const MEASURE_MS_MAX = 60_000

export interface ServiceMoverNeeds extends AgentCallNeeds {
  log: Logger
  state: DesiredState
  reconciler: Reconciler
}

/** The node whose data directory a service is to use, and the one to leave if it is on several. */
interface Place {
  to: NodeId
  from?: NodeId | undefined
}

/** Moves services to other nodes, with their data. */
export class ServiceMover {
  readonly #needs: ServiceMoverNeeds

  constructor(needs: ServiceMoverNeeds) {
    this.#needs = needs
  }

  /**
   * Moves a service and the rest of its group.
   * @returns warnings about the other services, and about data that the target already holds
   * @throws the same errors as `Orchestrator.move`
   */
  async move(plan: ServicePlan, request: MoveRequest, by: string): Promise<string[]> {
    const { to, from: requested, withoutData = false } = request
    const { clock, log, state } = this.#needs
    const { service } = plan
    if (plan.move?.state === 'copying' && plan.move.from === to) {
      // The next pass cancels the move of the other members.
      await this.#change(service, (current) =>
        current.move?.state === 'copying' ? cancelMove(current, current.move, `Cancelled by ${by}`) : current,
      )
      log.info('Move cancelled', { service, to, by })
      return []
    }
    if (plan.bucketLayout && withoutData) {
      await this.place(service, { to })
      log.warning('A bucket starts without its copies', { service, to, by })
      return this.#startsWithData(service, to)
    }
    const group = groupPlans(service, state.plans()) ?? [plan]
    const isLostOnTarget = group.some(({ data }) => data?.some(({ nodeId, isLost }) => nodeId === to && isLost))
    const from = requested ?? (isLostOnTarget ? to : onlyPlace(plan, group))
    if (from === to && !isLostOnTarget && usesDataOn(plan, to)) throw refusalError(service, `it already runs on ${to}`)
    const route = { service, from, to }
    const members = this.#plansAfterMove(route, withoutData ? undefined : { id: '', sizeOf: () => 0 })
    const directories = [...new Set(members.flatMap(directoriesIn))]
    const { sizes, warnings } = withoutData
      ? { sizes: undefined, warnings: directories.flatMap((directory) => this.#startsWithData(directory, to)) }
      : await this.#compare(plan, directories, from, request)
    const wallMs = clock.wallMs()
    await this.#change(service, (current) => {
      const lastIds = (groupPlans(service, state.plans()) ?? [current]).map(({ lastMove }) => Number(lastMove?.id ?? 0))
      const id = String(Math.max(wallMs, ...lastIds.map((last) => last + 1)))
      // Another command may have run while the data was being measured.
      return this.#plansAfterMove(route, sizes && { id, sizeOf: (directory) => sizes.get(directory) ?? 0 })
    })
    const sizeBytes = sizes?.values().reduce((sum, size) => sum + size, 0)
    log.info('Move started', { service, from, to, by, ...(sizeBytes !== undefined && { sizeBytes }) })
    warnings.push(
      ...homeWarnings(
        this.#needs.reconciler.reports(),
        members.map((member) => member.service),
      ),
    )
    const others = members.map((member) => member.service).filter((name) => name !== service)
    const together = `Also moving ${others.join(', ')}: services that share a volume or a network run on one node`
    return others.length > 0 ? [together, ...warnings] : warnings
  }

  /** Checks the moves of several groups, each as if those before it had begun. Changes nothing. */
  async check(leaders: readonly ServicePlan[], request: MoveRequest): Promise<void> {
    let plans = this.#needs.state.plans()
    for (const plan of leaders) {
      const from = request.from ?? onlyPlace(plan, groupPlans(plan.service, plans) ?? [plan])
      const data = request.withoutData ? undefined : { id: '', sizeOf: () => 0 }
      const members = this.#plansAfterMove({ service: plan.service, from, to: request.to }, data, plans)
      if (data) await this.#compare(plan, [...new Set(members.flatMap(directoriesIn))], from, request)
      plans = plans.map((each) => members.find(({ service }) => service === each.service) ?? each)
    }
  }

  /** @throws {DeployError} P2P_DEPLOY_REFUSED */
  #plansAfterMove(
    route: Pick<GroupMove, 'service' | 'from' | 'to'>,
    data?: GroupMove['data'],
    plans = this.#needs.state.plans(),
  ): ServicePlan[] {
    if (data) this.#requireData(route)
    const begun = beginGroupMove({ ...route, plans, nodes: this.#needs.reconciler.planNodes(), data })
    if ('refusal' in begun) throw refusalError(route.service, begun.refusal)
    return begun
  }

  /** The planner would refuse too, but could only suggest starting without the data. */
  #requireData({ service, from }: Pick<GroupMove, 'service' | 'from'>): void {
    const { state, reconciler } = this.#needs
    const hasOtherData = state.plan(service)?.data?.some(({ nodeId }) => nodeId !== from)
    const remedy = hasOtherData ? undefined : reconciler.advice.remedy(service)
    if (remedy !== undefined) throw refusalError(service, `its data on ${from} is unavailable. To fix that, ${remedy}`)
  }

  /** @throws {DeployError} whatever {@link place} would */
  checkPlace(directory: string, route: Place): void {
    this.#placed(this.#userOf(directory, route.to), route)
  }

  /** Makes the services of a data directory, which must be held, use the one on a node. The data on the node that they leave stays there. */
  place(directory: string, route: Place): Promise<void> {
    // A new leader may repeat this.
    return this.#change(this.#userOf(directory, route.to).service, (plan) =>
      usesDataOn(plan, route.to) && plan.data && !plan.bucketLayout ? plan : this.#placed(plan, route),
    )
  }

  /** Records that a node could not be told to stop a service. */
  noteStray(service: string, nodeId: NodeId): Promise<void> {
    return this.#change(service, (plan) => (plan.job ? plan : withStrayOn(plan, nodeId, this.#needs.clock.wallMs())))
  }

  #userOf(directory: string, nodeId: NodeId): ServicePlan {
    const { state } = this.#needs
    const user = state.plan(directory) ?? state.plans().find((plan) => directoriesIn(plan).includes(directory))
    if (user) return user
    const message = `Service ${directory} is not deployed. Deploy it on the node that holds the unused data first: p2p deploy FOLDER --label node=${nodeId}`
    throw new DeployError('P2P_DEPLOY_UNKNOWN_SERVICE', message, { service: directory })
  }

  /** The other copies of a bucket would bring its previous objects back, so it continues with one. */
  #withOneCopy(plan: ServicePlan, to: NodeId): ServicePlan {
    if (!plan.bucketLayout) return plan
    const kept = usesDataOn(plan, to) ? to : plan.bucketLayout.kept
    return this.#needs.reconciler.replication.withSingleCopy?.(plan, kept) ?? plan
  }

  #placed(current: ServicePlan, { to, from: requested }: Place): ServicePlan[] {
    const plan = this.#withOneCopy(current, to)
    const { service } = plan
    if (usesDataOn(plan, to)) {
      if (requested === undefined) return [plan]
      throw refusalError(service, `it is already on ${to}, which holds the unused data. Omit --from`)
    }
    const plans = this.#needs.state.plans().map((each) => (each.service === service ? plan : each))
    const group = groupPlans(service, plans) ?? [plan]
    const places = group.flatMap(({ data = [], nodes }) => [...data, ...nodes])
    // A stopped service without data is on no node.
    if (places.length === 0 && !plan.job) return [{ ...plan, data: [{ nodeId: to, instances: 1 }] }]
    const from = requested ?? onlyPlace(plan, group)
    const instances = [...(plan.data ?? []), ...plan.nodes].find(({ nodeId }) => nodeId === from)?.instances ?? 1
    return (from === to ? [plan] : this.#plansAfterMove({ service, from, to }, undefined, plans)).map((moved) => {
      const elsewhere = moved.data?.filter(({ nodeId }) => nodeId !== to) ?? []
      return moved.service === service ? { ...moved, data: [...elsewhere, { nodeId: to, instances }] } : moved
    })
  }

  /** Forgets the volumes of a data directory that no service uses, once it has been deleted. The next deploy may then choose any node. */
  async forgetDeleted(directory: string, nodeId: NodeId): Promise<void> {
    const { state, reconciler } = this.#needs
    const recorded = (): DirectoryRecord | undefined =>
      state.directories().find((record) => record.directory === directory && recordWithout(record, nodeId) !== record)
    const isUnused = (): boolean =>
      (recorded() !== undefined || state.dataLeftOn(directory).includes(nodeId)) &&
      !state.plans().some((plan) => directoriesIn(plan).includes(directory))
    if (!isUnused() || (await this.#measure(directory, nodeId)).hasData) return
    await reconciler.inTurn(async () => {
      if (!isUnused()) return
      const record = recorded()
      const rest = record && recordWithout(record, nodeId)
      if (rest) await state.setDirectory(rest)
      else if (record) await state.forgetDirectory(directory)
      await state.forgetDataLeft(directory, nodeId)
    })
  }

  /** Clears the record that a stray instance left data on a node. From then on, only the node's own reports count. */
  async forgetStrayData(service: string, nodeId: NodeId): Promise<void> {
    if (!this.#needs.state.plan(service)?.strays?.some((stray) => stray.nodeId === nodeId && stray.hasData)) return
    await this.#change(service, (plan) => ({
      ...plan,
      strays: (plan.strays ?? []).map((stray) => (stray.nodeId === nodeId ? { ...stray, hasData: undefined } : stray)),
    }))
  }

  /** Pins a stopped service to a node after a `p2p exec` command has created the service's first data there. */
  async noteData(service: string, nodeId: NodeId): Promise<void> {
    const isUnplaced = (plan: ServicePlan | undefined): boolean =>
      plan !== undefined && !plan.job && !plan.data && plan.nodes.length === 0
    if (!isUnplaced(this.#needs.state.plan(service)) || (await this.#measure(service, nodeId)).sizeBytes === 0) return
    await this.#change(service, (plan) => (isUnplaced(plan) ? { ...plan, data: [{ nodeId, instances: 1 }] } : plan))
  }

  /**
   * Compares the data with what the target holds. A database that started empty is not empty for long, so any smaller data needs confirmation.
   * @throws {DeployError} P2P_ARTIFACT_NO_ROOM with the required and available sizes; P2P_DEPLOY_REFUSED if a node does not support moves, or
   * confirmation is missing
   */
  async #compare(
    plan: ServicePlan,
    directories: readonly string[],
    from: NodeId,
    request: MoveRequest,
  ): Promise<{ sizes: Map<string, number>; warnings: string[] }> {
    const sizes = new Map<string, number>()
    const warnings: string[] = []
    let totalBytes = 0
    for (const name of directories) {
      const [{ sizeBytes }, target] = await Promise.all([this.#measure(name, from), this.#measure(name, request.to)])
      totalBytes += sizeBytes
      if (totalBytes > target.freeBytes) throw notEnoughSpace(plan.service, totalBytes, target.freeBytes, request.to)
      sizes.set(name, sizeBytes)
      if (target.hasData)
        warnings.push(this.#replaced({ ...plan, service: name }, { from, sizeBytes, target }, request))
    }
    return { sizes, warnings }
  }

  /** Describes what happens to the data that the target holds. @throws {DeployError} P2P_DEPLOY_REFUSED */
  #replaced(
    { service, lastMove }: Pick<ServicePlan, 'service' | 'lastMove'>,
    { from, sizeBytes, target }: { from: NodeId; sizeBytes: number; target: DataSize },
    { to, replaceData = false }: MoveRequest,
  ): string {
    const held = `${to} already has ${formatBytes(target.sizeBytes)} of data of ${service}`
    const incoming = `${formatBytes(sizeBytes)} from ${from}`
    // After a rolled-back move, the target holds what that move copied.
    const isRetry = lastMove?.to === to && lastMove.failure !== undefined
    if (sizeBytes < target.sizeBytes && !isRetry && !replaceData) {
      const message = `${held}, and the move would replace it with only ${incoming}. To use the data on ${to} instead, find its ID with "p2p data ${service}" and run "p2p data restore ${service} ID"`
      throw new DeployError('P2P_DEPLOY_REFUSED', message, { service, reason: 'target-has-more-data' })
    }
    return `${held}. It is set aside and replaced with ${incoming}. To restore or delete it, see: p2p data ${service}`
  }

  #startsWithData(service: string, nodeId: NodeId): string[] {
    const { unusedData = [] } = this.#needs.reconciler.reports().get(nodeId) ?? {}
    const hasData = unusedData.some((data) => data.service === service && data.kind === 'left-behind')
    return hasData ? [`${nodeId} already has data of ${service}, so the service starts with that data`] : []
  }

  async #measure(service: string, nodeId: NodeId): Promise<DataSize> {
    const response = await callAgent(this.#needs, nodeId, 'measure_data', { service_name: service }, MEASURE_MS_MAX)
    const sizes = response as { size_bytes: number; free_bytes: number; has_data: boolean }
    return { sizeBytes: sizes.size_bytes, freeBytes: sizes.free_bytes, hasData: sizes.has_data }
  }

  #change(service: string, change: (plan: ServicePlan) => ServicePlan | ServicePlan[]): Promise<void> {
    const { state, reconciler } = this.#needs
    return reconciler.inTurn(async () => {
      const plan = state.plan(service)
      if (!plan) throw refusalError(service, 'it has been removed')
      await state.setPlans([change(plan)].flat())
      await reconciler.passOrRetry()
    })
  }
}

/** Returns the source node to use when the request does not specify one. */
function onlyPlace(plan: ServicePlan, group: readonly ServicePlan[]): NodeId {
  const { service } = plan
  const placesOf = ({ nodes, data = [] }: ServicePlan) => (data.length > 0 ? data : nodes).map(({ nodeId }) => nodeId)
  const places = placesOf(plan).length > 0 ? placesOf(plan) : [...new Set(group.flatMap(placesOf))]
  const [place] = places
  if (place !== undefined && places.length === 1) return place
  throw refusalError(
    service,
    place === undefined
      ? 'it is not running on any node and has no data'
      : `it runs on ${places.join(', ')}. Choose the source node with --from`,
  )
}

function refusalError(service: string, reason: string): DeployError {
  return new DeployError('P2P_DEPLOY_REFUSED', `Cannot move service ${service}: ${reason}`, { service })
}
