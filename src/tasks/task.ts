import { hash } from 'node:crypto'
import type { NodeId, Subject } from '../base/cluster/identity.ts'
import type { TaskEntry, TaskError, TaskWait } from '../service/index.ts'

/** The call that a task makes, without its parameters. It never changes. */
export interface TaskRequest {
  /** The method to call, as `service/method`. */
  method: string
  /** The service that makes the call: the one that queued the task or, for an event, the subscriber itself. */
  service: string
  /** Set if the publisher of an event has queued the task. */
  publisher?: string | undefined
  /** The node on which it was queued. */
  nodeId?: NodeId | undefined
  /** Whether `service` and the method belong to one project. The node that runs the task may know neither. */
  isToSibling?: boolean | undefined
  /** The `ProjectScope.id` of the task's origin, and that of the method, as far as they were known. */
  projectId?: string | undefined
  targetId?: string | undefined
  /** Set if it has been in a store that another project than its method's could write to. */
  isForeign?: boolean | undefined
  /** The options `id` and `key`, as the user wrote them. */
  name?: string | undefined
  key?: string | undefined
  /** Another name of its method, if it shares its key with tasks that were queued under that name. */
  keyMethod?: string | undefined
  subject?: Subject | undefined
  /** Trace ID shared by all attempts. */
  traceId: string
  /** The span that queued the task, if it was recorded. */
  parentSpanId?: string | undefined
}

/**
 * `scheduled` and `retrying` wait for their time, `blocked` for their key, and `ready` for an instance. A running task is stored as `ready`,
 * because the node that runs it is the authority on that.
 */
export const STORED_STATES = [
  'scheduled',
  'retrying',
  'blocked',
  'ready',
  'sleeping',
  'dead',
  'succeeded',
  'cancelled',
] as const
export type StoredState = (typeof STORED_STATES)[number]

/** The time at which a task wakes that waits for a signal without a timeout. */
export const NEVER_MS = Number.MAX_SAFE_INTEGER

/** The reason of a task whose stored request, parameters or history cannot be read. */
export const DAMAGED = 'The stored task is damaged, so it cannot run. Drop it'

/** What has happened to a task so far. */
export interface TaskStatus {
  /** In Unix milliseconds, like all times of a task. */
  addedMs: number
  /** The number of attempts that have failed, and of those since it last saved a step. */
  attempts?: number | undefined
  failures?: number | undefined
  /** The number of times that a run of its handler has ended. */
  runs?: number | undefined
  signals?: number | undefined
  /** Why it has last failed or was interrupted. */
  reason?: string | undefined
  waits?: TaskWait[] | undefined
  /** As JSON. */
  progress?: string | undefined
  resultError?: string | undefined
  /** When and where its last run began. */
  startedMs?: number | undefined
  node?: NodeId | undefined
  /** Set if it is to be cancelled as soon as its attempt has ended. */
  isCancelled?: boolean | undefined
  /** Set while it is suspected of crashing its process. */
  suspicion?: CrashSuspicion | undefined
}

export interface CrashSuspicion {
  /** The most tasks that may run in its process, including itself. */
  groupSize: number
  /** The number of crashes that it was running in, and of those in which it was the only task. */
  crashes: number
  ownCrashes: number
}

/** A task as its queue has it in memory. */
export interface QueuedTask {
  readonly id: string
  /** Its position in the order of arrival. It is derived from the time, so that it stays valid in another store. */
  readonly seq: number
  readonly method: string
  /** The service whose project it belongs to. */
  readonly origin: string
  /** See {@link tenantColumn}. */
  readonly tenant: string
  /** Digests of its `id` and `key`. Empty if it has none. */
  readonly name: string
  readonly key: string
  /** Undefined if it is damaged. */
  readonly request: TaskRequest | undefined
  readonly status: TaskStatus
  state: StoredState
  /** Orders the ready tasks of a method, so that tenants take turns. */
  turn: number
  /** When it is or was due or, once it has finished, when that was. */
  dueMs: number
  bytes: number
  hasHistory: boolean
  /** As JSON. Large ones are read only when they are needed. */
  params: string | undefined
  /** As JSON. Set only while it is being written. */
  result?: string | undefined
}

/** A task on its way into a store. */
export interface NewTask {
  id: string
  request: TaskRequest
  /** As JSON. */
  params: string
  addedMs: number
  dueMs: number
  /** Set if it comes from another store. */
  past?: TaskPast | undefined
}

export interface TaskPast {
  seq: number
  state: StoredState
  status: TaskStatus
  result?: string | undefined
  history: TaskEntry[]
}

/** Returns the service whose project a task belongs to. */
export function originOf({ publisher, service }: TaskRequest): string {
  return publisher ?? service
}

export function isFinished(state: StoredState): boolean {
  return state === 'succeeded' || state === 'cancelled' || state === 'dead'
}

/** Returns 24 hex digits that stand for these texts. Users' text is hashed where it is indexed, so that it may have any length and character. */
export function digestOf(...texts: (string | undefined)[]): string {
  return hash('sha256', JSON.stringify(texts)).slice(0, 24)
}

/** Returns the ID of a task that has the option `id`. */
export function namedId(project: string | undefined, { projectId, method, name }: TaskRequest): string {
  return digestOf(project, projectId, method, name)
}

/** A tenant is stored as JSON, because PostgreSQL's text cannot hold every character. */
export function tenantColumn(tenant: string | undefined): string {
  return tenant === undefined ? '' : JSON.stringify(tenant)
}

/** Returns the column that tasks with one key share. Projects may choose the same keys. */
export function keyColumn({ projectId, method, key, keyMethod = method }: TaskRequest): string {
  return key === undefined ? '' : digestOf(projectId, keyMethod, key)
}

/** Returns the first line of an error, for lists and logs. */
export function reasonOf({ name, code, message }: TaskError): string {
  const label = code?.startsWith('P2P_') ? undefined : (code ?? (name === 'Error' ? undefined : name))
  return label === undefined || message.startsWith(label) ? message : `${label}: ${message}`
}
