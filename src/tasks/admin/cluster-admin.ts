import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import { isOnline, type Member, type Membership } from '../../base/cluster/member.ts'
import { messageOf, RpcError, StorageError } from '../../base/errors.ts'
import { toHex } from '../../base/binary/bytes.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { type Caller, contextOfNode, storedText, VALUE_BYTES_MAX } from '../../service/index.ts'
import type { TaskAdmin, TaskChange, TaskFilter, TaskLookup, TaskSearch, TaskSummary } from '../contract/task-admin.ts'
import type { TaskStates } from '../contract/task-list.ts'
import { TASK_STATES } from '../contract/task-filters.ts'
import type { ChangedTasks, UnknownStore } from '../contract/task-schemas.ts'
import { noTasks } from '../queue/task-counts.ts'
import { statesOf } from '../queue/task-search.ts'
import { compare, cursorOf, positionOfTask } from '../task-listing.ts'
import type { AdminRequest, AdminResponse, StoreShare } from './node-admin.ts'
import { askOlderNode } from './older-node-admin.ts'

const RESPONSE_MS_MAX = 10_000
/** The longest that a client waits for a response. */
const BULK_MS_MAX = 600_000

export interface ClusterTaskAdminNeeds {
  clock: Clock
  random: Random
  calls: Caller
  membership: Pick<Membership, 'members' | 'get'>
  /** Returns the databases that hold tasks, but whose primary is on no node. */
  unplacedDatabases: () => string[]
}

interface Gathered {
  nodes: { nodeId: NodeId; shares: StoreShare[] }[]
  unknown: UnknownStore[]
}

/** Finds and changes tasks for users, by asking every node that may have them. */
export class ClusterTaskAdmin implements TaskAdmin {
  readonly #needs: ClusterTaskAdminNeeds
  readonly #identity: NodeIdentity

  constructor(needs: ClusterTaskAdminNeeds, identity: NodeIdentity) {
    this.#needs = needs
    this.#identity = identity
  }

  async list(
    { filter, nodeId }: TaskSearch,
    { limit, cursor }: Parameters<TaskAdmin['list']>[1],
  ): ReturnType<TaskAdmin['list']> {
    const { nodes, unknown } = await this.#gather({ action: 'list', filter, limit, cursor }, nodeId)
    const shares = nodes.flatMap((node) => node.shares)

    // A task that is moving is in two stores for a moment.
    const byId = new Map(shares.flatMap(({ tasks = [] }) => tasks).map((task) => [task.task, task]))
    const found = [...byId.values()].map((task) => ({ task, ...positionOfTask(task) })).sort(compare)
    const page = found.slice(0, limit)
    const last = found.length > limit ? page.at(-1) : undefined

    return {
      tasks: page.map(({ task }) => task),
      ...(last && { next_cursor: cursorOf(last) }),
      counts: countsOf(shares),
      nodes: nodes.map((node) => ({ node_id: node.nodeId, counts: countsOf(node.shares) })),
      unknown,
    }
  }

  async find(task: string, services: TaskFilter['services']): Promise<TaskLookup> {
    const { nodes, unknown } = await this.#gather({ action: 'find', task, services })
    const records = nodes.flatMap(({ shares }) => shares.flatMap(({ record }) => record ?? []))

    // A project can write any ID into its own database, which must not take the place of another project's task.
    const [record] = records
    if (records.some(({ summary }) => summary.method !== record?.summary.method)) {
      const message = `Several stores have a task with the ID ${task}. Select one with: p2p tasks --id ${task} --project PROJECT`
      throw new RpcError('P2P_TASK_CONFLICT', message, { task })
    }
    return record ? { record } : { unknown }
  }

  async changeAll(change: TaskChange, { filter, nodeId }: TaskSearch): Promise<ChangedTasks> {
    const { nodes, unknown } = await this.#gather({ action: 'changeAll', change, filter }, nodeId)
    const changed = nodes.flatMap(({ shares }) => shares).reduce((sum, share) => sum + (share.changed ?? 0), 0)
    return { changed, unknown }
  }

  change(change: TaskChange, { task, database, node_id: nodeId }: TaskSummary): Promise<void> {
    return this.#changeOn(nodeId, { action: 'change', change, task, database })
  }

  async signal({ task, database, node_id: nodeId }: TaskSummary, name: string, value: unknown): Promise<void> {
    // A signal without data must differ from a timeout.
    const data = storedText(`The data of signal "${name}"`, value === undefined ? true : value, VALUE_BYTES_MAX)
    const signal = { id: toHex(this.#needs.random.bytes(16)), name, data: data as string }
    await this.#changeOn(nodeId, { action: 'signal', signal, task, database })
  }

  async #changeOn(nodeId: NodeId, request: AdminRequest & { task: string }): Promise<void> {
    const { task } = request
    const { refusal } = await this.#ask(this.#needs.membership.get(nodeId), request).catch((error: unknown) => {
      const message = `${nodeId} has not confirmed the change to task ${task}: ${messageOf(error)}`
      throw new StorageError('P2P_STORAGE_UNAVAILABLE', message, { task })
    })
    if (refusal) throw new RpcError(refusal.code, refusal.message, { task })
  }

  async #gather(request: AdminRequest, only?: NodeId): Promise<Gathered> {
    const { membership, unplacedDatabases } = this.#needs
    const members = membership
      .members()
      .filter(({ record }) => record.nodeId === (only ?? record.nodeId))
      .sort((a, b) => a.record.nodeId.localeCompare(b.record.nodeId, 'en'))
    const responses = await Promise.all(members.map((member) => this.#ask(member, request).catch(messageOf)))

    const unplaced = only === undefined ? unplacedDatabases() : []
    const gathered: Gathered = {
      nodes: [],
      unknown: unplaced.map((database) => ({ database, reason: 'it is not running on any node' })),
    }
    for (const [index, response] of responses.entries()) {
      const { nodeId } = (members[index] as Member).record
      if (typeof response === 'string') gathered.unknown.push({ node_id: nodeId, reason: response })
      else {
        gathered.nodes.push({ nodeId, shares: response.shares })
        gathered.unknown.push(...response.unknown)
      }
    }
    return gathered
  }

  async #ask(member: Member | undefined, request: AdminRequest): Promise<AdminResponse> {
    if (!member || !isOnline(member))
      throw new Error(member?.status === 'dead' ? 'node is dead' : 'node has left the cluster')

    const { nodeId, features } = member.record
    const timeoutMs = request.action === 'changeAll' ? BULK_MS_MAX : RESPONSE_MS_MAX
    const call = (method: string, params: object): Promise<unknown> => {
      const context = contextOfNode(this.#needs, this.#identity, 'system', timeoutMs, new AbortController().signal)
      return this.#needs.calls.call(method, params, context, nodeId)
    }

    if (!features?.includes('taskRuns')) return askOlderNode({ nodeId, call }, request)
    return (await call('system/manage_tasks', request)) as AdminResponse
  }
}

function countsOf(shares: readonly StoreShare[]): TaskStates {
  const total = statesOf(noTasks(), 0)
  for (const { counts } of shares) for (const state of TASK_STATES) total[state] += counts?.[state] ?? 0
  return total
}
