import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Clock } from '../../base/time.ts'
import { type Replication, standbyOn } from '../contract/replication.ts'
import { isDiskFull } from '../plan/copies-verdict.ts'
import { deploymentOf, type ServicePlan } from '../../deploy/plan/index.ts'
import { followers, type Reports, streamingStandbys } from '../plan/copy-facts.ts'
import { primaryObstacle } from '../plan/standby-nodes.ts'
import { beginChange, failoverObstacle, switchoverObstacle } from '../plan/step-replication.ts'
import { rebuildStandby } from '../plan/step-standbys.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'

interface RoleChangesNeeds {
  clock: Clock
  state: DesiredState
  reconciler: Reconciler
}

/** Starts the changes of a database's copies that users ask for. The planner finishes them, so none is an operation that could block another. */
export class RoleChanges {
  readonly #needs: RoleChangesNeeds

  constructor(needs: RoleChangesNeeds) {
    this.#needs = needs
  }

  switchover(service: string, requested: NodeId | undefined): Promise<void> {
    return this.#change(service, 'switch over', (replication, reports, plan) => {
      const obstacle = switchoverObstacle(replication, reports)
      if (obstacle !== undefined) return `${obstacle}. See: p2p db status ${service}`
      if (requested === replication.primary.nodeId) return `${requested} is already its primary`
      const all = followers(replication).map(({ nodeId }) => nodeId)
      if (requested !== undefined && !all.includes(requested))
        return `${requested} has no running standby. Choose ${all.join(' or ')}`
      const choices = requested === undefined ? all : [requested]
      const obstacles = choices.map((nodeId) =>
        isDiskFull(reports.report(nodeId))
          ? `the disk of ${nodeId} is full`
          : primaryObstacle(nodeId, deploymentOf(plan), this.#needs.reconciler.planNodes()),
      )
      const to = choices[obstacles.indexOf(undefined)]
      return to === undefined
        ? obstacles.join(', and ')
        : beginChange(replication, { kind: 'switchover', to }, this.#wallMs)
    })
  }

  failover(service: string, acceptsLoss: boolean): Promise<void> {
    return this.#change(service, 'fail over', (replication, reports) => {
      const { primary, standbys } = replication
      if (reports.report(primary.nodeId)?.state === 'primary')
        return `its primary on ${primary.nodeId} works. To change it without loss, run: p2p db switchover ${service}`
      const obstacle =
        failoverObstacle(replication, reports) ??
        (replication.phase === 'electing' ? 'it is already waiting for its standbys to replay their logs' : undefined)
      if (obstacle === undefined) return beginChange(replication, { kind: 'failover' }, this.#wallMs)
      const online = this.#needs.reconciler.reports()
      if (
        !standbys.some(
          ({ nodeId, state }) =>
            state !== 'cloning' && online.has(nodeId) && reports.report(nodeId)?.state !== 'missing',
        )
      )
        return `no node that is online has a complete copy. ${this.#needs.reconciler.advice.bestSourceText(service) ?? 'Start one'}`
      if (!acceptsLoss)
        return `${obstacle}. To promote the best standby although it may lack confirmed commits, use --accept-loss`
      return beginChange(replication, { kind: 'forced' }, this.#wallMs)
    })
  }

  rebuild(service: string, nodeId: NodeId): Promise<void> {
    return this.#change(service, 'rebuild a standby of', (replication, reports) => {
      const standby = standbyOn(replication, nodeId)
      if (!standby)
        return `${nodeId} has none. Its standbys are on ${replication.standbys.map((each) => each.nodeId).join(' and ')}`
      if (replication.change || reports.report(replication.primary.nodeId)?.state !== 'primary')
        return `it has no primary to clone. See: p2p why ${service}`
      const [only, other] = streamingStandbys(replication, reports)
      if (only === standby && !other)
        return `${nodeId} has the only one that works, so writes would wait. Repair the other one first`
      return rebuildStandby(replication, standby, this.#wallMs)
    })
  }

  /** Moves the copy on a drained node to another, as soon as there is one. */
  vacate(service: string, nodeId: NodeId): Promise<void> {
    return this.#change(service, 'move a copy of', (replication) => ({
      ...replication,
      leaving: [...new Set(replication.leaving).add(nodeId)],
    }))
  }

  get #wallMs(): number {
    return this.#needs.clock.wallMs()
  }

  /** @param change returns the new roles, or why it refuses */
  #change(
    service: string,
    verb: string,
    change: (replication: Replication, reports: Reports, plan: ServicePlan) => Replication | string,
  ): Promise<void> {
    const { state, reconciler } = this.#needs
    const refusal = (reason: string): DeployError =>
      new DeployError('P2P_DEPLOY_REFUSED', `Cannot ${verb} ${service}: ${reason}`, { service })
    const report: Reports['report'] = (nodeId) =>
      reconciler
        .reports()
        .get(nodeId)
        ?.assignments.find((each) => each.service === service)?.replica
    return reconciler.inTurn(async () => {
      const plan = state.plan(service)
      if (!plan?.replication) throw refusal('it has one copy. Add "copies: 3" to it in p2p.yaml, and deploy')
      if (plan.nodes.length === 0) throw refusal(plan.hold?.reason ?? `it is stopped. Run p2p start ${service}`)
      const replication = change(plan.replication, { report }, plan)
      if (typeof replication === 'string') throw refusal(replication)
      await state.setPlan({ ...plan, replication })
      await reconciler.passOrRetry()
    })
  }
}
