import type { NodeId, Subject } from '../base/cluster/identity.ts'
import { isOnline, type Membership } from '../base/cluster/member.ts'
import { messageOf, RpcError, StorageError } from '../base/errors.ts'
import type { Random } from '../base/random.ts'
import { type Clock, delay } from '../base/time.ts'
import { newTraceId } from '../rpc/index.ts'
import { type ServiceScopes, storedText, type TaskInfo, VALUE_BYTES_MAX } from '../service/index.ts'
import type { TaskDestination } from './contract/task-transfer.ts'
import { currentStoreOf, isFinal, STORE_MS_MAX, STORE_RETRY_MS } from './new-tasks.ts'
import type { Transactions } from './outbox/transactions.ts'
import type { TaskUse, UsedTask } from './queue/use-task.ts'
import type { RequestLimit, StoreRequests } from './store-requests.ts'

/** One request for a result waits this long, and is then repeated. */
const RESULT_WAIT_MS = 10_000
const RESPONSE_MS_MAX = 10_000

export interface TaskFinderNeeds {
  clock: Clock
  random: Random
  membership: Pick<Membership, 'members'>
  scopes: Pick<ServiceScopes, 'of' | 'tasksOf'>
  requests: StoreRequests
  transactions: Pick<Transactions, 'flush'>
}

/** A service of this node, and the call for which it asks. */
export interface TaskAsker {
  service: string
  subject: Subject | undefined
  signal: () => AbortSignal
}

/** Reads and controls tasks for this node's services. It looks in the project's store first, and then on every node. */
export class TaskFinder {
  readonly #needs: TaskFinderNeeds
  readonly #nodeId: NodeId

  constructor(needs: TaskFinderNeeds, nodeId: NodeId) {
    this.#needs = needs
    this.#nodeId = nodeId
  }

  async get(asker: TaskAsker, task: string): Promise<TaskInfo> {
    return (await this.#use(asker, { task })).info
  }

  async cancel(asker: TaskAsker, task: string): Promise<boolean> {
    return (await this.#use(asker, { task, isCancel: true })).isChanged
  }

  async signal(asker: TaskAsker, task: string, name: string, value: unknown): Promise<void> {
    // A signal without data must differ from a timeout.
    const data = storedText(
      `The data of signal "${name}"`,
      value === undefined ? true : value,
      VALUE_BYTES_MAX,
    ) as string
    await this.#use(asker, { task, signal: { id: newTraceId(this.#needs.random), name, data } })
  }

  /** Waits until the task has finished, or the asker's call has ended. @throws {RpcError} P2P_TASK_FAILED */
  async result(asker: TaskAsker, task: string): Promise<TaskInfo> {
    for (;;) {
      const { info, resultError } = await this.#use(asker, { task, waitMs: RESULT_WAIT_MS })
      const { state, reason } = info
      if (state === 'succeeded' && resultError === undefined) return info

      const failure = {
        succeeded: `has succeeded, but its result was not kept: ${resultError}`,
        dead: `is dead-lettered: ${reason}`,
        cancelled: 'was cancelled',
      }
      if (state in failure)
        throw new RpcError('P2P_TASK_FAILED', `Task ${task} ${failure[state as keyof typeof failure]}`, { task, state })
      asker.signal().throwIfAborted()
    }
  }

  /** @throws {P2PError} P2P_TASK_NOT_FOUND, P2P_STORAGE_UNAVAILABLE, or the store's refusal */
  async #use(asker: TaskAsker, what: Omit<TaskUse, 'services' | 'isOutsideProjects'>): Promise<UsedTask> {
    const { clock, scopes } = this.#needs
    const { service, subject } = asker
    const scope = scopes.of(service)
    const use = {
      ...what,
      services: [...(scope?.services ?? [service])],
      isOutsideProjects: !scope,
      tenant: subject?.tenant,
    }
    const deadlineMs = clock.nowMs() + STORE_MS_MAX

    for (;;) {
      try {
        return await this.#findCommitted(asker, use)
      } catch (error) {
        if (isFinal(error) || (error instanceof RpcError && error.code === 'P2P_TASK_NOT_FOUND')) throw error
        if (clock.nowMs() + STORE_RETRY_MS >= deadlineMs)
          throw new StorageError('P2P_STORAGE_UNAVAILABLE', `Task ${use.task} cannot be reached: ${messageOf(error)}`, {
            task: use.task,
          })
      }
      await delay(clock, STORE_RETRY_MS, asker.signal())
    }
  }

  /** A task whose transaction has just committed may still be in an outbox. */
  async #findCommitted(asker: TaskAsker, use: TaskUse): Promise<UsedTask> {
    try {
      return await this.#find(asker, use)
    } catch (error) {
      const isMissing = error instanceof RpcError && error.code === 'P2P_TASK_NOT_FOUND'
      if (!isMissing || !(await this.#needs.transactions.flush(asker.service, asker.signal()))) throw error
      return this.#find(asker, use)
    }
  }

  async #find(asker: TaskAsker, use: TaskUse): Promise<UsedTask> {
    const { membership, requests, scopes } = this.#needs
    const limit = (): RequestLimit => ({ timeoutMs: RESPONSE_MS_MAX + (use.waitMs ?? 0), signal: asker.signal() })
    const plan = scopes.tasksOf(asker.service)
    const { nodeId, database } = currentStoreOf(plan, false) ?? { nodeId: this.#nodeId }
    if (nodeId === undefined) throw new Error(`the database ${database} is not on any node`)

    const usual: TaskDestination = { nodeId, database }
    const found = await requests.use(usual, use, limit)
    if (found) return found

    const members = membership.members()
    const others = members
      .filter(isOnline)
      .flatMap(({ record }) => (requests.isOlder(record.nodeId) ? [] : record.nodeId))
    const answers = await Promise.allSettled(others.map((other) => requests.use(other, use, limit)))
    const failures = answers.flatMap((answer) => (answer.status === 'rejected' ? [answer.reason as Error] : []))
    for (const answer of answers) if (answer.status === 'fulfilled' && answer.value) return answer.value

    // Without a database, any node may have it. With one, only a task that has just moved there can have been missed.
    const failure = failures.find(isFinal) ?? (database === undefined ? failures[0] : undefined)
    if (failure) throw failure
    const moved = database === undefined ? null : await requests.use(usual, use, limit)
    if (moved) return moved

    const offline = database === undefined ? members.find((member) => !isOnline(member))?.record.nodeId : undefined
    throw offline === undefined ? notFound(use.task) : maybeOffline(use.task, offline)
  }
}

function notFound(task: string): RpcError {
  const message = `Task ${task} does not exist, is no longer kept, or belongs to another project or tenant. Use the ID that "later" has returned`
  return new RpcError('P2P_TASK_NOT_FOUND', message, { task })
}

function maybeOffline(task: string, nodeId: NodeId): RpcError {
  const message = `No online node has task ${task} for this project and tenant. It may be on the disk of ${nodeId}, which is offline`
  return new RpcError('P2P_TASK_NOT_FOUND', message, { task, node: nodeId })
}
