/* Describes one task for users. */
import { formatBytes } from '../../base/binary/bytes.ts'
import { plural } from '../../base/text/plural.ts'
import type { TaskEntry } from '../../service/index.ts'
import type { TaskRecord, TaskSummary } from '../contract/task-admin.ts'
import type { TaskAction } from '../contract/task-schemas.ts'
import type { FoundTask } from '../queue/task-search.ts'
import type { TaskContent } from '../store/task-rows.ts'
import { isFinished } from '../task.ts'

/** These keep a record within the size of one message. */
const VALUE_CHARACTERS_MAX = 256 * 1024
const STEP_VALUE_CHARACTERS_MAX = 16 * 1024
const TIMELINE_CHARACTERS_MAX = 1024 ** 2
const ENTRIES_MAX = 1_000

type Entry = TaskRecord['timeline'][number]
type Place = Pick<TaskSummary, 'node_id' | 'database'>

export function summaryOf({ task, state, reason }: FoundTask, place: Place): TaskSummary {
  const { id, seq, method, origin, request, status, dueMs } = task
  const signals = state === 'sleeping' ? (status.waits ?? []).flatMap(({ signal }) => signal ?? []) : []
  return {
    task: id,
    state,
    method,
    attempts: status.attempts ?? 0,
    added_at_ms: status.addedMs,
    next_at_ms: dueMs,
    reason,
    ...(signals.length > 0 && { waits_for: signals }),
    id: request?.name,
    tenant: request?.subject?.tenant,
    ...place,
    origin,
    isEvent: request?.publisher !== undefined,
    hasRun: (status.runs ?? status.attempts ?? 0) > 0,
    seq,
  }
}

export function recordOf(found: FoundTask, content: TaskContent, place: Place, nowMs: number): TaskRecord {
  const { request, status } = found.task
  const entries = timelineOf(found, content.history ?? [])
  const timeline = newestThatFit(entries)
  const skipped = entries.length - timeline.length

  const notes = [
    content.params === undefined && 'Its parameters are damaged.',
    content.history === undefined && 'Its saved steps are damaged.',
    status.resultError !== undefined && `Its result was not kept: ${status.resultError}`,
    skipped > 0 && `The timeline omits its first ${plural(skipped, 'entry', 'entries')}.`,
  ]
  return {
    summary: summaryOf(found, place),
    key: request?.key,
    traceId: request?.traceId,
    params: unlessLarge(content.params, VALUE_CHARACTERS_MAX),
    result: unlessLarge(content.result, VALUE_CHARACTERS_MAX),
    progress: status.progress,
    timeline,
    actions: actionsOf(found, nowMs),
    notes: notes.filter((note) => note !== false),
  }
}

function timelineOf(found: FoundTask, history: readonly TaskEntry[]): Entry[] {
  const { state, task } = found
  const saved = new Set(history.flatMap(({ kind, name }) => (kind === 'sleep' || kind === 'wait' ? name : [])))
  const waits = state === 'dead' ? [] : (task.status.waits ?? []).filter(({ name }) => !saved.has(name))
  const pending = waits.map(({ name, signal, sinceMs, untilMs }): Entry => {
    const begun = { kind: signal === undefined ? 'sleep' : 'wait', name, started_at_ms: sinceMs } as const
    return state === 'cancelled'
      ? { ...begun, outcome: 'cancelled', ended_at_ms: task.dueMs }
      : { ...begun, outcome: 'pending', until_ms: untilMs }
  })

  // An interruption or a sleep begins no new attempt. A task from an earlier release has failures without an entry.
  const isFailure = ({ kind, isInterrupted }: TaskEntry): boolean => kind === 'attempt' && !isInterrupted
  let failures = Math.max(0, (task.status.attempts ?? 0) - history.filter(isFailure).length)
  const past = history.map((entry) => {
    const name = entry.kind === 'attempt' ? String(failures + 1) : entry.name
    if (isFailure(entry)) failures++
    return entryOf({ ...entry, name })
  })

  // An attempt comes before the steps that it has run.
  const rank = ({ kind }: Entry): number => (kind === 'attempt' ? 0 : 1)
  return [...past, ...pending, ...lastAttempt(found)].sort(
    (a, b) => a.started_at_ms - b.started_at_ms || rank(a) - rank(b),
  )
}

function entryOf({ kind, name, startedMs, endedMs, value, error, isTimedOut, isInterrupted, node }: TaskEntry): Entry {
  const failure = isInterrupted ? 'interrupted' : error && 'failed'
  return {
    kind,
    name,
    outcome: isTimedOut ? 'timed-out' : (failure ?? 'succeeded'),
    started_at_ms: startedMs,
    ended_at_ms: endedMs,
    node_id: node,
    value: unlessLarge(value, STEP_VALUE_CHARACTERS_MAX),
    error,
  }
}

/** The history has only the attempts that have failed or were interrupted. */
function lastAttempt({ task, state, node, startedMs }: FoundTask): Entry[] {
  if (startedMs === undefined) return []

  const name = String((task.status.attempts ?? 0) + 1)
  const attempt = { kind: 'attempt', name, started_at_ms: startedMs, node_id: node } as const
  if (state === 'running') return [{ ...attempt, outcome: 'pending' }]
  return state === 'succeeded' ? [{ ...attempt, outcome: 'succeeded', ended_at_ms: task.dueMs }] : []
}

function newestThatFit(entries: readonly Entry[]): Entry[] {
  const newest = entries.slice(-ENTRIES_MAX)
  let characters = 0
  const tooOld = newest.findLastIndex((entry) => (characters += JSON.stringify(entry).length) > TIMELINE_CHARACTERS_MAX)
  return newest.slice(tooOld + 1)
}

function unlessLarge(json: string | undefined, charactersMax: number): string | undefined {
  if (json === undefined || json.length <= charactersMax) return json
  return JSON.stringify(`[${formatBytes(Buffer.byteLength(json))}, too large to show]`)
}

function actionsOf({ task, state }: FoundTask, nowMs: number): TaskAction[] {
  const isDelayed = state === 'waiting' && task.dueMs > nowMs
  const mayRetry = isDelayed || state === 'dead' || state === 'cancelled'
  const isLive = !isFinished(task.state) && !task.status.isCancelled
  return [...(mayRetry ? (['retry'] as const) : []), ...(isLive ? (['signal', 'cancel'] as const) : []), 'drop']
}
