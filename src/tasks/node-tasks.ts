import type { NodeId, NodeIdentity } from '../base/cluster/identity.ts'
import type { Component } from '../base/component.ts'
import type { ProjectScope } from '../base/services/scope.ts'
import { isReservedName } from '../base/services/service-name.ts'
import { waitAtMost } from '../base/time.ts'
import { type PublishedEvent, serviceOf, type ServiceScopes } from '../service/index.ts'
import type { TaskHoldings } from './contract/task-holdings.ts'
import type { TaskErasure, TaskMove } from './contract/task-transfer.ts'
import { MethodRenames } from './method-renames.ts'
import { NewTasks } from './new-tasks.ts'
import { NodeQueues, type NodeQueuesNeeds, type OpenDatabase } from './node-queues.ts'
import { takeFromOlderNode } from './older-nodes.ts'
import { NodeOutboxes, type NodeOutboxesNeeds } from './outbox/node-outboxes.ts'
import { Transactions } from './outbox/transactions.ts'
import { eraseTasks, moveTasks, type TaskMover } from './queue/hand-over.ts'
import { originCounts, type QueueStats, queueStats } from './queue/queue-stats.ts'
import { RecentOrigins } from './recent-origins.ts'
import type { ReportAnswer, RunAnswer, RunOrder, RunReport } from './run-messages.ts'
import { TaskRunner, type TaskRunnerNeeds } from './runner/task-runner.ts'
import { StoreRequests, type StoreRequestsNeeds } from './store-requests.ts'
import { TaskAdmission } from './task-admission.ts'
import { TaskFinder } from './task-finder.ts'
import { namedId, type NewTask, type QueuedTask, type TaskRequest } from './task.ts'

/** No task starts while a batch is on its way, so a move gives up early. */
const MOVE_BATCH_MS_MAX = 10_000
/** The limit of a message between a queue and a runner. A report waits for a commit. */
const RUN_MESSAGE_MS_MAX = 30_000
/** How long a node that is stopping waits for the queues to confirm its last outcomes. */
const FINISH_MS_MAX = 5_000
/** The most that a report may list. */
const QUEUES_MAX = 512

export interface NodeTasksNeeds
  extends Omit<NodeQueuesNeeds, 'admission' | 'send' | 'started'>,
    Pick<TaskRunnerNeeds, 'targets' | 'spans'>,
    Pick<NodeOutboxesNeeds, 'outboxes'>,
    Pick<StoreRequestsNeeds, 'calls'> {
  scopes: ServiceScopes
  /** Sends the coordinators a report with {@link NodeTasks.report}. Never rejects. */
  announce(): Promise<void>
}

/** What a node reports about its tasks. */
export interface TaskReport {
  queues: (QueueStats & { database?: string })[]
  holdings: TaskHoldings
}

/** Joins a node's parts in tasks: it stores those of its services, keeps the queues of its stores, and runs attempts for any queue. */
export class NodeTasks implements Component {
  readonly name = 'tasks'
  readonly queues: NodeQueues
  readonly requests: StoreRequests
  readonly newTasks: NewTasks
  readonly outboxes: NodeOutboxes
  readonly transactions: Transactions
  readonly finder: TaskFinder
  readonly runner: TaskRunner
  readonly #needs: NodeTasksNeeds
  readonly #nodeId: NodeId
  readonly #admission: TaskAdmission
  readonly #origins: RecentOrigins
  readonly #names: MethodRenames
  readonly #started = Promise.withResolvers<void>()
  readonly #closing = new AbortController()
  readonly #unsubscribe: (() => void)[] = []
  #knowsDisk = false
  #stopped: Promise<void> | undefined

  constructor(needs: NodeTasksNeeds, identity: NodeIdentity) {
    const { nodeId } = identity
    const admission = new TaskAdmission(needs)
    const origins = new RecentOrigins(needs.clock, () => needs.announce())
    const started = this.#started.promise
    const queues = new NodeQueues({ ...needs, admission, started, send: (to, order) => this.#order(to, order) }, nodeId)
    const requests = new StoreRequests({ ...needs, queues, origins }, identity)
    const names = new MethodRenames(needs.membership)
    const newTasks = new NewTasks({ ...needs, admission, requests, names }, nodeId)

    this.#needs = needs
    this.#nodeId = nodeId
    this.#admission = admission
    this.#origins = origins
    this.#names = names
    this.queues = queues
    this.requests = requests
    this.newTasks = newTasks
    this.outboxes = new NodeOutboxes({ ...needs, admission, newTasks }, nodeId)
    this.transactions = new Transactions({ ...needs, newTasks, requests, local: this.outboxes }, nodeId)
    this.finder = new TaskFinder({ ...needs, requests, transactions: this.transactions }, nodeId)
    this.runner = new TaskRunner({ ...needs, identity, send: (to, report) => this.#report(to, report) })
  }

  async start(): Promise<void> {
    const { scopes } = this.#needs
    this.#unsubscribe.push(
      this.#admission.follow(),
      this.#names.follow(),
      this.runner.follow(),
      scopes.onPlan(() => this.queues.followPlan()),
      scopes.onPlan(() => this.outboxes.followPlan()),
    )
    this.queues.followPlan()
    this.outboxes.followPlan()
    this.#started.resolve()

    // A disk that cannot be opened is tried again, and holds nothing else up.
    const known = (): void => void (this.#knowsDisk = true)
    this.queues.existing(undefined).then(known, known)
  }

  /** Takes no more attempts, and briefly waits for the last outcomes. The queues stay open until {@link close}, because stopping services still queue tasks. */
  stop(): Promise<void> {
    return (this.#stopped ??= waitAtMost(this.#needs.clock, FINISH_MS_MAX, this.runner.finish()))
  }

  async close(): Promise<void> {
    for (const unsubscribe of this.#unsubscribe.splice(0)) unsubscribe()
    this.#closing.abort()
    this.outboxes.stop()
    await this.queues.stop()
  }

  /** Queues a call of a service on this node. @param params as JSON @returns the task's ID, once it is durable @throws {P2PError} */
  async queue(request: TaskRequest, params: string, delayMs = 0): Promise<string> {
    const task = this.newTasks.make(request, params, delayMs)
    const earlier = this.transactions.awaitEarlier(task.request)
    if (earlier) await earlier

    const [id = ''] = await this.newTasks.store(request.service, [task])
    return id
  }

  /** Queues an event of a service on this node for the methods with `on`. */
  async queueEvent(event: PublishedEvent, methods: readonly string[]): Promise<void> {
    await this.newTasks.store(event.from.service, this.tasksOfEvent(event, methods))
  }

  tasksOfEvent({ data, from, subject, traceId, spanId }: PublishedEvent, methods: readonly string[]): NewTask[] {
    const common = { publisher: from.service, subject, traceId, parentSpanId: spanId }
    const params = data.text === 'null' ? '{}' : data.text
    return methods.map((method) => this.newTasks.make({ ...common, method, service: serviceOf(method) }, params))
  }

  takeFromOlderNode(sent: Parameters<typeof takeFromOlderNode>[2]): ReturnType<typeof takeFromOlderNode> {
    return takeFromOlderNode({ random: this.#needs.random, requests: this.requests }, this.#nodeId, sent)
  }

  /** Handles a runner's report. */
  async takeReport(nodeId: NodeId, report: RunReport): Promise<ReportAnswer> {
    return (
      (await this.queues
        .find(report.database)
        ?.report(nodeId, report)
        .catch(() => undefined)) ?? {}
    )
  }

  /** Passes tasks to another store. Those that are running stay. @returns the number of tasks that have moved */
  async move({ database, project, to }: TaskMove, signal: AbortSignal): Promise<number> {
    const queue = await this.queues.existing(database)
    if (!queue || (to.nodeId === this.#nodeId && to.database === database)) return 0

    const owner = this.queues.database(database)?.scope
    const mover: TaskMover = {
      requestOf: ({ id, request }) => {
        if (!request || isReservedName(request.service)) return undefined
        if (owner) return this.#leavingProject(owner, id, request)
        // A project must not get the tasks of a deleted one.
        return project && (request.projectId ?? project.id) !== project.id ? undefined : request
      },
      send: async (tasks) =>
        void (await this.requests.add(to, tasks, {}, () => ({ timeoutMs: MOVE_BATCH_MS_MAX, signal }))),
    }
    return moveTasks(queue, { origins: project?.services }, mover, signal)
  }

  /** Deletes the tasks that a deleted project has queued, and those that wait for it. @returns their number */
  async erase({ services, successorId }: TaskErasure, signal: AbortSignal): Promise<number> {
    const isObsolete = ({ request, origin }: QueuedTask): boolean => {
      if (successorId === undefined || !request) return true
      if (services.includes(origin)) return request.projectId !== successorId
      return request.targetId !== undefined && request.targetId !== successorId
    }

    const others = this.queues.databases().filter(({ scope }) => !scope || scope.id !== successorId)
    let count = 0
    for (const queue of [await this.queues.existing(undefined), ...others.map(({ keeper }) => keeper.queue)])
      if (queue) count += await eraseTasks(queue, { origins: services, targets: services }, isObsolete, signal)
    return count
  }

  /** Undefined while the tasks on the disk are unknown. */
  report(): TaskReport | undefined {
    const nowMs = this.#needs.clock.wallMs()
    const { disk } = this.queues
    if (disk ? !disk.queue : !this.#knowsDisk) return undefined

    const databases = this.queues.databases()
    const inDatabases = databases.flatMap(({ service, keeper: { queue } }) =>
      queue ? queueStats(queue, nowMs).map((each) => ({ ...each, database: service })) : [],
    )
    return {
      queues: [...(disk?.queue ? queueStats(disk.queue, nowMs) : []), ...inDatabases].slice(0, QUEUES_MAX),
      holdings: {
        origins: this.#origins.mark(disk?.queue ? originCounts(disk.queue) : []),
        databases: databases.map(holdingsOf),
      },
    }
  }

  /** The other stores trust their tasks, so one that the project's rule refuses stays where it is. */
  #leavingProject(scope: ProjectScope, id: string, request: TaskRequest): TaskRequest | undefined {
    try {
      const { isToSibling, isForeign } = this.#admission.admitFromProject(scope, request)
      const targetId = scope.services.includes(serviceOf(request.method)) ? scope.id : request.targetId
      const leaving = { ...request, isToSibling, isForeign, projectId: scope.id, targetId }
      // It must not take the ID that another project's task would get.
      return /^[\da-f]{24}$/.test(id) && id !== namedId(scope.project, leaving) ? undefined : leaving
    } catch {
      return undefined
    }
  }

  async #order(nodeId: NodeId, order: RunOrder): Promise<RunAnswer> {
    if (nodeId === this.#nodeId) return this.runner.order(nodeId, order)
    return (await this.#send(nodeId, 'system/run_tasks', order)) as RunAnswer
  }

  #report(nodeId: NodeId, report: RunReport): Promise<ReportAnswer> {
    if (nodeId === this.#nodeId) return this.takeReport(nodeId, report)
    return this.#send(nodeId, 'system/report_tasks', report) as Promise<ReportAnswer>
  }

  #send(nodeId: NodeId, method: string, message: object): Promise<unknown> {
    return this.requests.call(nodeId, method, message, { timeoutMs: RUN_MESSAGE_MS_MAX, signal: this.#closing.signal })
  }
}

function holdingsOf({ service, keeper: { queue, problem }, scope }: OpenDatabase): TaskHoldings['databases'][number] {
  if (!queue) return { service, problem }

  const origins = originCounts(queue)
  const count = origins.reduce((sum, each) => sum + each.count, 0)
  const finished = origins.reduce((sum, each) => sum + (each.finished ?? 0), 0)
  return { service, count, finished, ...(!scope && { origins }) }
}
