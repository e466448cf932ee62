/* What `p2p tasks` prints. In its JSON, a dead task has the state `aside`. */
import { relativeTime, spanText } from '../../../base/text/relative-time.ts'
import type { CliContext } from '../../../client/context.ts'
import { facts, type OutputFormat, show, showRows, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { type Column, TEXT_WIDTH_MIN } from '../../../client/terminal/table.ts'
import { type TaskStateName, type StateChoice, statesIn } from '../../../tasks/contract/task-filters.ts'
import type {
  ListedTask,
  TaskDetails,
  TaskPage,
  TimelineEntry,
  UnknownStore,
} from '../../../tasks/contract/task-schemas.ts'

type Printed<Task extends ListedTask> = Omit<Task, 'state'> & { state: Exclude<TaskStateName, 'dead'> | 'aside' }

export function showTasks(cli: CliContext, format: OutputFormat, tasks: ListedTask[], empty: string): Promise<void> {
  const nowMs = cli.wallMs()
  const rows = tasks.map(printed)
  const optional = (title: string, field: 'id' | 'tenant'): Column<Printed<ListedTask>>[] =>
    tasks.some((task) => task[field] !== undefined) ? [{ title, value: (task) => task[field], isOptional: true }] : []

  const columns: Column<Printed<ListedTask>>[] = [
    { title: 'TASK', value: ({ task }) => task },
    { title: 'METHOD', value: ({ method }) => method },
    { title: 'STATE', value: stateText, style: ({ state }) => (state === 'aside' ? 'red' : undefined) },
    { title: 'SINCE', value: (task) => relativeTime(task.added_at_ms, nowMs) },
    { title: 'FAILED', value: ({ attempts }) => attempts },
    { title: 'NEXT', value: (task) => nextText(task, nowMs) },
    ...optional('ID', 'id'),
    ...optional('TENANT', 'tenant'),
    { title: 'REASON', value: reasonText, widthMin: 2 * TEXT_WIDTH_MIN },
  ]
  return showRows(cli, format, rows, columns, empty)
}

/** One row for each node. `waiting` includes the running and sleeping tasks, and unknown counts are null. */
export function showCounts(cli: CliContext, format: OutputFormat, page: TaskPage, choice: StateChoice): Promise<void> {
  const chosen = statesIn(choice)
  const unknown = page.unknown.flatMap(({ node_id: node, database, reason }) =>
    database === undefined ? { node_id: node ?? '', waiting: null, aside: null, reason, states: null } : [],
  )
  const known = page.nodes.flatMap(({ node_id: node, counts }) => {
    const count = (state: TaskStateName): number => (chosen.includes(state) ? counts[state] : 0)
    const waiting = count('waiting') + count('running') + count('sleeping')
    const isKnown = !unknown.some((each) => each.node_id === node)
    return isKnown ? { node_id: node, waiting, aside: count('dead'), reason: '', states: counts } : []
  })

  const rows = [...known, ...unknown].sort((a, b) => a.node_id.localeCompare(b.node_id, 'en'))
  const columns: Column<(typeof rows)[number]>[] = [
    { title: 'NODE', value: (row) => row.node_id },
    ...chosen.map((state) => ({
      title: state === 'dead' ? 'DEAD-LETTERED' : state.toUpperCase(),
      value: ({ states }: (typeof rows)[number]) => states?.[state] ?? 'unknown',
      align: 'right' as const,
    })),
    { title: 'REASON', value: ({ reason }) => reason || undefined },
  ]
  return showRows(cli, format, rows, columns, 'No nodes')
}

export function showTask(cli: CliContext, format: OutputFormat, details: TaskDetails): Promise<void> {
  const task = printed(details)
  return show(cli, format, task, () => {
    const { timeline, notes } = task
    const steps = timeline.length > 0 ? table(cli, timeline, timelineColumns(cli.wallMs())) : ''
    const parts = [factsOf(cli, task), steps, errorText(timeline), notes.map((note) => `${plain(note)}\n`).join('')]
    return parts.filter((part) => part !== '').join('\n')
  })
}

/** Such as `Tasks on worker-1: unknown (node is dead)`. */
export function unknownText({ node_id: node = '', database, reason }: UnknownStore, consequence = ''): string {
  const place = database === undefined ? `on ${node}` : `in ${database}`
  return plain(`Tasks ${place}: unknown${consequence} (${reason})`)
}

function factsOf(cli: CliContext, task: Printed<TaskDetails>): string {
  const nowMs = cli.wallMs()
  const { state, queued_by: origin, trace_id: traceId } = task
  const isFinished = state === 'aside' || state === 'succeeded' || state === 'cancelled'
  const pairs: [string, string | undefined][] = [
    ['Task', task.task],
    ['Method', task.method],
    ['State', stateText(task)],
    ['Reason', reasonText(task)],
    ['Queued', `${relativeTime(task.added_at_ms, nowMs)}${origin === undefined ? '' : ` by ${origin}`}`],
    isFinished ? ['Finished', relativeTime(task.next_at_ms, nowMs)] : ['Next', nextText(task, nowMs)],
    ['ID', task.id],
    ['Key', task.key],
    ['Tenant', task.tenant],
    ['Parameters', JSON.stringify(task.params)],
    ['Progress', JSON.stringify(task.progress)],
    ['Result', JSON.stringify(task.result)],
    ['Stored', task.database === undefined ? `on ${task.node_id}` : `in ${task.database}`],
    ['Trace', traceId && `p2p trace ${traceId}`],
  ]
  return facts(
    cli,
    pairs.map(([name, value]) => [name, value && plain(value)]),
  )
}

function timelineColumns(nowMs: number): Column<TimelineEntry>[] {
  return [
    { title: 'WHAT', value: ({ kind, name }) => `${kind} ${name}` },
    {
      title: 'OUTCOME',
      value: ({ outcome }) => outcome,
      style: ({ outcome }) => (outcome === 'failed' ? 'red' : undefined),
    },
    { title: 'STARTED', value: (entry) => relativeTime(entry.started_at_ms, nowMs) },
    { title: 'TOOK', value: (entry) => tookText(entry, nowMs), align: 'right' },
    { title: 'DETAIL', value: (entry) => detailText(entry, nowMs), widthMin: TEXT_WIDTH_MIN },
  ]
}

function tookText(
  { kind, started_at_ms: startedMs, ended_at_ms: endedMs }: TimelineEntry,
  nowMs: number,
): string | undefined {
  const ms = Math.max(0, Math.round((endedMs ?? nowMs) - startedMs))
  if (kind === 'signal') return undefined
  return ms < 1_000 ? `${ms} ms` : spanText(ms)
}

function detailText(
  { error, value, until_ms: untilMs, node_id: node }: TimelineEntry,
  nowMs: number,
): string | undefined {
  if (error) return error.message
  if (untilMs !== undefined) return `ends ${relativeTime(untilMs, nowMs)}`
  return value === undefined ? node && `on ${node}` : JSON.stringify(value)
}

/** The last error in full, with its stack. */
function errorText(timeline: readonly TimelineEntry[]): string {
  const { kind, name = '', error } = timeline.findLast(({ outcome }) => outcome === 'failed') ?? {}
  if (!error) return ''

  const heading = `${error.name}${error.code === undefined ? '' : ` (${error.code})`}: ${error.message}`
  const frames = (error.stack ?? []).map((frame) => `    ${plain(frame)}\n`).join('')
  return `Error of ${kind} ${plain(name)}:\n  ${plain(heading)}\n${frames}`
}

function printed<Task extends ListedTask>(task: Task): Printed<Task> {
  return { ...task, state: task.state === 'dead' ? 'aside' : task.state } as Printed<Task>
}

function stateText({ state }: Printed<ListedTask>): string {
  return state === 'aside' ? 'dead-lettered' : state
}

function reasonText({ reason, waits_for: signals }: Printed<ListedTask>): string | undefined {
  return signals ? `Waits for the signal ${signals.join(' or ')}` : reason || undefined
}

function nextText({ state, next_at_ms: nextMs }: Printed<ListedTask>, nowMs: number): string | undefined {
  const isPlanned = (state === 'waiting' || state === 'sleeping') && nextMs < Number.MAX_SAFE_INTEGER
  return isPlanned ? relativeTime(nextMs, nowMs) : undefined
}
