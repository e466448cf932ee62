/* Serves the leader's requests with the methods of a node that still runs 3.20. Its tasks are waiting or dead, and have no steps. */
import type { NodeId } from '../../base/cluster/identity.ts'
import { serviceOf } from '../../service/index.ts'
import type { TaskFilter, TaskSummary } from '../contract/task-admin.ts'
import type { TaskList } from '../contract/task-list.ts'
import { noTasks } from '../queue/task-counts.ts'
import { isInGroup, statesOf } from '../queue/task-search.ts'
import { compare, positionOf, positionOfTask } from '../task-listing.ts'
import type { AdminRequest, AdminResponse } from './node-admin.ts'

export interface OlderNode {
  nodeId: NodeId
  call(method: string, params: object): Promise<unknown>
}

const NEEDS_UPGRADE = 'it runs 3.20, which cannot do this. Upgrade it with p2p upgrade'

/** @throws {Error} if the node does not respond, or cannot do what is requested */
export async function askOlderNode(node: OlderNode, request: AdminRequest): Promise<AdminResponse> {
  if (request.action === 'list') return list(node, request.filter, request.cursor)
  if (request.action === 'find') return find(node, request.task, request.services)
  if (request.action === 'changeAll' && request.change !== 'cancel')
    return changeAll(node, request.change, request.filter)
  if (request.action !== 'change' || request.change === 'cancel') throw new Error(NEEDS_UPGRADE)

  const { task, database } = request
  const response = await change(node, request.change, { number: numberOf(task), database })
  if (response.shares[0]?.changed) return response
  return { ...response, refusal: { code: 'P2P_TASK_NOT_FOUND', message: `Task ${task} is no longer available` } }
}

async function list(node: OlderNode, filter: TaskFilter, cursor: string | undefined): Promise<AdminResponse> {
  const { task, method, states } = filter
  if (task !== undefined) {
    const { shares, unknown } = await find(node, task, filter.services)
    const found = shares.flatMap(({ record }) => record?.summary ?? [])
    const matching = found.filter((each) => filter.tenant === undefined && isInGroup(filter, groupOf(each)))
    const count = (state: string): number => matching.filter((each) => each.state === state).length
    const counts = { ...statesOf(noTasks(), 0), waiting: count('waiting'), dead: count('dead') }
    return { shares: [{ tasks: matching.filter(({ state }) => states.includes(state)), counts }], unknown }
  }

  const all = await read(node, { method, limit: 1 })
  requireFilterable(filter, all)

  // Its stores are in another order among themselves, so it is asked for more, and the leader's order decides.
  const after = positionOf(cursor)
  const from = after && `${after.isDead ? 'aside' : 'waiting'}:${after.seq + 1}`
  const lists = await Promise.all(olderStatesOf(filter).map((state) => read(node, { method, state, cursor: from })))
  const tasks = lists
    .flatMap((each) => summariesOf(node, each))
    .filter((each) => !after || compare(after, positionOfTask(each)) < 0)

  const counts = { ...statesOf(noTasks(), 0), waiting: all.waiting, dead: all.aside }
  return { shares: [{ tasks, counts }], unknown: unknownOf(node, all) }
}

async function find(node: OlderNode, id: string, services: TaskFilter['services']): Promise<AdminResponse> {
  const number = numberOf(id)
  if (number === undefined) return { shares: [], unknown: [] }

  const lists = await Promise.all(
    ['aside', 'waiting'].map((state) => read(node, { state, cursor: `${state}:${number + 1}` })),
  )
  const summary = lists.flatMap((each) => summariesOf(node, each)).find(({ task }) => task === id)
  if (!summary || !isInGroup({ services }, groupOf(summary))) return { shares: [], unknown: unknownOf(node, lists[0]) }

  const notes = [`${node.nodeId} runs 3.20, which shows neither parameters nor attempts.`]
  return { shares: [{ record: { summary, timeline: [], actions: ['retry', 'drop'], notes } }], unknown: [] }
}

async function changeAll(node: OlderNode, action: 'retry' | 'drop', filter: TaskFilter): Promise<AdminResponse> {
  const { method } = filter
  const all = await read(node, { method, limit: 1 })
  requireFilterable(filter, all)

  // A dead task that is retried becomes a waiting one, which must not be counted again.
  const shares: AdminResponse['shares'] = []
  for (const state of olderStatesOf(filter)) shares.push(...(await change(node, action, { method, state })).shares)
  return { shares, unknown: unknownOf(node, all) }
}

async function change(node: OlderNode, action: 'retry' | 'drop', selection: object): Promise<AdminResponse> {
  const { changed } = (await node.call(`system/${action}_tasks`, selection)) as { changed: number }
  return { shares: [{ changed }], unknown: [] }
}

/** It can filter only by method, which matters only if it has tasks. */
function requireFilterable({ task, tenant, method, services, targets }: TaskFilter, all: TaskList): void {
  const covers = (names: TaskFilter['services']): boolean =>
    !names || (method !== undefined && names.includes(serviceOf(method)))
  const isFilterable = task === undefined && tenant === undefined && covers(services) && covers(targets)
  if (!isFilterable && all.waiting + all.aside > 0) throw new Error(NEEDS_UPGRADE)
}

function olderStatesOf({ states }: TaskFilter): string[] {
  return [...(states.includes('waiting') ? ['waiting'] : []), ...(states.includes('dead') ? ['aside'] : [])]
}

function read(node: OlderNode, params: object): Promise<TaskList> {
  return node.call('system/list_tasks', params) as Promise<TaskList>
}

function summariesOf({ nodeId }: OlderNode, { tasks }: TaskList): TaskSummary[] {
  return tasks.map((task) => ({
    ...task,
    state: task.state === 'aside' ? 'dead' : task.state,
    node_id: nodeId,
    isEvent: false,
    hasRun: task.attempts > 0,
    seq: numberOf(task.task) ?? 0,
  }))
}

function unknownOf({ nodeId }: OlderNode, listed: TaskList | undefined): AdminResponse['unknown'] {
  return (listed?.databases ?? []).flatMap(({ service, unknown }) =>
    unknown === undefined ? [] : { node_id: nodeId, database: service, reason: unknown },
  )
}

function groupOf({ method }: TaskSummary): { method: string; origin: string } {
  return { method, origin: serviceOf(method) }
}

function numberOf(id: string): number | undefined {
  const [, digits] = /:([1-9]\d{0,13})$/.exec(id) ?? []
  return digits === undefined ? undefined : Number(digits)
}
