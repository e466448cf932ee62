import { setImmediate as nextTurn } from 'node:timers/promises'
import { StorageError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { nodeList } from '../../base/cluster/peer-paths.ts'
import type { Clock } from '../../base/time.ts'
import type { Deployment, DeployPlan } from '../../deploy/contract/deployment.ts'
import type { HostRouter } from '../../deploy/contract/host-steps.ts'
import type { NodeCheck, NodeLoss, ProjectLoss } from '../contract/node-check.ts'
import { storesData } from '../../deploy/plan/data-affinity.ts'
import { deploymentOf, type ServicePlan } from '../../deploy/plan/index.ts'
import { isPreview } from '../../deploy/plan/plan-node.ts'
import { type LossInput, LossPredictor } from '../plan/predict-loss.ts'
import type { ClusterBackups } from '../../backups/coordinator/cluster-backups.ts'
import type { DefaultBackups } from '../../backups/coordinator/default-backups.ts'
import { replicationStatus } from '../../databases/coordinator/replication-status.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { HeldTasks } from '../../tasks/contract/task-holdings.ts'
import type { BucketStatus } from '../../buckets/contract/bucket-schemas.ts'
import type { ReplicationStatus } from '../../databases/contract/database-schemas.ts'
import type { ProjectScopes } from '../../deploy/coordinator/scopes/project-scopes.ts'
import type { TaskPlaces } from '../../deploy/coordinator/scopes/task-places.ts'
import type { DataSafety } from '../contract/data-safety.ts'
import { dataSafety, type SafetyFacts } from '../plan/data-safety.ts'
import type { FileProtection } from './file-protection.ts'
import { describeLoss, type LossFacts } from './describe-loss.ts'
import { projectLoss } from './project-loss.ts'
import { reportsOn } from '../../buckets/plan/bucket-copies.ts'

/** The check yields to the event loop once it has run for this long. */
const SLICE_MS = 2

export interface ClusterCheckNeeds {
  clock: Pick<Clock, 'nowMs' | 'wallMs'>
  state: Pick<DesiredState, 'plan' | 'plans' | 'leases'>
  reconciler: Pick<Reconciler, 'planNodes' | 'holdersOf' | 'hasHeardFromNodes' | 'reports' | 'spares'>
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  backups: () => Pick<ClusterBackups, 'backedUpData'> & { defaults: Pick<DefaultBackups, 'settings' | 'isPossible'> }
  router: () => Pick<HostRouter, 'list' | 'gateways' | 'zones'> | undefined
  neededForControl: () => readonly NodeId[]
  bucketStatusOf: (service: string) => BucketStatus
  tasks?: { held(): readonly HeldTasks[]; knowsHoldings(): boolean } | undefined
  scopes: Pick<ProjectScopes, 'canQueueTasks'> & { places: Pick<TaskPlaces, 'databaseOf' | 'holdsTasks'> }
  sharedDatabase: { obstacle(): string | undefined }
  settings: Pick<FileProtection, 'growthOf' | 'declinesBackups'>
}

/** Predicts the loss of each node from the leader's current state. */
export class ClusterCheck implements NodeCheck {
  readonly #needs: ClusterCheckNeeds
  #running: Promise<NodeLoss[]> | undefined

  constructor(needs: ClusterCheckNeeds) {
    this.#needs = needs
  }

  /** Concurrent requests share one run. */
  run(): Promise<NodeLoss[]> {
    this.#running ??= this.#check().finally(() => (this.#running = undefined))
    return this.#running
  }

  async #check(): Promise<NodeLoss[]> {
    const { router } = this.#needs
    if (!this.#isInformed())
      throw new StorageError(
        'P2P_CLUSTER_NO_LEADER',
        'The leader has just started, and has not heard from all nodes yet. Try again in 30 s',
      )
    const { facts, predictor } = this.#present()
    const rows = await this.#inSlices(facts.nodes, ({ nodeId }) => {
      const row = describeLoss(predictor.predict(nodeId), facts)
      const visitors = router()?.zones?.visitorsWithout(nodeId, row.loses_control) ?? []
      return visitors.length > 0 ? { ...row, visitors } : row
    })
    return rows.filter((row) => !row.is_offline || row.stays_down.length + row.data_at_risk.length > 0)
  }

  async ofProject(project: string): Promise<ProjectLoss | undefined> {
    const isOwn = (plan: ServicePlan): boolean =>
      deploymentOf(plan).project === project && !isPreview(deploymentOf(plan))
    const isRunning = this.#needs.state.plans().some((plan) => isOwn(plan) && plan.nodes.length > 0)
    if (!isRunning || !this.#isInformed()) return undefined

    const { facts, predictor } = this.#present()
    const losses = await this.#inSlices(facts.nodes, ({ nodeId }) => predictor.predict(nodeId))
    const queuesOnDisk = facts.queues.some((queue) => queue.project === project && queue.database === undefined)
    return projectLoss(project, losses, facts, queuesOnDisk)
  }

  dataSafety(): DataSafety[] {
    return dataSafety(this.#safetyFacts())
  }

  #isInformed(): boolean {
    return this.#needs.reconciler.hasHeardFromNodes() && this.#needs.router() !== undefined
  }

  #present(): { facts: LossFacts & SafetyFacts; predictor: LossPredictor } {
    const input = this.#input()
    const safety = this.#safetyFacts()
    const reports = this.#needs.reconciler.reports()
    const predictor = new LossPredictor({
      ...input,
      copyReports: (service) => ({ report: (nodeId) => reportsOn(service, reports)(nodeId)?.replica }),
    })
    return { facts: { ...input, ...safety, data: safety.directories.filter(({ hasData }) => hasData) }, predictor }
  }

  #safetyFacts(): SafetyFacts {
    const { clock, state, reconciler, tasks, scopes, settings } = this.#needs
    const backups = this.#needs.backups()
    const plans = state.plans()
    const nodes = reconciler.planNodes()
    const deployments = new Map(plans.map((plan) => [plan.service, deploymentOf(plan)]))

    const reports = reconciler.reports()
    const isReporting = (nodeId: NodeId): boolean => reports.has(nodeId)
    const copies = new Map<string, ReplicationStatus | undefined>()
    const buckets = new Map<string, BucketStatus>()
    for (const plan of plans) {
      const { service } = plan
      if (plan.replication) copies.set(service, replicationStatus(plan, reportsOn(service, reports), isReporting))
      if (deploymentOf(plan).bucket?.copies) buckets.set(service, this.#needs.bucketStatusOf(service))
    }

    const projectsOf = (some: readonly Deployment[]): Set<string> =>
      new Set(some.flatMap(({ project }) => project ?? []))
    const previews = projectsOf([...deployments.values()].filter(isPreview))
    const projects = projectsOf([...deployments.values()]).difference(previews)
    const queues = [undefined, ...projects].flatMap((project) => {
      const { service: database, isShared } = scopes.places.databaseOf(project) ?? {}
      const isUsed = database !== undefined && !isShared && scopes.places.holdsTasks(database)
      // An unused queue in the project's database adds nothing to that database's entry. Outside projects, a disk is listed once it has tasks.
      const isListed = isShared ?? (project !== undefined && database === undefined)
      return isUsed || (isListed && scopes.canQueueTasks(project)) ? { project, database } : []
    })

    const withHomes = [...reports.values()].flatMap(({ assignments }) =>
      assignments.filter(({ homeEntry }) => homeEntry !== undefined),
    )

    return {
      nodes,
      deployments,
      copies,
      buckets,
      queues,
      wallMs: clock.wallMs(),
      isInformed: reconciler.hasHeardFromNodes(),
      planOf: (service) => state.plan(service),
      directories: backups
        .backedUpData()
        .filter(({ services: [user = ''] }) => !isPreview(deployments.get(user) ?? {})),
      defaultDestination: backups.defaults.settings?.to,
      canBackUp: backups.defaults.isPossible,
      unkeptHomes: new Set(withHomes.map(({ service }) => service)),
      tasks: (tasks?.held() ?? []).filter(({ project = '' }) => !previews.has(project)),
      taskDatabaseOf: (project) => scopes.places.databaseOf(project)?.service,
      sharedObstacle: () => this.#needs.sharedDatabase.obstacle(),
      knowsTasks: tasks?.knowsHoldings() ?? true,
      growthOf: (service) => settings.growthOf(service, nodes),
      declinesBackups: (service) => settings.declinesBackups(service),
    }
  }

  /**
   * Adds one note to a deploy's plans if more of production would then stay down after the loss of a node.
   * @param plans all services, as they would be after the deploy
   */
  async withNote(previews: readonly DeployPlan[], plans: readonly ServicePlan[]): Promise<DeployPlan[]> {
    const changed = new Set(previews.map(({ service }) => service))
    const last = plans.findLast((plan) => {
      if (!changed.has(plan.service) || isPreview(deploymentOf(plan))) return false
      const old = this.#needs.state.plans().find(({ service }) => service === plan.service)
      return !old || layoutOf(old) !== layoutOf(plan)
    })
    if (!last || previews.some(({ refusals }) => refusals.length > 0)) return [...previews]

    const input = this.#input()
    const online = input.nodes.filter(isOnline)
    if (online.length < 2) return [...previews]
    const predictorOf = (all: readonly ServicePlan[]): LossPredictor =>
      new LossPredictor({ ...input, plans: all.filter((plan) => !isPreview(deploymentOf(plan))).map(withExpectedData) })
    let before: LossPredictor | undefined
    const after = predictorOf(plans)
    const losses = await this.#inSlices(online, ({ nodeId }) => {
      const down = [...after.predict(nodeId).down.keys()]
      if (down.length === 0) return []

      before ??= predictorOf(input.plans)
      const known = before.predict(nodeId).down
      return down.filter((service) => !known.has(service)).map((service) => ({ nodeId, service }))
    })
    const worse = losses.flat()
    if (worse.length === 0) return [...previews]
    const nodeIds = new Set(worse.map(({ nodeId }) => nodeId))
    const services = new Set(worse.map(({ service }) => service))
    const lost = `${nodeIds.size > 1 ? 'one of ' : ''}${nodeList([...nodeIds])}`
    const lossNote = `Losing ${lost} would now leave ${nodeIds.size > 1 && services.size > 1 ? 'some of ' : ''}${nodeList([...services].sort())} down until you act. See: p2p nodes check`
    return previews.map((each) => (each.service === last.service ? { ...each, lossNote } : each))
  }

  #input(): LossInput {
    const { state, reconciler, artifacts, router, neededForControl } = this.#needs
    const plans = state.plans()
    const nodes = reconciler.planNodes()
    const withoutCode = plans.map((plan) => deploymentOf(plan)).filter(({ artifact }) => !artifacts.get(artifact))
    return {
      plans,
      nodes,
      spares: reconciler.spares(),
      leases: state.leases().leases,
      neededForControl: neededForControl(),
      gateways: router()?.gateways() ?? [],
      routed: new Set(
        router()
          ?.list()
          .map(({ service }) => service),
      ),
      codeHolders: new Map(withoutCode.map(({ service, artifact }) => [service, reconciler.holdersOf(artifact)])),
    }
  }

  async #inSlices<Item, Result>(items: readonly Item[], compute: (item: Item) => Result): Promise<Result[]> {
    const { clock } = this.#needs
    const results: Result[] = []
    let sinceMs = clock.nowMs()
    for (const item of items) {
      results.push(compute(item))
      if (clock.nowMs() - sinceMs < SLICE_MS) continue
      await nextTurn()
      sinceMs = clock.nowMs()
    }
    return results
  }
}

/** What a prediction depends on. Most deploys change only the code, and need none. */
function layoutOf(plan: ServicePlan): string {
  const deployment = deploymentOf(plan)
  const { placement, reserve, ports, network, uses, dependsOn, job } = deployment
  const nodes = plan.nodes.map(({ nodeId, instances }) => [nodeId, instances])
  return JSON.stringify([nodes, placement, reserve, ports, network, uses, dependsOn, job, storesData(deployment)])
}

/** A service is pinned only once it has started, so the plan of a deploy has no data yet. */
function withExpectedData(plan: ServicePlan): ServicePlan {
  return plan.data || !storesData(deploymentOf(plan)) ? plan : { ...plan, data: plan.nodes }
}
