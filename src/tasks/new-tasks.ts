import { formatBytes, toHex } from '../base/binary/bytes.ts'
import type { NodeId } from '../base/cluster/identity.ts'
import { isOnline, type Membership } from '../base/cluster/member.ts'
import { codeOf, type ErrorCode, messageOf, RpcError, StorageError } from '../base/errors.ts'
import type { Random } from '../base/random.ts'
import type { TaskPlan } from '../base/services/scope.ts'
import { type Clock, delay } from '../base/time.ts'
import { newSpanId, parseMethodName } from '../rpc/index.ts'
import { bytesInMessage, type ServiceScopes, TASK_BYTES_MAX } from '../service/index.ts'
import type { TaskDestination } from './contract/task-transfer.ts'
import type { MethodRenames } from './method-renames.ts'
import { sendToOlderNode } from './older-nodes.ts'
import type { RequestLimit, StoreRequests } from './store-requests.ts'
import type { TaskAdmission } from './task-admission.ts'
import { namedId, type NewTask, type TaskRequest } from './task.ts'

/** How long a request waits for its project's store. This covers a failover, and ends before the caller's own 30 s do. */
export const STORE_MS_MAX = 25_000
export const STORE_RETRY_MS = 200

/** The store has refused the request itself, so repeating it is pointless. */
const FINAL: ReadonlySet<ErrorCode | undefined> = new Set<ErrorCode>([
  'P2P_RPC_ACCESS_DENIED',
  'P2P_RPC_INVALID_PARAMS',
  'P2P_TASK_CONFLICT',
  'P2P_TASK_FINISHED',
  'P2P_TASK_INVALID',
  'P2P_TRANSPORT_TOO_LARGE',
])

export function isFinal(error: unknown): boolean {
  return FINAL.has(codeOf(error))
}

export interface NewTasksNeeds {
  clock: Clock
  random: Random
  membership: Pick<Membership, 'get'>
  scopes: Pick<ServiceScopes, 'of' | 'tasksOf' | 'onPlan'>
  admission: TaskAdmission
  requests: StoreRequests
  names: Pick<MethodRenames, 'othersOf'>
}

/** A store as the plan names it. A database has no node while it has no primary. */
export type PlannedStore = Omit<TaskDestination, 'nodeId'> & { nodeId: NodeId | undefined }

/** Makes the tasks of this node's services, and sends each to its project's store. */
export class NewTasks {
  readonly #needs: NewTasksNeeds
  readonly #nodeId: NodeId
  /** Makes this process's IDs differ from all others, whatever the fast random generator returns. */
  readonly #instance: string

  constructor(needs: NewTasksNeeds, nodeId: NodeId) {
    this.#needs = needs
    this.#nodeId = nodeId
    this.#instance = toHex(needs.random.bytes(3))
  }

  /** Checks a task and gives it its ID. @param params as JSON @throws {RpcError} */
  make(written: TaskRequest, params: string, delayMs = 0): NewTask {
    const { clock, random, admission, scopes } = this.#needs
    if (!parseMethodName(written.method))
      throw new RpcError(
        'P2P_RPC_INVALID_PARAMS',
        'A task needs the names of a service and a method, as in proxy.mail.later.send()',
      )
    if (params.length > TASK_BYTES_MAX / 6 && bytesInMessage(params) > TASK_BYTES_MAX) {
      const message = `The parameters of a task may have up to ${formatBytes(TASK_BYTES_MAX)}. Put large data in a bucket, and pass its name`
      throw new RpcError('P2P_TRANSPORT_TOO_LARGE', message, { max: TASK_BYTES_MAX })
    }

    const request = admission.prepare(written, this.#nodeId)
    const addedMs = clock.wallMs()
    // An ID that begins with the time is added at the end of the index.
    const id =
      request.name === undefined
        ? Math.floor(addedMs / 1_000).toString(36) + this.#instance + newSpanId(random).slice(0, 12)
        : namedId(scopes.of(request.service)?.project, request)
    return { id, request, params, addedMs, dueMs: addedMs + delayMs }
  }

  /**
   * Stores all of the tasks, or none. It never falls back on this node's disk, because a confirmed task must outlive this machine.
   * @param origin the service that has queued them
   * @param mayExist set if they may have been stored before
   * @returns their IDs, once they are durable
   * @throws {P2PError}
   */
  async store(
    origin: string,
    tasks: NewTask[],
    { mayExist = false, signal }: { mayExist?: boolean; signal?: AbortSignal } = {},
  ): Promise<string[]> {
    const { clock } = this.#needs
    const deadlineMs = clock.nowMs() + STORE_MS_MAX
    const isNamed = tasks.some(({ request }) => (request.name ?? request.key) !== undefined)

    for (let isFirstTry = !mayExist; ; isFirstTry = false) {
      const { nodeId, database } = this.#storeOf(origin, isNamed)
      try {
        if (nodeId === undefined) throw new Error('it is not on any node')

        const earlier = isNamed ? await this.#joinEarlier(origin, tasks, deadlineMs) : undefined
        return earlier ?? (await this.#send(origin, { nodeId, database }, tasks, { isFirstTry, isNamed, deadlineMs }))
      } catch (error) {
        if (isFinal(error)) throw error

        const isFull = codeOf(error) === 'P2P_STORAGE_FULL'
        if (isFull || clock.nowMs() + STORE_RETRY_MS >= deadlineMs)
          throw unconfirmed({ nodeId, database }, error, isFull)
      }
      await delay(clock, STORE_RETRY_MS, signal)
    }
  }

  #storeOf(origin: string, isNamed: boolean): PlannedStore {
    return currentStoreOf(this.#needs.scopes.tasksOf(origin), isNamed) ?? { nodeId: this.#nodeId }
  }

  async #send(
    origin: string,
    to: TaskDestination,
    tasks: NewTask[],
    { isFirstTry, isNamed, deadlineMs }: { isFirstTry: boolean; isNamed: boolean; deadlineMs: number },
  ): Promise<string[]> {
    const { clock, requests, scopes } = this.#needs
    let unsubscribe: (() => void) | undefined

    // A primary that has been replaced may never answer.
    const limit = (): RequestLimit => {
      const replaced = new AbortController()
      unsubscribe = scopes.onPlan(() => this.#storeOf(origin, isNamed).nodeId === to.nodeId || replaced.abort())
      return { timeoutMs: deadlineMs - clock.nowMs(), signal: replaced.signal }
    }

    try {
      if (!isNamed && requests.isOlder(to.nodeId)) return await sendToOlderNode(requests, to, tasks, limit())

      await requests.add(
        to,
        tasks,
        { isNew: isFirstTry && tasks.every(({ request }) => request.name === undefined) },
        limit,
      )
      return tasks.map(({ id }) => id)
    } finally {
      unsubscribe?.()
    }
  }

  /** Returns the ID of the task that has this one's `id` under another name of its method. @throws {P2PError} */
  async earlierIdOf(task: NewTask): Promise<string | undefined> {
    const { clock, names, scopes } = this.#needs
    const { service, method, name } = task.request
    if (name === undefined) return undefined

    for (const other of names.othersOf(method)) {
      // Without its key, a store takes it only if it already has it.
      const request = { ...task.request, method: other, key: undefined }
      const id = namedId(scopes.of(service)?.project, request)
      if (await this.#offer(service, [{ ...task, id, request }], clock.nowMs() + STORE_MS_MAX, true)) return id
    }
    return undefined
  }

  /** A task with the same `id` or `key` may be in a store that it is leaving, or have another name of its method. @returns the IDs, if that was so */
  async #joinEarlier(origin: string, tasks: NewTask[], deadlineMs: number): Promise<string[] | undefined> {
    const [task] = tasks
    const others = task && !task.past && tasks.length === 1 ? this.#needs.names.othersOf(task.request.method) : []
    const earlierId = task && others.length > 0 ? await this.earlierIdOf(task) : undefined
    if (earlierId !== undefined) return [earlierId]

    for (const keyMethod of task?.request.key === undefined ? [] : others) {
      const sharing = tasks.map((each) => ({ ...each, request: { ...each.request, keyMethod } }))
      if (await this.#offer(origin, sharing, deadlineMs, true)) return tasks.map(({ id }) => id)
    }
    return (await this.#offer(origin, tasks, deadlineMs, false)) ? tasks.map(({ id }) => id) : undefined
  }

  /** Stores the tasks in a store that has their ID or key. A former store that cannot be reached is passed over. */
  async #offer(origin: string, tasks: NewTask[], deadlineMs: number, includesCurrent: boolean): Promise<boolean> {
    const { clock, membership, requests, scopes } = this.#needs
    const limit = (): RequestLimit => ({ timeoutMs: deadlineMs - clock.nowMs(), signal: new AbortController().signal })
    const add = (to: TaskDestination): Promise<boolean> => requests.add(to, tasks, { isOnlyIfKnown: true }, limit)

    for (const { nodeId, database } of formerStoresOf(scopes.tasksOf(origin))) {
      if (nodeId === undefined || !isOnline(membership.get(nodeId))) continue

      const isAdded = await add({ nodeId, database }).catch((error: unknown) => {
        if (isFinal(error)) throw error
      })
      if (isAdded) return true
    }
    if (!includesCurrent) return false

    const { nodeId, database } = this.#storeOf(origin, true)
    if (nodeId === undefined) throw unconfirmed({ nodeId, database }, 'it is not on any node', false)
    return add({ nodeId, database })
  }
}

/** Returns undefined if a node keeps such a task on its own disk. @param isNamed whether it has an `id` or a `key` */
export function currentStoreOf({ taskDatabases, taskNodes }: TaskPlan, isNamed: boolean): PlannedStore | undefined {
  const database = taskDatabases?.find(({ isFormer }) => !isFormer)
  if (database) return { nodeId: database.nodeId, database: database.service }

  const node = isNamed ? taskNodes?.find(({ isFormer }) => !isFormer) : undefined
  return node && { nodeId: node.nodeId }
}

function formerStoresOf({ taskDatabases = [], taskNodes = [] }: TaskPlan): PlannedStore[] {
  return [
    ...taskDatabases.flatMap(({ service, nodeId, isFormer }) => (isFormer ? { nodeId, database: service } : [])),
    ...taskNodes.flatMap(({ nodeId, isFormer }) => (isFormer ? { nodeId } : [])),
  ]
}

function unconfirmed({ nodeId, database }: PlannedStore, cause: unknown, isFull: boolean): StorageError {
  const name = database ?? nodeId
  const message = `The task was not confirmed by ${database === undefined ? 'the node' : 'the database'} ${name}: ${messageOf(cause)}. See: p2p why ${name}`
  return new StorageError(isFull ? 'P2P_STORAGE_FULL' : 'P2P_STORAGE_UNAVAILABLE', message, { service: database })
}
