import type { NodeId, NodeIdentity } from '../base/cluster/identity.ts'
import { isOnline, type Membership } from '../base/cluster/member.ts'
import type { Component } from '../base/component.ts'
import { messageOf } from '../base/errors.ts'
import type { Logger } from '../base/logging/log.ts'
import type { Random } from '../base/random.ts'
import { SHARED_TASK_DATABASE } from '../base/services/databases.ts'
import type { TaskPlan } from '../base/services/scope.ts'
import { type ControlStore, getJson, jsonValue, put } from '../base/store/control-store.ts'
import type { Clock, Timer } from '../base/time.ts'
import { type Caller, contextOfNode } from '../service/index.ts'
import type { HeldTasks, TaskHoldings } from './contract/task-holdings.ts'
import type { TaskList } from './contract/task-list.ts'
import type { TaskDestination, TaskMove } from './contract/task-transfer.ts'
import { type UnfinishedTasks, unfinishedTasksIn } from './contract/unfinished-tasks.ts'

const OFFLINE_KEY = 'tasks/offline'
const REVIEW_MS = 1_000
/** Pause after a move. Reports lag behind it, and some tasks may be unable to leave. */
const MOVE_PAUSE_MS = 3_000
const MOVE_MS_MAX = 60 * 60_000
const COUNT_MS_MAX = 5_000

export interface ClusterTasksNeeds {
  clock: Clock
  random: Random
  log: Logger
  store: ControlStore
  calls: Caller
  membership: Pick<Membership, 'members' | 'get'>
  /** Returns the tasks in a node's latest report. */
  holdingsOf: (nodeId: NodeId) => TaskHoldings | undefined
  drained: () => ReadonlyMap<NodeId, unknown>
  /** Whether a node was revoked or removed, so that it will not return. */
  isRevoked: (nodeId: NodeId) => boolean
  /** Whether nobody expects a database to run tasks, because a user has stopped it or it has never had any. */
  isIdle: (service: string) => boolean
  /** Also knows the services that a project no longer has. */
  projectOf: (service: string) => string | undefined
  /** Returns where a project's tasks belong. @param project undefined for the services outside projects */
  ownerOf: (project: string | undefined) => TaskOwner
}

/** A project, or the services outside projects. */
interface TaskOwner extends TaskPlan {
  /** See `ProjectScope.id`. */
  id: string
}

type Origins = TaskHoldings['origins']

/** The tasks on the disk of a node that is offline, as it last reported them. */
export interface LostTasks {
  nodeId: NodeId
  origins: TaskHoldings['origins']
  /** Set if the node has shut down cleanly, as it does before a reboot. */
  hasLeft: boolean
  sinceMs: number
}

/** The leader's view of all tasks. It has them moved to where they belong, and remembers those of offline nodes. */
export class ClusterTasks implements Component {
  readonly name = 'cluster-tasks'
  readonly #needs: ClusterTasksNeeds
  readonly #identity: NodeIdentity
  readonly #stopping = new AbortController()
  /** The last report of each node, which the metrics forget when it leaves. */
  readonly #reported = new Map<NodeId, TaskHoldings>()
  readonly #moving = new Map<NodeId, Promise<void>>()
  readonly #nextMoveMs = new Map<NodeId, number>()
  readonly #failures = new Map<NodeId, string>()
  #lost: ReadonlyMap<NodeId, LostTasks> = new Map()
  #storedLost = '[]'
  #saving: Promise<void> | undefined
  /** The drained nodes that have been emptied at least once. */
  #emptied = new Set<NodeId>()
  #timer: Timer | undefined

  constructor(needs: ClusterTasksNeeds, identity: NodeIdentity) {
    this.#needs = needs
    this.#identity = identity
  }

  async start(): Promise<void> {
    const { clock, store } = this.#needs
    const stored = (await getJson<LostTasks[]>(store, OFFLINE_KEY)) ?? []
    this.#lost = new Map(stored.map((each) => [each.nodeId, each]))
    this.#storedLost = JSON.stringify(stored)
    this.#timer = clock.every(REVIEW_MS, () => this.#review(), { coalesce: true })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#stopping.abort()
    await Promise.all([...this.#moving.values(), this.#saving])
  }

  lost(): LostTasks[] {
    return [...this.#lost.values()]
  }

  /** Returns the tasks that only one machine has, whether it is online or not. */
  held(): HeldTasks[] {
    const online = this.#onlineHoldings().map(([nodeId, { origins }]) => ({ nodeId, origins }))
    const offline = this.lost().filter(({ nodeId }) => !online.some((each) => each.nodeId === nodeId))
    return [...online, ...offline].flatMap(({ nodeId, origins }) => {
      const counted = origins.filter(({ count }) => count > 0)
      const byProject = Map.groupBy(counted, ({ service }) => this.#needs.projectOf(service))
      return [...byProject].map(([project, own]) => ({ nodeId, project, count: totalOf(own) }))
    })
  }

  /** Whether every online node has said which tasks it has. */
  knowsHoldings(): boolean {
    return this.#onlineHoldings().length === this.#onlineNodes().length
  }

  /** Returns the databases whose tasks a node has been unable to open, although they should run. */
  databaseProblems(): { service: string; problem: string }[] {
    const databases = this.#onlineHoldings().flatMap(([, holdings]) => holdings.databases)
    return databases.flatMap(({ service, problem }) =>
      problem === undefined || this.#needs.isIdle(service) ? [] : { service, problem },
    )
  }

  /** Asks every online node. @param method `service/method`, or a service @returns undefined if its tasks are unknown */
  async unfinishedFor(method: string): Promise<UnfinishedTasks | undefined> {
    if (this.lost().some(({ origins }) => totalOf(origins) > 0)) return undefined
    return unfinishedTasksIn(await Promise.all(this.#onlineNodes().map((nodeId) => this.#list(nodeId, method))))
  }

  /** Asks the node that runs the tasks of a database. @returns undefined if their number is unknown */
  async countIn(nodeId: NodeId, database: string): Promise<number | undefined> {
    const list = await this.#list(nodeId, undefined, 1)
    const { waiting, aside = 0 } = list?.databases?.find(({ service }) => service === database) ?? {}
    return waiting === undefined ? undefined : waiting + aside
  }

  #list(nodeId: NodeId, method: string | undefined, limit?: number): Promise<TaskList | undefined> {
    const listed = this.#call(nodeId, 'system/list_tasks', { method, limit }, COUNT_MS_MAX) as Promise<TaskList>
    return listed.catch(() => undefined)
  }

  #call(nodeId: NodeId, method: string, params: object, timeoutMs: number): Promise<unknown> {
    const context = contextOfNode(this.#needs, this.#identity, 'system', timeoutMs, this.#stopping.signal)
    return this.#needs.calls.call(method, params, context, nodeId)
  }

  #onlineNodes(): NodeId[] {
    return this.#needs.membership.members().flatMap((member) => (isOnline(member) ? member.record.nodeId : []))
  }

  #onlineHoldings(): [NodeId, TaskHoldings][] {
    return this.#onlineNodes().flatMap((nodeId): [NodeId, TaskHoldings][] => {
      const holdings = this.#needs.holdingsOf(nodeId)
      return holdings ? [[nodeId, holdings]] : []
    })
  }

  #review(): void {
    const { clock, drained } = this.#needs
    this.#noteLost()
    this.#emptied = this.#emptied.intersection(drained())

    for (const [nodeId, holdings] of this.#onlineHoldings()) {
      if (this.#moving.has(nodeId) || clock.nowMs() < (this.#nextMoveMs.get(nodeId) ?? 0)) continue

      const moves = this.#movesOf(nodeId, holdings)
      if (moves.length === 0) continue
      this.#moving.set(
        nodeId,
        this.#move(nodeId, moves).finally(() => this.#moving.delete(nodeId)),
      )
    }
  }

  #movesOf(nodeId: NodeId, { origins, databases }: TaskHoldings): TaskMove[] {
    return [
      ...databases.flatMap((each) => this.#movesFromDatabase(nodeId, each)),
      ...this.#movesFromDisk(nodeId, origins),
    ]
  }

  /** Tasks leave a database that is not the one for their project's new tasks. */
  #movesFromDatabase(nodeId: NodeId, held: TaskHoldings['databases'][number]): TaskMove[] {
    const { projectOf, ownerOf } = this.#needs
    const { service: database } = held
    const destinationOf = (owner: TaskOwner): TaskDestination | undefined => {
      const current = owner.taskDatabases?.find(({ isFormer }) => !isFormer)
      if (current) return current.service === database ? undefined : databaseOf(owner)
      return { nodeId: nodeOf(owner) ?? nodeId }
    }

    // A project can write any origin into its own database. A deleted project has no place, and its tasks are erased.
    if (database === SHARED_TASK_DATABASE && held.origins)
      return this.#byOwner(held.origins).flatMap(({ owner, project }) => {
        const to = (owner.taskDatabases ?? owner.taskNodes) && destinationOf(owner)
        return to ? { database, project, to } : []
      })

    const owner = hasTasks(held) ? ownerOf(projectOf(database)) : undefined
    const isFormer = owner?.taskDatabases?.some((each) => each.service === database && each.isFormer)
    const to = owner && isFormer ? destinationOf(owner) : undefined
    return to ? [{ database, to }] : []
  }

  /** Tasks leave a disk for their project's database. Without one, they leave a node that is drained or no longer the one for IDs and keys. */
  #movesFromDisk(nodeId: NodeId, origins: Origins): TaskMove[] {
    const { membership, drained } = this.#needs
    const owners = this.#byOwner(origins)
    const isListed = ({ taskNodes = [] }: TaskOwner): boolean => taskNodes.some((each) => each.nodeId === nodeId)

    const moves = owners.flatMap(({ owner, project }): TaskMove | [] => {
      const successor = isListed(owner) ? nodeOf(owner) : undefined
      const to = databaseOf(owner) ?? (successor !== undefined && successor !== nodeId && { nodeId: successor })
      return to && isOnline(membership.get(to.nodeId)) ? { project, to } : []
    })

    // A drain does not wait for the next report.
    const mayHold = owners.length > 0 || origins.some((each) => each.is_queueing) || !this.#emptied.has(nodeId)
    if (!drained().has(nodeId) || !mayHold) return moves

    // Tasks with an ID or a key must not end up on any other node than the one that the plans name.
    const all = [this.#needs.ownerOf(undefined), ...owners.map(({ owner }) => owner)]
    const [named] = all.filter(isListed).flatMap((owner) => nodeOf(owner) ?? [])
    const successor = named ?? this.#leastBusyNode()
    if (successor === undefined || successor === nodeId) return moves

    this.#emptied.add(nodeId)
    return [...moves, { to: { nodeId: successor } }]
  }

  /** Groups the services that have tasks in a store by their project. */
  #byOwner(origins: Origins): { owner: TaskOwner; project: NonNullable<TaskMove['project']> }[] {
    const { projectOf, ownerOf } = this.#needs
    const byProject = Map.groupBy(origins.filter(hasTasks), ({ service }) => projectOf(service))
    return [...byProject].map(([name, own]) => {
      const owner = ownerOf(name)
      return { owner, project: { id: owner.id, services: own.map(({ service }) => service) } }
    })
  }

  #leastBusyNode(): NodeId | undefined {
    const { membership, drained } = this.#needs
    const candidates = this.#onlineHoldings().filter(
      ([nodeId]) => membership.get(nodeId)?.status === 'alive' && !drained().has(nodeId),
    )
    const [first] = candidates.sort(([, a], [, b]) => totalOf(a.origins) - totalOf(b.origins))
    return first?.[0]
  }

  /** Never rejects. */
  async #move(nodeId: NodeId, moves: readonly TaskMove[]): Promise<void> {
    const { clock, log } = this.#needs
    for (const move of moves) {
      const fields = { from: move.database ?? nodeId, to: move.to.database ?? move.to.nodeId }
      try {
        const { changed } = (await this.#call(nodeId, 'system/move_tasks', move, MOVE_MS_MAX)) as { changed: number }
        if (changed > 0) log.info('Moved tasks', { ...fields, count: changed })
        this.#failures.delete(nodeId)
      } catch (error) {
        if (this.#stopping.signal.aborted) return

        const reason = messageOf(error)
        if (this.#failures.get(nodeId) !== reason)
          log.warning('Failed to move tasks; will retry', { ...fields, reason })
        this.#failures.set(nodeId, reason)
      }
    }
    this.#nextMoveMs.set(nodeId, clock.nowMs() + MOVE_PAUSE_MS)
  }

  #noteLost(): void {
    const { membership, holdingsOf, isRevoked, drained } = this.#needs
    const lost = new Map([...this.#lost].filter(([nodeId]) => !isRevoked(nodeId)))

    for (const member of membership.members()) {
      const { nodeId } = member.record
      const holdings = holdingsOf(nodeId) ?? this.#reported.get(nodeId)
      if (isOnline(member)) {
        lost.delete(nodeId)
        if (holdings) this.#reported.set(nodeId, holdings)
        continue
      }

      // A drained node has stopped queueing, and another problem names its tasks.
      const reported = drained().has(nodeId) ? [] : (holdings?.origins ?? [])
      const origins = reported.filter(({ count, is_queueing: isQueueing }) => count > 0 || isQueueing)
      this.#reported.delete(nodeId)
      if (origins.length > 0 && !lost.has(nodeId) && !isRevoked(nodeId))
        lost.set(nodeId, { nodeId, origins, hasLeft: member.status === 'left', sinceMs: member.sinceMs })
    }

    this.#lost = lost
    this.#saving ??= this.#saveLost().finally(() => (this.#saving = undefined))
  }

  /** Never rejects. The next review repeats a write that has failed. */
  async #saveLost(): Promise<void> {
    const lost = this.lost()
    const text = JSON.stringify(lost)
    if (text === this.#storedLost) return

    try {
      await put(this.#needs.store, OFFLINE_KEY, jsonValue(lost))
      this.#storedLost = text
    } catch (error) {
      this.#needs.log.debug('Failed to store the tasks of offline nodes', { reason: messageOf(error) })
    }
  }
}

function databaseOf({ taskDatabases = [] }: TaskPlan): TaskDestination | undefined {
  const { service, nodeId } = taskDatabases.find(({ isFormer }) => !isFormer) ?? {}
  return nodeId === undefined ? undefined : { nodeId, database: service }
}

function nodeOf({ taskNodes = [] }: TaskPlan): NodeId | undefined {
  return taskNodes.find(({ isFormer }) => !isFormer)?.nodeId
}

function hasTasks({ count = 0, finished = 0 }: { count?: number | undefined; finished?: number | undefined }): boolean {
  return count + finished > 0
}

function totalOf(origins: Origins): number {
  return origins.reduce((sum, { count }) => sum + count, 0)
}
