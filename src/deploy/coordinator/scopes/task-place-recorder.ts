import type { NodeId } from '../../../base/cluster/identity.ts'
import { isOnline, type Membership } from '../../../base/cluster/member.ts'
import { SHARED_TASK_DATABASE } from '../../../base/services/databases.ts'
import type { TaskDatabase } from '../../../base/services/scope.ts'
import type { Clock, Timer } from '../../../base/time.ts'
import type { TaskHoldings } from '../../../tasks/contract/task-holdings.ts'
import type { DesiredState } from '../desired-state.ts'
import { unorderedPlansOf } from '../projects/project-services.ts'
import type { ProjectStore } from '../projects/project-store.ts'
import type { Reconciler } from '../reconciler.ts'
import type { ClusterMessaging, ClusterMessagingStore } from './cluster-messaging.ts'
import type { ProjectScopes } from './project-scopes.ts'
import type { StoredTaskPlaces } from './stored-scope.ts'
import type { TaskPlaces } from './task-places.ts'

const REVIEW_MS = 5_000
/** A former place must be empty for this long before plans stop listing it. Both plans and reports take time to arrive. */
const EMPTY_MS_MIN = 60_000

export interface TaskPlaceRecorderNeeds {
  clock: Clock
  state: DesiredState
  records: ProjectStore
  messaging: ClusterMessagingStore
  membership: Pick<Membership, 'members' | 'get'>
  places: TaskPlaces
  scopes: Pick<ProjectScopes, 'projectOf' | 'canQueueTasks'>
  reconciler: Pick<Reconciler, 'hasHeardFromNodes' | 'requestPass'>
  /** Returns the tasks in a node's latest report. Absent if the nodes have no tasks. */
  holdingsOf?: ((nodeId: NodeId) => TaskHoldings | undefined) | undefined
  /** Whether a node was revoked or removed, so that it will not return. */
  isRevoked?: ((nodeId: NodeId) => boolean) | undefined
}

type Change = [project: string | undefined, places: StoredTaskPlaces]

/** Stores each place for tasks before a plan names it, so that any later leader knows where tasks may be. It forgets a place that is empty. */
export class TaskPlaceRecorder {
  readonly #needs: TaskPlaceRecorderNeeds
  /** When each former place was first seen empty, by project and place. */
  #emptySinceMs = new Map<string, number>()
  #stillEmpty = new Map<string, number>()
  #timer: Timer | undefined

  constructor(needs: TaskPlaceRecorderNeeds) {
    this.#needs = needs
  }

  /** The reports of tasks cause no reconciliation pass, so a timer checks them. */
  start(): void {
    const { clock, holdingsOf, reconciler } = this.#needs
    const review = (): void => {
      if (this.#clusterChange() || this.#changes().length > 0) reconciler.requestPass()
    }
    if (holdingsOf) this.#timer = clock.every(REVIEW_MS, review, { coalesce: true })
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** Call it in the reconciler's turn, before the plans are made. */
  async record(): Promise<void> {
    // A project's first record changes its plan, and the second round stores the places in that.
    for (let round = 0; round < 2; round++) {
      const ofCluster = this.#clusterChange()
      if (ofCluster) await this.#needs.messaging.update(() => ofCluster)

      const changes = this.#changes()
      for (const change of changes) await this.#store(change)
      if (changes.length === 0) return
    }
  }

  #store([project, taskPlaces]: Change): Promise<void> {
    const { records, messaging } = this.#needs
    return project === undefined
      ? messaging.update(() => ({ taskPlaces }))
      : records.update(project, () => ({ taskPlaces }))
  }

  #clusterChange(): ClusterMessaging | undefined {
    const { sharedDatabase, taskNode } = this.#needs.messaging.get()
    const next = { sharedDatabase: this.#sharedState(), taskNode: this.#taskNode() }
    return next.sharedDatabase === sharedDatabase && next.taskNode === taskNode ? undefined : next
  }

  /** The cluster's database gets its first tasks once a standby has all its writes. */
  #sharedState(): ClusterMessaging['sharedDatabase'] {
    const { state, messaging } = this.#needs
    const { sharedDatabase } = messaging.get()
    if (sharedDatabase === undefined) return undefined

    const plan = state.plan(SHARED_TASK_DATABASE)
    if (!plan) return 'starting'
    return plan.rollout.state === 'succeeded' && plan.replication?.isProtected ? 'ready' : sharedDatabase
  }

  /** An offline node stays, because its successor would accept an ID a second time. A drained one stays until it has a successor. */
  #taskNode(): NodeId | undefined {
    const { state, records, messaging, membership, places, isRevoked } = this.#needs
    const { taskNode, taskPlaces } = messaging.get()
    if (taskNode === undefined && !taskPlaces && !records.all().some((each) => each.taskPlaces)) return undefined

    const isLeaving = (nodeId: NodeId): boolean => state.drained().has(nodeId) || (isRevoked?.(nodeId) ?? false)
    if (taskNode !== undefined && !isLeaving(taskNode)) return taskNode

    const candidates = membership
      .members()
      .flatMap(({ status, record }) => (status === 'alive' ? record : []))
      .filter(({ nodeId }) => !isLeaving(nodeId) && places.isUpgraded(nodeId))
    const successor = candidates.find(({ role }) => role === 'coordinator') ?? candidates[0]
    return successor?.nodeId ?? (taskNode !== undefined && isRevoked?.(taskNode) ? undefined : taskNode)
  }

  #changes(): Change[] {
    const { state, records, places, scopes, reconciler } = this.#needs
    // A project without services may be in the middle of its deletion, and must not get a record again.
    const projects = records.all().flatMap(({ name }) => (unorderedPlansOf(name, state.plans()).length > 0 ? name : []))
    let mayBegin: boolean | undefined

    const changes = [undefined, ...projects].flatMap((project): Change[] => {
      const stored = places.storedOf(project)
      if (stored) {
        const next = this.#nextPlaces(project, stored)
        return JSON.stringify(next) === JSON.stringify(stored) ? [] : [[project, next]]
      }

      if (!this.#needsPlan(project) && !scopes.canQueueTasks(project)) return []
      mayBegin ??= reconciler.hasHeardFromNodes() && places.isClusterUpgraded()
      return mayBegin ? [[project, this.#nextPlaces(project, { databases: [], nodes: [] })]] : []
    })

    this.#emptySinceMs = this.#stillEmpty
    this.#stillEmpty = new Map()
    return changes
  }

  /** The node of the cluster's database finds it in the plan for services outside projects. */
  #needsPlan(project: string | undefined): boolean {
    return project === undefined && this.#needs.messaging.get().sharedDatabase !== undefined
  }

  /** A project's former databases stay for as long as they are deployed, because a restore can bring their tasks back. */
  #nextPlaces(project: string | undefined, stored: StoredTaskPlaces): StoredTaskPlaces {
    const { state, places, isRevoked } = this.#needs
    const { taskDatabases = [], taskNodes = [] } = places.planOf(project)

    const isNeeded = (service: string): boolean => {
      const listed = taskDatabases.find((each) => each.service === service)
      if (!listed) return state.plan(service) !== undefined
      return !listed.isShared || !listed.isFormer || !this.#staysEmpty(project, service, this.#entryOf(listed)?.origins)
    }
    const databases = [...new Set([...stored.databases, ...taskDatabases.map(({ service }) => service)])]
    const nodes = taskNodes.filter(({ nodeId, isFormer }) => {
      if (!isFormer) return true
      return !isRevoked?.(nodeId) && !this.#staysEmpty(project, `node ${nodeId}`, this.#holdingsOf(nodeId)?.origins)
    })

    const inUse = taskDatabases.filter((each) => {
      const { count = 0, finished = 0 } = this.#entryOf(each) ?? {}
      return !each.isShared && count + finished > 0
    })
    const used = [...new Set([...(stored.usedDatabases ?? []), ...inUse.map(({ service }) => service)])]
    return {
      ownDatabase: places.ownDatabaseOf(project)?.service ?? stored.ownDatabase,
      databases: databases.filter(isNeeded),
      nodes: nodes.map(({ nodeId }) => nodeId),
      usedDatabases: used.length > 0 ? used : undefined,
    }
  }

  /** @param origins the services whose tasks the place has. Undefined if that is unknown */
  #staysEmpty(project: string | undefined, place: string, origins: TaskHoldings['origins'] | undefined): boolean {
    const { clock, scopes } = this.#needs
    if (!origins || origins.some(({ service }) => scopes.projectOf(service) === project)) return false

    const key = `${project ?? ''}/${place}`
    const sinceMs = this.#emptySinceMs.get(key) ?? clock.nowMs()
    this.#stillEmpty.set(key, sinceMs)
    return clock.nowMs() - sinceMs >= EMPTY_MS_MIN
  }

  /** Returns what a database's node has counted in it, if it could. */
  #entryOf({ service, nodeId }: TaskDatabase): TaskHoldings['databases'][number] | undefined {
    const { databases = [] } = (nodeId === undefined ? undefined : this.#holdingsOf(nodeId)) ?? {}
    const entry = databases.find((each) => each.service === service && each.count !== undefined)
    return entry && { origins: [], ...entry }
  }

  #holdingsOf(nodeId: NodeId): TaskHoldings | undefined {
    return isOnline(this.#needs.membership.get(nodeId)) ? this.#needs.holdingsOf?.(nodeId) : undefined
  }
}
