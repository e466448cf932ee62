import { isDeepStrictEqual } from 'node:util'
import { formatBytes } from '../../base/binary/bytes.ts'
import { RpcError, StorageError } from '../../base/errors.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { readContents } from '../store/task-rows.ts'
import { IS_UNFINISHED, type TaskStore } from '../store/task-store.ts'
import {
  digestOf,
  isFinished,
  keyColumn,
  type NewTask,
  originOf,
  type StoredState,
  type QueuedTask,
  tenantColumn,
} from '../task.ts'
import type { Command } from './command.ts'
import type { StoreCounts } from './task-counts.ts'
import type { TaskRecords } from './task-records.ts'

/** Maximum number of methods with tasks. Each is kept in memory. */
const METHODS_MAX = 4_096
/** About what a task takes in its table and indexes, apart from its parameters. */
const ROW_BYTES = 500

export interface AddNeeds {
  store: TaskStore
  counts: StoreCounts
  /** The limit of the tasks that have not succeeded or been cancelled. */
  bytesMax: number
}

export interface AddOptions {
  /** Set if the tasks' IDs were just made up, and cannot be in the store. */
  isNew?: boolean | undefined
  /** Set for a store that no longer gets new tasks. It takes one only if it has its ID or an unfinished task with its key. */
  isOnlyIfKnown?: boolean | undefined
}

/** Stores all of the tasks, or none. One whose ID exists is that task. The result says whether the store now has them. */
export function addTasks(
  needs: AddNeeds,
  tasks: readonly NewTask[],
  { isNew, isOnlyIfKnown }: AddOptions,
): Command<boolean> {
  const { store } = needs
  const storedParams = new Map<string, string | undefined>()
  let hasKey = false

  async function read(records: TaskRecords): Promise<void> {
    const repeated = tasks.flatMap(({ id, request, past }) =>
      request.name !== undefined && !past ? (records.get(id) ?? []) : [],
    )
    const large = repeated.flatMap(({ id, params }) => (params === undefined ? id : []))
    if (large.length > 0) for (const [id, { params }] of await readContents(store, large)) storedParams.set(id, params)

    const keys = isOnlyIfKnown ? tasks.map(({ request }) => keyColumn(request)).filter(Boolean) : []
    if (keys.length === 0) return
    const found = await store.search(`SELECT 1 FROM tasks WHERE key ${store.isIn('$1')} AND ${IS_UNFINISHED} LIMIT 1`, [
      keys,
    ])
    hasKey = found.length > 0
  }

  function apply(records: TaskRecords, nowMs: number): boolean {
    const fresh = tasks.filter((task) => {
      const known = records.get(task.id)
      if (known && !task.past) requireSame(task, known, known.params ?? storedParams.get(task.id))
      return !known
    })
    if (isOnlyIfKnown && !hasKey && fresh.length === tasks.length) return false

    for (const task of fresh) requireRoom(needs, records, task)
    for (const task of tasks) {
      const known = records.get(task.id)
      if (known) records.confirm(known)
      else add(records, task, nowMs)
    }
    return true
  }

  const bytes = tasks.reduce((sum, { params }) => sum + params.length + ROW_BYTES, 0)
  return isNew ? { bytes, apply } : { ids: tasks.map(({ id }) => id), bytes, read, apply }
}

function add(records: TaskRecords, { id, request, params, past, ...times }: NewTask, nowMs: number): void {
  // A task must not start late because its sender's clock is ahead.
  const aheadMs = past ? 0 : Math.max(0, times.addedMs - nowMs)
  const dueMs = Math.round(times.dueMs - aheadMs)
  const key = keyColumn(request)

  const task: QueuedTask = {
    id,
    seq: records.seqOf(past?.seq),
    method: request.method,
    origin: originOf(request),
    tenant: tenantColumn(request.subject?.tenant),
    name: request.name === undefined ? '' : digestOf(request.name),
    key,
    request,
    status: past?.status ?? { addedMs: Math.round(times.addedMs - aheadMs) },
    state: firstState(past?.state ?? (dueMs > nowMs ? 'scheduled' : 'ready'), key),
    turn: 0,
    dueMs,
    bytes: ROW_BYTES + params.length + (past?.result?.length ?? 0),
    hasHistory: false,
    params,
    result: past?.result,
  }
  records.add(task)
  for (const [index, entry] of past?.history.entries() ?? [])
    records.append(task, entry, entry.kind === 'signal' ? String(index) : entry.name)
}

/** The next commit lets a task with a key go on, if no other holds that key. */
function firstState(state: StoredState, key: string): StoredState {
  return key === '' || isFinished(state) ? state : 'blocked'
}

/** @throws {RpcError} P2P_TASK_CONFLICT */
function requireSame({ id, request, params }: NewTask, known: QueuedTask, knownParams: string | undefined): void {
  if (request.name === undefined) return

  const tenant = tenantColumn(request.subject?.tenant)
  const isSameTenant = tenant === known.tenant || tenant === '' || known.tenant === ''
  const isSame = params === knownParams || isDeepStrictEqual(tryParseJson(params), tryParseJson(knownParams ?? ''))
  if (isSame && isSameTenant) return

  const difference = isSameTenant ? 'with other parameters' : 'for another tenant'
  const message = `${request.method} already has a task with the id "${request.name}", ${difference}. Nothing was queued. Give different work a different id`
  throw new RpcError('P2P_TASK_CONFLICT', message, isSameTenant ? { task: id } : {})
}

/** @throws {StorageError} */
function requireRoom({ counts, bytesMax }: AddNeeds, records: TaskRecords, { id, request, past }: NewTask): void {
  if (records.isDeleting(id))
    throw new StorageError('P2P_STORAGE_UNAVAILABLE', 'an earlier task with its ID is being deleted')
  if (past) return

  if (counts.bytes.live >= bytesMax) {
    const message = `its unfinished tasks have reached the limit of ${formatBytes(bytesMax)}. Let them run, or drop some with p2p tasks drop`
    throw new StorageError('P2P_STORAGE_FULL', message)
  }
  if (counts.methodCount >= METHODS_MAX && !counts.has(request.method))
    throw new StorageError(
      'P2P_STORAGE_FULL',
      `it has tasks for ${METHODS_MAX} different methods, which is the limit. Check how they are named`,
    )
}
