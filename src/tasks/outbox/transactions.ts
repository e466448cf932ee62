import type { NodeId } from '../../base/cluster/identity.ts'
import { messageOf, RpcError, StorageError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { TaskOutbox, ProjectScope } from '../../base/services/scope.ts'
import { type Clock, delay, waitAtMost } from '../../base/time.ts'
import { newTraceId, RawJson } from '../../rpc/index.ts'
import type { JoinedTransaction, ServiceScopes } from '../../service/index.ts'
import { type NewTasks, STORE_MS_MAX, STORE_RETRY_MS } from '../new-tasks.ts'
import type { StoreRequests } from '../store-requests.ts'
import type { TaskRequest } from '../task.ts'
import type { NodeOutboxes, OutboxAccess, OutboxAnswer, OutboxRequest } from './node-outboxes.ts'
import { derivedId, type OutboxEntry } from './outbox-entry.ts'
import { INSERT_ROW } from './outbox-table.ts'

const RESPONSE_MS_MAX = 10_000
/** For this long, a task with a key waits for the committed transactions that have queued one for its method. */
const KEYED_MS = 60_000
/** The most entries in each of the two tables that {@link Transactions} remembers. */
const REMEMBERED_MAX = 1_024

export interface TransactionsNeeds {
  clock: Clock
  random: Random
  scopes: Pick<ServiceScopes, 'of'>
  newTasks: Pick<NewTasks, 'make' | 'earlierIdOf'>
  requests: Pick<StoreRequests, 'call'>
  local: Pick<NodeOutboxes, 'serve'>
  outboxes?: Pick<OutboxAccess, 'events'> | undefined
}

/** What the app's connection has reported. */
export interface AppConnection {
  transaction: string
  /** See `DATABASE_IDENTITY`. */
  database: string
}

/** Who publishes an event, and in which call. */
type Publisher = Pick<TaskRequest, 'service' | 'subject' | 'traceId' | 'parentSpanId'>

/** Lets the tasks and events of this node's services join their transactions. The services write the rows, through their own connections. */
export class Transactions {
  readonly #needs: TransactionsNeeds
  readonly #nodeId: NodeId
  /** The service of each database identity. */
  readonly #databases = new Map<string, string>()
  /** When a transaction last queued a task with a key, for each method. */
  readonly #keyedMs = new Map<string, number>()

  constructor(needs: TransactionsNeeds, nodeId: NodeId) {
    this.#needs = needs
    this.#nodeId = nodeId
  }

  /** @param params as JSON @throws {P2PError} */
  async joinTask(
    connection: AppConnection,
    written: TaskRequest,
    params: string,
    delayMs: number,
  ): Promise<JoinedTransaction> {
    const { clock, random, newTasks } = this.#needs
    const task = newTasks.make(written, params, delayMs)
    const { request, addedMs } = task
    const id = (await newTasks.earlierIdOf(task)) ?? task.id
    const { method, service, name, key, targetId, subject, traceId, parentSpanId } = request
    const call = { method, service, name, key, targetId, subject, traceId, parentSpanId }
    const entry = { kind: 'task', ...call, nonce: newTraceId(random), addedMs: Math.floor(addedMs), delayMs } as const

    const joined = await this.#join(connection, entry, params)
    if (key !== undefined) remember(this.#keyedMs, method, clock.nowMs())
    return { ...joined, task: name === undefined ? derivedId(entry) : id }
  }

  /** @param data as JSON @throws {P2PError} */
  joinEvent(connection: AppConnection, publisher: Publisher, topic: string, data: string): Promise<JoinedTransaction> {
    const { clock, random, outboxes } = this.#needs
    outboxes?.events.announce(publisher.service, topic, new RawJson(data))

    const addedMs = Math.floor(clock.wallMs())
    return this.#join(connection, { kind: 'event', ...publisher, topic, nonce: newTraceId(random), addedMs }, data)
  }

  /** Waits until the committed tasks of a service's project are in its queue. @returns false if it has no outbox */
  async flush(service: string, signal?: AbortSignal): Promise<boolean> {
    const { outboxes = [] } = this.#needs.scopes.of(service) ?? {}
    await Promise.all(outboxes.map((outbox) => this.#ask(outbox, undefined, signal)))
    return outboxes.length > 0
  }

  /** Keeps a task from overtaking one with its key that has just been committed. Returns undefined if there can be none. Never rejects. */
  awaitEarlier({ service, method, key }: TaskRequest): Promise<unknown> | undefined {
    const keyedMs = key === undefined ? undefined : this.#keyedMs.get(method)
    if (keyedMs === undefined || this.#needs.clock.nowMs() - keyedMs > KEYED_MS) return undefined
    return this.flush(service).catch(() => {})
  }

  async #join(connection: AppConnection, entry: OutboxEntry & Publisher, params: string): Promise<JoinedTransaction> {
    const { clock, scopes } = this.#needs
    const deadlineMs = clock.nowMs() + STORE_MS_MAX

    for (;;) {
      const scope = scopes.of(entry.service)
      if (!scope?.outboxes) throw withoutDatabase(entry.service, scope)

      try {
        if (await this.#announce(scope.outboxes, connection.database))
          return {
            statement: INSERT_ROW,
            values: [scope.project, JSON.stringify(entry), params, connection.transaction],
          }
      } catch (error) {
        if (clock.nowMs() + STORE_RETRY_MS >= deadlineMs) throw error

        await delay(clock, STORE_RETRY_MS)
        continue
      }
      throw ofAnotherDatabase(scope, connection)
    }
  }

  /** Finds the outbox of the connection's database, which then exists and is being watched. @throws if that is unknown */
  async #announce(outboxes: readonly TaskOutbox[], identity: string): Promise<boolean> {
    const known = outboxes.find(({ service }) => service === this.#databases.get(identity))
    if (known) return this.#ask(known, identity)

    // A database that is down must not hold up the transactions of another.
    const found = Promise.withResolvers<boolean>()
    const answers = outboxes.map(async (outbox) => {
      if (!(await this.#ask(outbox, identity))) return

      remember(this.#databases, identity, outbox.service)
      found.resolve(true)
    })
    const none = Promise.allSettled(answers).then(() => Promise.all(answers))
    return Promise.race([found.promise, none.then(() => false)])
  }

  /** @throws {StorageError} */
  async #ask(
    { service, nodeId }: TaskOutbox,
    identity?: string,
    signal = new AbortController().signal,
  ): Promise<boolean> {
    const { clock, local, requests } = this.#needs
    const request: OutboxRequest = { database: service, identity }
    try {
      if (nodeId === undefined) throw new Error('it is not on any node')

      const answer = (await (nodeId === this.#nodeId
        ? waitAtMost(clock, RESPONSE_MS_MAX, local.serve(request))
        : requests.call(nodeId, 'system/ask_outbox', request, { timeoutMs: RESPONSE_MS_MAX, signal }))) as
        | OutboxAnswer
        | undefined
      if (!answer || 'failure' in answer) throw new Error(answer?.failure ?? 'it has not responded')
      return answer.isMatch
    } catch (error) {
      const message = `The outbox in the database ${service} cannot be used: ${messageOf(error)}. See: p2p why ${service}`
      throw new StorageError('P2P_STORAGE_UNAVAILABLE', message, { service })
    }
  }
}

function remember<Value>(table: Map<string, Value>, key: string, value: Value): void {
  table.delete(key)
  table.set(key, value)
  if (table.size > REMEMBERED_MAX) table.delete(table.keys().next().value as string)
}

function withoutDatabase(service: string, scope: ProjectScope | undefined): RpcError {
  const reason = scope
    ? `${scope.project} has none, or a node still runs 3.20. Add a service with "database: postgres:17" to p2p.yaml`
    : `${service} belongs to no project. Deploy it in a p2p.yaml that has a service with "database: postgres:17"`
  return new RpcError('P2P_TASK_TRANSACTION_INVALID', `"transaction" needs a PostgreSQL of the project, and ${reason}`)
}

function ofAnotherDatabase({ project, outboxes = [] }: ProjectScope, { database }: AppConnection): RpcError {
  const name = database.slice(database.indexOf(' ') + 1)
  const services = outboxes.map(({ service }) => service).join(' or ')
  const message = `The transaction is in a database "${name}" that ${project} does not take tasks from. Connect to the database in the {url:…} of ${services}`
  return new RpcError('P2P_TASK_TRANSACTION_INVALID', message)
}
