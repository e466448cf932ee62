/* What a node asks of a store, whether that is its own or another node's. */
import { z } from 'zod'
import type { NodeId, NodeIdentity } from '../base/cluster/identity.ts'
import type { Membership } from '../base/cluster/member.ts'
import {
  codeOf,
  type ErrorCode,
  type ErrorDetails,
  messageOf,
  P2PError,
  RpcError,
  StorageError,
} from '../base/errors.ts'
import type { Random } from '../base/random.ts'
import { isReservedName } from '../base/services/service-name.ts'
import type { Clock } from '../base/time.ts'
import { type Caller, contextOfNode } from '../service/index.ts'
import type { TaskDestination } from './contract/task-transfer.ts'
import type { NodeQueues } from './node-queues.ts'
import type { AddOptions } from './queue/add-tasks.ts'
import { TASK_USE, type TaskUse, type UsedTask, useTask } from './queue/use-task.ts'
import type { RecentOrigins } from './recent-origins.ts'
import { NAME, NEW_TASK } from './task-schemas.ts'
import { type NewTask, originOf } from './task.ts'

export const STORE_REQUEST = z.object({
  /** Absent for the node's disk. */
  database: NAME.optional(),
  add: z.object({ tasks: z.array(NEW_TASK), isOnlyIfKnown: z.boolean().optional() }).optional(),
  use: TASK_USE.optional(),
  /** With `use`: whether to look in all of the node's stores. */
  isAnywhere: z.boolean().optional(),
})
export type TaskStoreRequest = z.infer<typeof STORE_REQUEST>

/** A failure is a result, so that it keeps its code, and does not open the circuit breaker for the node's other stores. */
type StoreAnswer = { value: unknown } | { failure: { code: ErrorCode; message: string; details: ErrorDetails } }

export interface StoreRequestsNeeds {
  clock: Clock
  random: Random
  calls: Caller
  membership: Pick<Membership, 'get'>
  queues: NodeQueues
  origins: RecentOrigins
}

/** How long a request to another node may take. */
export interface RequestLimit {
  timeoutMs: number
  signal: AbortSignal
}

export class StoreRequests {
  readonly #needs: StoreRequestsNeeds
  readonly #identity: NodeIdentity

  constructor(needs: StoreRequestsNeeds, identity: NodeIdentity) {
    this.#needs = needs
    this.#identity = identity
  }

  /** @param limit called only for another node @returns whether the store now has the tasks @throws {P2PError} */
  add(
    { nodeId, database }: TaskDestination,
    tasks: NewTask[],
    options: AddOptions,
    limit: () => RequestLimit,
  ): Promise<boolean> {
    if (nodeId === this.#identity.nodeId) return this.#addHere(database, tasks, options)

    const add = { tasks, isOnlyIfKnown: options.isOnlyIfKnown }
    return this.#ask(nodeId, { database, add }, limit()) as Promise<boolean>
  }

  /** @param place a node alone stands for all of its stores @returns null if the task is not there @throws {P2PError} */
  use(place: TaskDestination | NodeId, use: TaskUse, limit: () => RequestLimit): Promise<UsedTask | null> {
    const { nodeId, database } = typeof place === 'string' ? { nodeId: place, database: undefined } : place
    const request = { database, use, isAnywhere: typeof place === 'string' }
    return (
      nodeId === this.#identity.nodeId ? this.#useHere(request, use) : this.#ask(nodeId, request, limit())
    ) as Promise<UsedTask | null>
  }

  /** Handles another node's request. */
  async serve(request: TaskStoreRequest): Promise<StoreAnswer> {
    const { database, add, use } = request
    try {
      // A built-in service has more rights on a coordinator than on the sender.
      const reserved = add?.tasks.find((task) => isReservedName(task.request.service))
      if (reserved)
        throw new RpcError('P2P_RPC_ACCESS_DENIED', `No node takes the tasks of ${reserved.request.service}`)

      return { value: await (add ? this.#addHere(database, add.tasks, add) : use && this.#useHere(request, use)) }
    } catch (error) {
      const details = error instanceof P2PError ? error.details : {}
      return { failure: { code: codeOf(error) ?? 'P2P_STORAGE_FAILED', message: messageOf(error), details } }
    }
  }

  /** Whether a node runs 3.20, which knows neither IDs nor keys. */
  isOlder(nodeId: NodeId): boolean {
    const member = this.#needs.membership.get(nodeId)
    return member !== undefined && !member.record.features?.includes('taskRuns')
  }

  call(nodeId: NodeId, method: string, params: object, { timeoutMs, signal }: RequestLimit): Promise<unknown> {
    const context = {
      ...contextOfNode(this.#needs, this.#identity, 'system', timeoutMs, signal),
      waitsForTransfer: false,
    }
    return this.#needs.calls.call(method, params, context, nodeId)
  }

  async #ask(nodeId: NodeId, request: TaskStoreRequest, limit: RequestLimit): Promise<unknown> {
    if (this.isOlder(nodeId)) throw new StorageError('P2P_STORAGE_UNAVAILABLE', `${nodeId} has not been upgraded yet`)

    const answer = (await this.call(nodeId, 'system/ask_task_store', request, limit)) as StoreAnswer
    if (!('failure' in answer)) return answer.value
    throw new RpcError(answer.failure.code, answer.failure.message, answer.failure.details)
  }

  async #addHere(database: string | undefined, tasks: readonly NewTask[], options: AddOptions): Promise<boolean> {
    const { queues, origins } = this.#needs
    const queue =
      queues.find(database) ?? (await (options.isOnlyIfKnown ? queues.existing(database) : queues.require(database)))
    const isAdded = (await queue?.add(tasks, options)) ?? false

    if (isAdded && database === undefined) await origins.note(tasks.map(({ request }) => originOf(request)))
    return isAdded
  }

  /** A store that cannot be used counts only if no other has the task. */
  async #useHere({ database, isAnywhere }: TaskStoreRequest, use: TaskUse): Promise<UsedTask | null> {
    const { clock, queues } = this.#needs
    const stores = isAnywhere ? [undefined, ...queues.databases().map(({ service }) => service)] : [database]

    let failure: Error | undefined
    for (const store of stores) {
      const queue =
        queues.find(store) ?? (await queues.existing(store).catch((error: unknown) => void (failure = error as Error)))
      const used = queue && (await useTask(clock, queue, use))
      if (used) return used
    }
    if (failure) throw failure
    return null
  }
}
