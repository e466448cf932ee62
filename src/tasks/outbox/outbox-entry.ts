/* Turns a row of an outbox into tasks. The app can write the row, so nothing in it is trusted: not even a task's ID, which is derived. */
import { hash } from 'node:crypto'
import { z } from 'zod'
import type { NodeId } from '../../base/cluster/identity.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import type { ProjectScope } from '../../base/services/scope.ts'
import { parseMethodName, RawJson, readParams } from '../../rpc/index.ts'
import {
  bytesInMessage,
  checkTopic,
  DELAY_MS_MAX,
  eventText,
  invokedMethods,
  type PublishedEvent,
  resolveMethod,
  resolveService,
  serviceOf,
  TASK_BYTES_MAX,
} from '../../service/index.ts'
import type { TaskAdmission } from '../task-admission.ts'
import { NAME, TASK_REQUEST } from '../task-schemas.ts'
import { namedId, type NewTask, type TaskRequest } from '../task.ts'
import type { OutboxRow } from './outbox-table.ts'

const COMMON = {
  ...TASK_REQUEST.pick({ subject: true, traceId: true, parentSpanId: true }).shape,
  /** Random text from which the IDs of its tasks are derived. */
  nonce: z.string().max(64),
  addedMs: z.int().min(0),
}

const TASK = {
  ...COMMON,
  ...TASK_REQUEST.pick({ method: true, name: true, key: true, targetId: true }).shape,
  delayMs: z.number().min(0).max(DELAY_MS_MAX),
}

/** `sql` comes from the SQL function. Its names are as the user wrote them, and its caller defaults to the database. */
const ENTRY = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('task'), service: NAME, ...TASK }),
  z.object({ kind: z.literal('sql'), service: NAME.optional(), ...TASK }),
  z.object({ kind: z.literal('event'), service: NAME, topic: z.string(), ...COMMON }),
])
export type OutboxEntry = z.infer<typeof ENTRY>

/** The outbox that a row was read from. */
export interface RowSource {
  scope: ProjectScope
  /** The name of the database's service, and the node of its primary. */
  service: string
  nodeId: NodeId
  identity: string
  admission: Pick<TaskAdmission, 'admitFromProject'>
  nowMs: number
}

export interface RowContent {
  tasks: NewTask[]
  event?: PublishedEvent
}

/** Returns the ID of a task without the option `id`. The SQL function computes the same. @param method only for an event */
export function derivedId({ addedMs, nonce }: Pick<OutboxEntry, 'addedMs' | 'nonce'>, method = ''): string {
  return Math.floor(addedMs / 1_000).toString(16) + hash('sha256', nonce + method).slice(0, 18)
}

/** @throws {Error} with a reason that has none of the row's parameters */
export function contentOf(row: OutboxRow, source: RowSource): RowContent {
  const { scope } = source
  // Until the node has updated it, the SQL function in a fresh copy still names the original.
  if (row.project !== scope.project && row.database !== source.identity)
    throw new Error('It was copied from the database of another project, so it does not run here')
  if (row.params === null || bytesInMessage(row.params) > TASK_BYTES_MAX)
    throw new Error('It is too large. Put large data in a bucket, and pass its name')

  const { data: entry, error } = ENTRY.safeParse(tryParseJson(row.entry))
  if (!entry) throw new Error(`Its column "entry" has an invalid ${error.issues[0]?.path.join('.') || 'value'}`)

  const service = entry.kind === 'sql' ? callerOf(source, entry.service) : entry.service
  if (!scope.services.includes(service)) throw new Error(`Its caller ${service} does not belong to ${scope.project}`)

  return entry.kind === 'event'
    ? eventContent(entry, row.params, source)
    : { tasks: [taskOf(entry, service, row.params, source)] }
}

function callerOf({ scope, service }: RowSource, name = service): string {
  return ownValue(scope.programKeys ?? {}, name) ?? resolveService(scope, name)
}

function taskOf(
  entry: Exclude<OutboxEntry, { kind: 'event' }>,
  service: string,
  params: string,
  source: RowSource,
): NewTask {
  const { scope, nowMs } = source
  const { name, key, targetId, subject, traceId, parentSpanId } = entry
  if (!parseMethodName(entry.method)) throw new Error('Its method is not written as SERVICE/METHOD')
  if (!areValidParams(params))
    throw new Error('Its parameters are not a JSON object, are nested too deeply, or have a key such as __proto__')

  const method = entry.kind === 'sql' ? resolveMethod(scope, entry.method) : entry.method
  const request = admitted({ method, service, name, key, targetId, subject, traceId, parentSpanId }, source)
  const id = name === undefined ? derivedId(entry) : namedId(scope.project, request)
  const addedMs = Math.min(entry.addedMs, nowMs)
  return { id, request, params, addedMs, dueMs: addedMs + entry.delayMs }
}

function eventContent(entry: Extract<OutboxEntry, { kind: 'event' }>, data: string, source: RowSource): RowContent {
  const { scope, nodeId, nowMs } = source
  const { topic, service: publisher, subject, traceId, parentSpanId } = entry
  checkTopic(topic)
  if (tryParseJson(data) === undefined) throw new Error("Its event's data is not JSON")

  const text = new RawJson(eventText(topic, new RawJson(data)))
  const params = data === 'null' ? '{}' : data
  const addedMs = Math.min(entry.addedMs, nowMs)
  const tasks = invokedMethods(scope, publisher, topic).map((method): NewTask => {
    const request = admitted({ method, service: serviceOf(method), publisher, subject, traceId, parentSpanId }, source)
    return { id: derivedId(entry, method), request, params, addedMs, dueMs: addedMs }
  })

  const from = { nodeId, service: publisher }
  return { tasks, event: { topic, from, traceId, spanId: parentSpanId, subject, hops: 0, data: text } }
}

/** The store may be one that trusts its tasks. @throws {RpcError} P2P_RPC_ACCESS_DENIED */
function admitted(request: TaskRequest, { scope, admission }: RowSource): TaskRequest {
  const { isToSibling } = admission.admitFromProject(scope, request)
  const targetId = scope.services.includes(serviceOf(request.method)) ? scope.id : request.targetId
  return { ...request, isToSibling, projectId: scope.id, targetId }
}

function areValidParams(params: string): boolean {
  try {
    return !Array.isArray(readParams('', new RawJson(params)))
  } catch {
    return false
  }
}
