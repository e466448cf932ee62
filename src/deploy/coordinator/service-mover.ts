import { formatBytes } from '../../base/bytes.ts'
import { codeOf, DeployError } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { Caller } from '../../service/index.ts'
import type { MoveRequest } from '../contract/deployment.ts'
import { type DataSize, notEnoughSpace } from '../data/service-data.ts'
import { contextOfNode } from '../node-call.ts'
import { beginMove, cancelMove, moveRefusal, type ServicePlan } from '../plan/index.ts'
import { usesDataOn } from '../plan/move.ts'
import type { DesiredState } from './desired-state.ts'
import type { Reconciler } from './reconciler.ts'

/** Timeout for a node to measure the size of a service's data. */
const MEASURE_MS_MAX = 60_000

export interface ServiceMoverNeeds {
  clock: Clock
  random: Random
  log: Logger
  calls: Caller
  state: DesiredState
  reconciler: Reconciler
}

/** Moves services to other nodes, with their data. */
export class ServiceMover {
  readonly #needs: ServiceMoverNeeds
  readonly #identity: NodeIdentity

  constructor(needs: ServiceMoverNeeds, identity: NodeIdentity) {
    this.#needs = needs
    this.#identity = identity
  }

  /**
   * @returns warnings about data that the target already holds
   * @throws the same errors as `Orchestrator.move`
   */
  async move(plan: ServicePlan, request: MoveRequest, by: string): Promise<string[]> {
    const { to, from: requested, withoutData = false } = request
    const { clock, log, state, reconciler } = this.#needs
    const { service } = plan
    if (plan.move?.state === 'copying' && plan.move.from === to) {
      await this.#change(service, (current) =>
        current.move?.state === 'copying' ? cancelMove(current, current.move, `Cancelled by ${by}`) : current,
      )
      log.info('Move cancelled', { service, to, by })
      return []
    }
    const isLostOnTarget = plan.data?.some(({ nodeId, isLost }) => nodeId === to && isLost)
    const from = requested ?? (isLostOnTarget ? to : onlyPlace(plan))
    const check = (current: ServicePlan): void => {
      const [plans, nodes] = [state.plans(), reconciler.planNodes()]
      const refusal = moveRefusal({ plan: current, from, to, plans, nodes, withoutData })
      if (refusal !== undefined) throw refusalError(service, refusal)
    }
    check(plan)
    const { sizeBytes, warnings } = withoutData
      ? { sizeBytes: undefined, warnings: this.#startsWithData(service, to) }
      : await this.#compare(plan, from, request)
    const wallMs = clock.wallMs()
    await this.#change(service, (current) => {
      // Another command may have run while the data was being measured.
      check(current)
      if (sizeBytes === undefined) return beginMove(current, { from, to })
      const id = String(Math.max(wallMs, Number(current.lastMove?.id ?? 0) + 1))
      return beginMove(current, { from, to }, { id, from, to, state: 'copying', sizeBytes })
    })
    log.info('Move started', {
      service,
      from,
      to,
      by,
      ...(sizeBytes !== undefined && { sizeBytes }),
    })
    return warnings
  }

  /**
   * Makes a service use the data directory on a node. The data on the node that it leaves stays there.
   * @param prepare fills that directory; not called if the service cannot run there
   */
  async useDataOn(
    service: string,
    { to, from: requested }: { to: NodeId; from: NodeId | undefined },
    prepare: () => Promise<void>,
  ): Promise<void> {
    const { state, reconciler } = this.#needs
    const pinToNode = (plan: ServicePlan): ServicePlan => {
      if (usesDataOn(plan, to)) {
        if (requested === undefined) return plan
        throw refusalError(service, `it is already on ${to}, which holds the copy. Omit --from`)
      }
      const places = [...(plan.data ?? []), ...plan.nodes]
      // A stopped service without data is on no node.
      if (places.length === 0 && !plan.job) return { ...plan, data: [{ nodeId: to, instances: 1 }] }
      const from = requested ?? onlyPlace(plan)
      const refusal = moveRefusal({
        plan,
        from,
        to,
        plans: state.plans(),
        nodes: reconciler.planNodes(),
        withoutData: true,
      })
      if (refusal !== undefined) throw refusalError(service, refusal)
      const moved = beginMove(plan, { from, to })
      const instances = places.find(({ nodeId }) => nodeId === from)?.instances ?? 1
      return { ...moved, data: [...(moved.data ?? []), { nodeId: to, instances }] }
    }
    const plan = state.plan(service)
    if (!plan) {
      const message = `Service ${service} is not deployed. Deploy it on the node that holds the copy first: p2p deploy FOLDER --label node=${to}`
      throw new DeployError('P2P_DEPLOY_UNKNOWN_SERVICE', message, { service })
    }
    pinToNode(plan)
    await prepare()
    await this.#change(service, pinToNode)
  }

  /** Clears the record that a stray copy left data on a node. From then on, only the node's own reports count. */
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
    { service, lastMove }: ServicePlan,
    from: NodeId,
    { to, replaceData = false }: MoveRequest,
  ): Promise<{ sizeBytes: number; warnings: string[] }> {
    const [{ sizeBytes }, target] = await Promise.all([this.#measure(service, from), this.#measure(service, to)])
    if (sizeBytes > target.freeBytes) throw notEnoughSpace(service, sizeBytes, target.freeBytes, to)
    if (!target.hasData) return { sizeBytes, warnings: [] }
    const held = `${to} already has ${formatBytes(target.sizeBytes)} of data of ${service}`
    const incoming = `${formatBytes(sizeBytes)} from ${from}`
    // After a rolled-back move, the target holds what that move copied.
    const isRetry = lastMove?.to === to && lastMove.failure !== undefined
    if (sizeBytes < target.sizeBytes && !isRetry && !replaceData) {
      const message = `${held}, and the move would replace it with only ${incoming}. To use the data on ${to} instead, find its ID with "p2p data ${service}" and run "p2p data restore ${service} ID"`
      throw new DeployError('P2P_DEPLOY_REFUSED', message, { service, reason: 'target-has-more-data' })
    }
    const warning = `${held}. It is set aside and replaced with ${incoming}. To restore or delete it, see: p2p data ${service}`
    return { sizeBytes, warnings: [warning] }
  }

  #startsWithData(service: string, nodeId: NodeId): string[] {
    const { unusedData = [] } = this.#needs.reconciler.reports().get(nodeId) ?? {}
    const hasData = unusedData.some((data) => data.service === service && data.kind === 'left-behind')
    return hasData ? [`${nodeId} already has data of ${service}, so the service starts with that data`] : []
  }

  async #measure(service: string, nodeId: NodeId): Promise<DataSize> {
    const context = contextOfNode(
      this.#needs,
      this.#identity,
      'orchestrator',
      MEASURE_MS_MAX,
      new AbortController().signal,
    )
    try {
      const response = await this.#needs.calls.call(
        'deploy_agent/measure_data',
        { service_name: service },
        context,
        nodeId,
      )
      const sizes = response as { size_bytes: number; free_bytes: number; has_data?: boolean }
      // Earlier releases do not send `has_data`.
      return {
        sizeBytes: sizes.size_bytes,
        freeBytes: sizes.free_bytes,
        hasData: sizes.has_data ?? sizes.size_bytes > 0,
      }
    } catch (error) {
      if (codeOf(error) !== 'P2P_RPC_METHOD_NOT_FOUND') throw error
      throw refusalError(service, `node ${nodeId} runs an older release that cannot move data. Run "p2p upgrade" first`)
    }
  }

  #change(service: string, change: (plan: ServicePlan) => ServicePlan): Promise<void> {
    const { state, reconciler } = this.#needs
    return reconciler.inTurn(async () => {
      const plan = state.plan(service)
      if (!plan) throw refusalError(service, 'it has been removed')
      await state.setPlan(change(plan))
      await reconciler.passOrRetry()
    })
  }
}

/** Returns the source node to use when the request does not specify one. */
function onlyPlace({ service, nodes, data = [] }: ServicePlan): NodeId {
  const places = (data.length > 0 ? data : nodes).map(({ nodeId }) => nodeId)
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
