import type { NodeIdentity } from '../base/cluster/identity.ts'
import type { Component } from '../base/component.ts'
import { codeOf, messageOf, RpcError, StorageError } from '../base/errors.ts'
import type { ProjectScope, TaskDatabase } from '../base/services/scope.ts'
import { isReservedName } from '../base/services/service-name.ts'
import { delay } from '../base/time.ts'
import { parseMethodName, readResult } from '../rpc/index.ts'
import { contextOfNode, type PublishedEvent, serviceOf, type ServiceScopes } from '../service/index.ts'
import type { TaskHoldings } from './contract/task-holdings.ts'
import type { TakenTasks, TaskDestination, TaskErasure, TaskMove } from './contract/task-transfer.ts'
import { DatabaseQueue, type DatabaseStore } from './database-queue.ts'
import { RecentOrigins } from './recent-origins.ts'
import { type NewTask, originOf, type QueueStats, type TaskFilter, type TaskRequest } from './task.ts'
import { TaskAdmission, type TaskAdmissionNeeds } from './task-admission.ts'
import type { ListedQueue } from './task-listing.ts'
import { type HeldTask, TaskQueue, type TaskQueueNeeds } from './task-queue.ts'
import type { TaskStore } from './task-store.ts'

const DISK_LIMITS = { runningMax: 32, runningOfMethodMax: 8 } as const
/** How long a new task waits for its project's database. This covers a failover, and ends before the caller's own 30 s do. */
const STORE_MS_MAX = 25_000
const STORE_RETRY_MS = 200
/** No task starts while a batch is on its way, so a move gives up early. */
const MOVE_BATCH_MS_MAX = 10_000
/** Maximum size of the tasks in one message, unless it has only one. */
const MESSAGE_BYTES = 1024 ** 2
/** The most that a report may list. */
const QUEUES_MAX = 512

export interface NodeTasksNeeds extends Omit<TaskQueueNeeds, 'store' | 'admit'>, TaskAdmissionNeeds {
  scopes: ServiceScopes
  disk: TaskStore
  /** Opens the tasks of a project in a database that runs on this node. */
  openDatabase(service: string, project: string, signal: AbortSignal): Promise<DatabaseStore>
  /** Sends the coordinators a report with {@link NodeTasks.report}. Never rejects. */
  announce(): Promise<void>
}

/** What a node reports about its tasks. */
export interface TaskReport {
  queues: (QueueStats & { database?: string })[]
  holdings: TaskHoldings
}

interface OpenDatabase {
  queue: DatabaseQueue
  /** The latest scope of its project. */
  scope: ProjectScope
}

/** A node's tasks: those on its disk, and those in the databases whose primary it has. It sends each new task to its project's store. */
export class NodeTasks implements Component {
  readonly name = 'tasks'
  readonly #needs: NodeTasksNeeds
  readonly #identity: NodeIdentity
  readonly #admission: TaskAdmission
  readonly #disk: TaskQueue
  readonly #origins: RecentOrigins
  readonly #databases = new Map<string, OpenDatabase>()
  readonly #closing = new Set<Promise<void>>()
  readonly #unsubscribe: (() => void)[] = []

  constructor(needs: NodeTasksNeeds, identity: NodeIdentity) {
    this.#needs = needs
    this.#identity = identity
    this.#admission = new TaskAdmission(needs)
    this.#disk = new TaskQueue(
      { ...needs, store: needs.disk, admit: (request) => this.#admission.admitFromDisk(request) },
      { identity, name: identity.nodeId, ...DISK_LIMITS },
    )
    this.#origins = new RecentOrigins(needs.clock, async () => {
      await this.#disk.recount()
      await needs.announce()
    })
  }

  async start(): Promise<void> {
    this.#unsubscribe.push(
      this.#admission.follow(),
      this.#needs.scopes.onPlan(() => this.#followPlan()),
    )
    this.#followPlan()
    await this.#disk.start()
  }

  async stop(): Promise<void> {
    for (const unsubscribe of this.#unsubscribe.splice(0)) unsubscribe()
    for (const service of this.#databases.keys()) this.#close(service)
    await Promise.all([this.#disk.stop(), ...this.#closing])
  }

  /** Queues a call of a service on this node. @returns the task's ID, once it is durable @throws {P2PError} */
  async queue(request: TaskRequest, delayMs = 0): Promise<string> {
    if (!parseMethodName(request.method))
      throw new RpcError(
        'P2P_RPC_INVALID_PARAMS',
        'A task needs the names of a service and a method, as in proxy.mail.later.send()',
      )

    const [id = ''] = await this.#store(request.service, [this.#admission.prepare(request)], delayMs)
    return id
  }

  /** Queues an event of a service on this node for the methods with `on`. */
  async queueEvent(event: PublishedEvent, methods: readonly string[]): Promise<void> {
    const { topic, data, from, subject, traceId, spanId, hops } = event
    const cause = { subject, traceId, parentSpanId: spanId, hops: hops + 1 }
    const common = { params: readResult(topic, data) ?? {}, publisher: from.service, ...cause }
    const requests = methods.map((method) => this.#admission.prepare({ ...common, method, service: serviceOf(method) }))
    await this.#store(from.service, requests, 0)
  }

  /** Stores tasks that a node has sent. */
  async take(database: string | undefined, sent: readonly NewTask[]): Promise<TakenTasks> {
    const nowMs = this.#needs.clock.wallMs()
    const tasks = sent.map((task) => onOwnClock(task, nowMs))

    // A task runs in this node's name, and a built-in service has more rights on a coordinator than on the sender.
    const reserved = tasks.find(({ request }) => isReservedName(request.service))
    if (reserved) throw new RpcError('P2P_RPC_ACCESS_DENIED', `No node takes the tasks of ${reserved.request.service}`)

    try {
      return { ids: await (database === undefined ? this.#addToDisk(tasks) : this.#queueOf(database).add(tasks)) }
    } catch (error) {
      return { failure: messageOf(error), isFull: codeOf(error) === 'P2P_STORAGE_FULL' }
    }
  }

  queues(): ListedQueue[] {
    const stores = [undefined, ...this.#databases.keys()]
    return stores.map((database) => ({ database, open: () => this.#queueOf(database) }))
  }

  /**
   * Retries or deletes tasks. A number means one on the disk, unless `database` is set. Any other filter applies to all stores.
   * @returns how many, and the databases that could not be included
   */
  async change(
    action: 'retry' | 'drop',
    filter: TaskFilter,
    only: { database: string | undefined } | undefined,
  ): Promise<{ changed: number; unknown: string[] }> {
    const all = [undefined, ...this.#databases.keys()]
    const stores = only ? all.filter((database) => database === only.database) : all
    const unknown = stores.flatMap((database) =>
      database && !this.#databases.get(database)?.queue.queue ? database : [],
    )

    let changed = 0
    for (const database of stores)
      if (database === undefined || !unknown.includes(database))
        changed += await this.#queueOf(database)[action](filter)
    return { changed, unknown }
  }

  /** Passes tasks to another store. Those that are running stay. @returns the number of tasks that have moved */
  move({ database, project, to }: TaskMove, signal: AbortSignal): Promise<number> {
    const scope = database === undefined ? undefined : this.#databases.get(database)?.scope
    const movable = ({ request, isRunning }: HeldTask): TaskRequest | undefined => {
      if (!request || isRunning || isReservedName(request.service)) return undefined
      if (scope) return this.#leavingDatabase(scope, request)
      // A project must not get the tasks of a deleted one.
      return project && (request.projectId ?? project.id) !== project.id ? undefined : request
    }

    const send = async (held: HeldTask[]): Promise<HeldTask[]> => {
      const moving = held.flatMap((task) => {
        const request = movable(task)
        return request ? { ...task, request } : []
      })
      for (const batch of inMessages(moving)) idsOf(await this.#send(to, batch, MOVE_BATCH_MS_MAX, signal), to)
      return moving
    }
    return this.#queueOf(database).handOver({ origins: project?.services }, send, signal)
  }

  /** Deletes the tasks that a deleted project has queued, and those that wait for it. @returns their number */
  async erase({ services, successorId }: TaskErasure, signal: AbortSignal): Promise<number> {
    const isObsolete = ({ request }: HeldTask): boolean => {
      if (successorId === undefined || !request) return true
      if (services.includes(originOf(request))) return request.projectId !== successorId
      return request.targetId !== undefined && request.targetId !== successorId
    }

    const selection = { origins: services, targets: services }
    const others = [...this.#databases.values()].filter(({ scope }) => scope.id !== successorId)
    let count = 0
    for (const queue of [this.#disk, ...others.flatMap((each) => each.queue.queue ?? [])])
      count += await queue.handOver(selection, async (tasks) => tasks.filter(isObsolete), signal)
    return count
  }

  /** Returns the latest counts, and refreshes them in the background. Undefined until the disk has been counted. */
  report(): TaskReport | undefined {
    const onDisk = this.#disk.stats()
    const databases = [...this.#databases.values()].map(({ queue }) => ({
      service: queue.service,
      problem: queue.problem,
      queues: queue.queue?.stats()?.queues,
    }))
    if (!onDisk) return undefined

    const inDatabases = databases.flatMap(({ service, queues = [] }) =>
      queues.map((each) => ({ ...each, database: service })),
    )
    return {
      queues: [...onDisk.queues, ...inDatabases].slice(0, QUEUES_MAX),
      holdings: {
        origins: this.#origins.mark(onDisk.origins),
        databases: databases.map(({ service, problem, queues }) => ({
          service,
          count: queues?.reduce((sum, { waiting, deadLettered }) => sum + waiting + deadLettered, 0),
          problem,
        })),
      },
    }
  }

  /** It never falls back on the disk, because a task that is confirmed must outlive this machine. @returns the IDs */
  async #store(origin: string, requests: readonly TaskRequest[], delayMs: number): Promise<string[]> {
    const { clock } = this.#needs
    const addedMs = clock.wallMs()
    const tasks = requests.map((request) => ({ request, addedMs, dueMs: addedMs + delayMs }))
    const deadlineMs = clock.nowMs() + STORE_MS_MAX

    for (;;) {
      const database = this.#databaseOf(origin)
      if (!database) return (await this.#addToDisk(tasks)).map((id) => `${this.#identity.nodeId}:${id}`)

      const taken = await this.#sendToDatabase(origin, database, tasks, deadlineMs - clock.nowMs())
      const isFinal = 'ids' in taken || taken.isFull || clock.nowMs() + STORE_RETRY_MS >= deadlineMs
      if (isFinal)
        return idsOf(taken, { nodeId: '', database: database.service }).map((id) => `${database.service}:${id}`)
      await delay(clock, STORE_RETRY_MS)
    }
  }

  #databaseOf(origin: string): TaskDatabase | undefined {
    return this.#needs.scopes.of(origin)?.taskDatabases?.find(({ isFormer }) => !isFormer)
  }

  /** @throws {P2PError} only if the tasks are too large to send */
  async #sendToDatabase(
    origin: string,
    { service, nodeId }: TaskDatabase,
    tasks: readonly NewTask[],
    timeoutMs: number,
  ): Promise<TakenTasks> {
    if (nodeId === undefined) return { failure: 'it is not on any node', isFull: false }

    // A primary that has been replaced may never answer.
    const replaced = new AbortController()
    const unsubscribe = this.#needs.scopes.onPlan(() => {
      if (this.#databaseOf(origin)?.nodeId !== nodeId) replaced.abort()
    })
    try {
      return await this.#send({ nodeId, database: service }, tasks, timeoutMs, replaced.signal)
    } catch (error) {
      if (codeOf(error) === 'P2P_TRANSPORT_TOO_LARGE') throw error
      return { failure: messageOf(error), isFull: false }
    } finally {
      unsubscribe()
    }
  }

  async #send(
    to: TaskDestination,
    tasks: readonly NewTask[],
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<TakenTasks> {
    const context = {
      ...contextOfNode(this.#needs, this.#identity, 'system', timeoutMs, signal),
      waitsForTransfer: false,
    }
    const params = { database: to.database, tasks }
    return (await this.#needs.calls.call('system/take_tasks', params, context, to.nodeId)) as TakenTasks
  }

  async #addToDisk(tasks: readonly NewTask[]): Promise<number[]> {
    const ids = await this.#disk.add(tasks)
    await this.#origins.note(tasks.map(({ request }) => originOf(request)))
    return ids
  }

  /** A disk trusts its tasks, so one that the database's rule refuses stays there. */
  #leavingDatabase(scope: ProjectScope, request: TaskRequest): TaskRequest | undefined {
    try {
      const { isToSibling } = this.#admission.admitFromDatabase(scope, request)
      const targetId = scope.services.includes(serviceOf(request.method)) ? scope.id : request.targetId
      return { ...request, isToSibling, projectId: scope.id, targetId }
    } catch {
      return undefined
    }
  }

  /** @throws {StorageError} P2P_STORAGE_UNAVAILABLE */
  #queueOf(database: string | undefined): TaskQueue {
    if (database === undefined) return this.#disk

    const open = this.#databases.get(database)
    if (open) return open.queue.require()
    const message = `${this.#identity.nodeId} does not have its primary`
    throw new StorageError('P2P_STORAGE_UNAVAILABLE', message, { service: database })
  }

  /** Opens the databases that the plan gives this node, and closes the others. */
  #followPlan(): void {
    const planned = new Map<string, ProjectScope>()
    for (const scope of this.#needs.scopes.projects().values())
      for (const { service, nodeId } of scope.taskDatabases ?? [])
        if (nodeId === this.#identity.nodeId) planned.set(service, scope)

    for (const [service, { scope }] of this.#databases)
      if (planned.get(service)?.project !== scope.project) this.#close(service)

    for (const [service, scope] of planned) {
      const open = this.#databases.get(service)
      if (open) open.scope = scope
      else this.#open(service, scope)
    }
  }

  #open(service: string, scope: ProjectScope): void {
    const queue: DatabaseQueue = new DatabaseQueue(
      {
        ...this.#needs,
        open: (signal) => this.#needs.openDatabase(service, scope.project, signal),
        admit: (request) => this.#admission.admitFromDatabase(open.scope, request),
      },
      { identity: this.#identity, service },
    )
    const open: OpenDatabase = { queue, scope }
    this.#databases.set(service, open)
  }

  #close(service: string): void {
    const stopped = this.#databases.get(service)?.queue.stop()
    this.#databases.delete(service)
    if (!stopped) return

    this.#closing.add(stopped)
    void stopped.then(() => this.#closing.delete(stopped))
  }
}

/** @throws {StorageError} if the store has not taken the tasks */
function idsOf(taken: TakenTasks, { nodeId, database }: TaskDestination): number[] {
  if ('ids' in taken) return taken.ids

  const name = database ?? nodeId
  const message = `The task was not confirmed by ${database === undefined ? 'the node' : 'the database'} ${name}: ${taken.failure}. See: p2p why ${name}`
  throw new StorageError(taken.isFull ? 'P2P_STORAGE_FULL' : 'P2P_STORAGE_UNAVAILABLE', message, { service: database })
}

/** A task must not start late because its sender's clock is ahead. */
function onOwnClock(task: NewTask, nowMs: number): NewTask {
  const aheadMs = task.addedMs - nowMs
  return aheadMs > 0 ? { ...task, addedMs: nowMs, dueMs: task.dueMs - aheadMs } : task
}

function inMessages(tasks: readonly NewTask[]): NewTask[][] {
  const messages: NewTask[][] = []
  let bytes = Infinity
  for (const { request, addedMs, dueMs, state, attempts, reason } of tasks) {
    const size = JSON.stringify(request).length
    if (bytes + size > MESSAGE_BYTES) {
      messages.push([])
      bytes = 0
    }
    messages.at(-1)?.push({ request, addedMs, dueMs, state, attempts, reason })
    bytes += size
  }
  return messages
}
