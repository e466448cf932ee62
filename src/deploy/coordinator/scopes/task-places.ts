import type { NodeId } from '../../../base/cluster/identity.ts'
import { isOnline, type Membership } from '../../../base/cluster/member.ts'
import { canHoldTasks, SHARED_TASK_DATABASE } from '../../../base/services/databases.ts'
import type { TaskOutbox, TaskDatabase, TaskNode, TaskPlan } from '../../../base/services/scope.ts'
import { usesMethods } from '../../../base/services/uses.ts'
import { deploymentOf, type ServicePlan } from '../../plan/index.ts'
import { isPreview } from '../../plan/plan-node.ts'
import type { DesiredState } from '../desired-state.ts'
import { unorderedPlansOf } from '../projects/project-services.ts'
import type { ProjectStore } from '../projects/project-store.ts'
import type { ClusterMessagingStore } from './cluster-messaging.ts'
import type { StoredScope, StoredTaskPlaces } from './stored-scope.ts'

/* Decides where tasks are stored. `project` is undefined for the services outside projects. See docs/reference/task-storage.md. */

export interface TaskPlacesNeeds {
  state: DesiredState
  records: ProjectStore
  messaging: Pick<ClusterMessagingStore, 'get'>
  membership: Pick<Membership, 'members' | 'get'>
  /** Whether the cluster's own database is starting, or can be created now. */
  expectsSharedDatabase: () => boolean
}

/** Derives the databases and nodes of a {@link TaskPlan} from the cluster's state. `TaskPlaceRecorder` stores what it must remember. */
export class TaskPlaces {
  readonly #needs: TaskPlacesNeeds

  constructor(needs: TaskPlacesNeeds) {
    this.#needs = needs
  }

  /** Returns the current place first, and then the former ones. */
  planOf(project: string | undefined): TaskPlan {
    const stored = this.storedOf(project)
    if (!stored) return this.namedPlanOf(project)

    const own = this.ownDatabaseOf(project)
    const current = this.#currentDatabase(project, own)
    const earlier = new Set([...(own ? [own.service] : []), ...stored.databases])
    const former = [...earlier].flatMap((service) =>
      service === current?.service ? [] : (this.#usable(project, service) ?? []),
    )
    const taskDatabases = [...(current ? [current] : []), ...former.map(asFormer)]

    const nodeId = current ? undefined : this.#needs.messaging.get().taskNode
    const formerNodes = stored.nodes.flatMap((each): TaskNode | [] =>
      each === nodeId ? [] : asFormer({ nodeId: each }),
    )
    const taskNodes = [...(nodeId === undefined ? [] : [{ nodeId }]), ...formerNodes]
    return { ...(taskDatabases.length > 0 && { taskDatabases }), ...(taskNodes.length > 0 && { taskNodes }) }
  }

  /** Returns only the databases that the key `tasks` names or has named. A node of 3.20 knows no other place. */
  namedPlanOf(project: string | undefined): TaskPlan {
    const { tasks, formerTasks = [] } = this.#scopeOf(project) ?? {}
    const usable = (service: string | undefined): TaskDatabase | [] => this.#usable(project, service) ?? []
    const taskDatabases = [...[tasks].flatMap(usable), ...formerTasks.flatMap(usable).map(asFormer)]
    return taskDatabases.length > 0 ? { taskDatabases } : {}
  }

  /** Returns undefined until the project has a service that can queue tasks, and while the cluster is being upgraded from 3.20. */
  storedOf(project: string | undefined): StoredTaskPlaces | undefined {
    const { records, messaging } = this.#needs
    return project === undefined ? messaging.get().taskPlaces : records.get(project).taskPlaces
  }

  /** Returns the database that gets new tasks. */
  databaseOf(project: string | undefined): TaskDatabase | undefined {
    return this.planOf(project).taskDatabases?.find(({ isFormer }) => !isFormer)
  }

  /** Returns the project's own database for tasks. The previous one stays in use until the chosen one has run. */
  ownDatabaseOf(project: string | undefined): TaskDatabase | undefined {
    const chosen = project === undefined ? undefined : this.choiceOf(project)
    if (chosen === undefined) return undefined
    return this.#usable(project, chosen) ?? this.#usable(project, this.storedOf(project)?.ownDatabase)
  }

  /**
   * Chooses among a project's PostgreSQL services. Without the key `tasks`, the one that is in use stays for as long as the file lists it.
   * @param scope defaults to the stored one
   */
  choiceOf(project: string, scope: StoredScope | undefined = this.#scopeOf(project)): string | undefined {
    if (scope?.tasks !== undefined) return scope.tasks

    const listed = scope?.databases ?? this.#deployedDatabases(project)
    const inUse = this.storedOf(project)?.ownDatabase
    return listed.find((service) => service === inUse) ?? listed[0]
  }

  /** Whether the key `tasks` names a database of a project, or tasks have been seen in it. Any other is only ready to take some. */
  holdsTasks(service: string): boolean {
    const project = this.#needs.state.deployment(service)?.project ?? this.#needs.state.formerProjectOf(service)
    if (project === undefined) return this.isShared(service)

    const { tasks, formerTasks = [] } = this.#scopeOf(project) ?? {}
    const { usedDatabases = [] } = this.storedOf(project) ?? {}
    return service === tasks || formerTasks.includes(service) || usedDatabases.includes(service)
  }

  /** Whether a service is the cluster's own database. A user's service may have had that name before the cluster reserved it. */
  isShared(service: string): boolean {
    return service === SHARED_TASK_DATABASE && this.#needs.messaging.get().sharedDatabase !== undefined
  }

  /** Whether a project's tasks belong in the cluster's database, if there is one. A deploy that is in progress counts as complete. */
  wantsSharedDatabase(project: string | undefined): boolean {
    if (project === undefined) return true

    const { state, records } = this.#needs
    const [revision] = records.revisions(project)
    const upcoming = revision?.state === 'running' ? revision.deployments : []
    const deployments = [...upcoming, ...unorderedPlansOf(project, state.plans()).map((plan) => deploymentOf(plan))]
    const chosen = this.choiceOf(project)
    return !deployments.some(isPreview) && !deployments.find(({ service }) => service === chosen)?.database?.copies
  }

  /** Lists the databases whose transactions can queue a project's tasks. @param hasCallers whether it has a service that can queue some */
  outboxesOf(project: string, hasCallers: () => boolean): TaskOutbox[] {
    const { state, records } = this.#needs
    const plans = this.#deployedDatabases(project).flatMap((service) => state.plan(service) ?? [])
    if (plans.length === 0 || !(this.storedOf(project) ?? this.isClusterUpgraded())) return []

    // A program that is being deployed may call the SQL function as soon as it starts.
    const [revision] = records.revisions(project)
    const upcoming = revision?.state === 'running' ? revision.deployments : []
    const deployed = unorderedPlansOf(project, state.plans()).map((plan) => deploymentOf(plan))
    const isNeeded = [...upcoming, ...deployed].some(usesMethods)
    if (!isNeeded && !hasCallers()) return []

    return plans.map((plan) => ({ service: plan.service, nodeId: primaryOf(plan), ...(isNeeded && { isNeeded }) }))
  }

  /** Whether a node understands every {@link TaskPlan}. One that is unknown gets no plan. */
  isUpgraded(nodeId: NodeId): boolean {
    const member = this.#needs.membership.get(nodeId)
    return !member || (member.record.features?.includes('taskRuns') ?? false)
  }

  isClusterUpgraded(): boolean {
    const present = this.#needs.membership.members().filter((each) => isOnline(each) || each.record.isRestarting)
    return present.every(({ record }) => this.isUpgraded(record.nodeId))
  }

  /** The cluster's database has copies, so it is safer than one of the project that has none. Previews must not be able to fill it. */
  #currentDatabase(project: string | undefined, own: TaskDatabase | undefined): TaskDatabase | undefined {
    const { state } = this.#needs
    if (own && state.deployment(own.service)?.database?.copies) return own

    const plans = project === undefined ? [] : unorderedPlansOf(project, state.plans())
    if (plans.some((plan) => isPreview(deploymentOf(plan)))) return own

    const current = this.#usable(project, SHARED_TASK_DATABASE) ?? own
    if (current) return current

    // The tasks in a database that has left the file must not pass through the disks on their way to the cluster's.
    const previous = this.#usable(project, this.storedOf(project)?.ownDatabase)
    return previous && this.#needs.expectsSharedDatabase() ? previous : undefined
  }

  /** A database gets tasks once it has run, so that a deploy which adds it, or fails to, holds none up. */
  #usable(project: string | undefined, service: string | undefined): TaskDatabase | undefined {
    const { state, messaging } = this.#needs
    const plan = service === undefined ? undefined : state.plan(service)
    if (!plan || !canHoldTasks(deploymentOf(plan).database)) return undefined

    const database = { service: plan.service, nodeId: primaryOf(plan) }
    const { tasks, formerTasks = [] } = this.#scopeOf(project) ?? {}
    const isNamed = service === tasks || formerTasks.includes(plan.service)
    if (!isNamed && database.nodeId !== undefined && !this.isUpgraded(database.nodeId)) return undefined

    if (this.isShared(plan.service))
      return messaging.get().sharedDatabase === 'ready' ? { ...database, isShared: true } : undefined
    return project !== undefined && deploymentOf(plan).project === project && hasRun(plan) ? database : undefined
  }

  /** Oldest first. */
  #deployedDatabases(project: string): string[] {
    const { state, records } = this.#needs
    return records.get(project).knownServices.filter((service) => {
      const deployment = state.deployment(service)
      return deployment?.project === project && canHoldTasks(deployment.database)
    })
  }

  #scopeOf(project: string | undefined): StoredScope | undefined {
    return project === undefined ? undefined : this.#needs.records.get(project).scope
  }
}

function asFormer<Place extends object>(place: Place): Place & { isFormer: true } {
  return { ...place, isFormer: true }
}

function hasRun({ data, rollout }: ServicePlan): boolean {
  return data !== undefined && (rollout.from !== undefined || rollout.state === 'succeeded')
}

/** A database that is stopped stays with the node of its data, which then says that its tasks are unavailable. */
function primaryOf({ replication, nodes, data }: ServicePlan): NodeId | undefined {
  return replication?.primary.nodeId ?? nodes[0]?.nodeId ?? data?.[0]?.nodeId
}
