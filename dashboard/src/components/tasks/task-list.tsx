import { Button, TextInput } from '@mantine/core'
import { useDebouncedValue } from '@mantine/hooks'
import { keepPreviousData, useInfiniteQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useId } from 'react'
import type { ListedTask, TaskPage, TaskCriteria } from '../../../../src/tasks/contract/task-schemas.ts'
import type { StateChoice } from '../../../../src/tasks/contract/task-filters.ts'
import { call, messageOf } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { useFields, useSearchParams } from '../../live/search-params.ts'
import { type Column, DataTable } from '../data-table.tsx'
import { Empty, ErrorMessage } from '../empty.tsx'
import { Segments } from '../segments.tsx'
import { Ago } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { DeadLetterActions } from './task-actions.tsx'
import { nextAtMs, reasonText, TaskState } from './task-state.tsx'
import './tasks.css'

const EVERY_MS = 5_000
const TYPING_MS = 300
const PAGE = 50
const STATES = [
  { value: 'all', text: 'All' },
  { value: 'dead', text: 'Dead-lettered' },
  { value: 'running', text: 'Running' },
  { value: 'waiting', text: 'Waiting' },
  { value: 'sleeping', text: 'Sleeping' },
  { value: 'succeeded', text: 'Succeeded' },
  { value: 'cancelled', text: 'Cancelled' },
] as const satisfies readonly { value: StateChoice; text: string }[]

const COLUMNS: Column<ListedTask>[] = [
  { title: 'Task', kind: 'task-name', cell: (task) => <TaskName task={task} /> },
  { title: 'State', kind: 'task-status', cell: (task) => <TaskState task={task} /> },
  { title: 'Details', kind: 'task-reason fits', cell: (task) => <Details task={task} /> },
  { title: 'Queued', kind: 'num task-time', cell: (task) => <Ago at={task.added_at_ms} /> },
]

interface TaskListProps {
  /** Without it, the list has all tasks that the user may view. */
  project?: string
  /** Suggested in the filter for methods. */
  services: readonly string[]
  mayOperate: boolean
}

/** Tasks, with filters that are stored in the URL. */
export function TaskList({ project, services, mayOperate }: TaskListProps) {
  const [search, change] = useSearchParams()
  const textOf = (name: string): string => (typeof search[name] === 'string' ? search[name] : '')
  const [fields, setFields] = useFields(
    { method: textOf('method'), tenant: textOf('tenant'), id: textOf('id') },
    change,
  )
  const [typed] = useDebouncedValue(fields, TYPING_MS)

  const state = STATES.find(({ value }) => value === search['state'])?.value ?? 'all'
  const filter = {
    method: typed.method.trim() || undefined,
    tenant: typed.tenant.trim() || undefined,
    id: typed.id.trim() || undefined,
  }
  const selection: TaskCriteria = { state, project, ...filter }
  const query = useInfiniteQuery({
    queryKey: ['tasks', selection],
    queryFn: ({ pageParam: cursor, signal }) =>
      call('GET /api/tasks', { query: { ...selection, cursor, limit: PAGE }, signal }),
    initialPageParam: undefined as string | undefined,
    getNextPageParam: (page) => page.next_cursor,
    refetchInterval: pollEvery(EVERY_MS),
    placeholderData: keepPreviousData,
  })

  const pages = query.data?.pages ?? []
  const { counts, unknown = [] } = pages[0] ?? {}
  // A task whose state changes between two requests may be on two pages.
  const rows = [...new Map(pages.flatMap(({ tasks }) => tasks).map((task) => [task.task, task])).values()]
  const isFiltered = state !== 'all' || Object.values(filter).some(Boolean)
  const suggestions = useId()

  const field = (name: keyof typeof fields, label: string) => (
    <TextInput
      className="search"
      type="search"
      aria-label={label}
      placeholder={label}
      value={fields[name]}
      onChange={(event) => setFields({ [name]: event.currentTarget.value })}
      {...(name === 'method' && { list: suggestions })}
    />
  )
  return (
    <div className="task-list">
      <div className="filters">
        {field('id', 'ID')}
        {field('method', 'Service or method')}
        {field('tenant', 'Tenant')}
        <datalist id={suggestions}>
          {[...new Set([...services, ...rows.map(({ method }) => method)])].sort().map((name) => (
            <option key={name} value={name} />
          ))}
        </datalist>
      </div>
      <Segments
        label="State"
        options={STATES.map(({ value, text }) => ({ value, text: `${text}${countText(counts, value)}` }))}
        value={state}
        onChange={(value) => void change({ state: value === 'all' ? undefined : value })}
      />
      {mayOperate && (
        <DeadLetterActions
          selection={{ ...selection, state: 'dead' }}
          methods={[...new Set(rows.filter((row) => row.state === 'dead').map((row) => row.method))]}
          count={(state === 'all' || state === 'dead') && !query.isPlaceholderData ? (counts?.dead ?? 0) : 0}
        />
      )}
      {unknown.map(({ node_id: node, database, reason }) => (
        <p key={database ?? node} className="note note-warn" role="status">
          The tasks {database === undefined ? `on ${node}` : `in ${database}`} are unknown and not counted:{' '}
          {escapeInvisible(reason)}
        </p>
      ))}
      {query.error && rows.length > 0 && <ErrorMessage>Failed to update: {messageOf(query.error)}</ErrorMessage>}
      <DataTable
        label="Tasks"
        className="table-lines table-tasks"
        rows={rows}
        keyOf={({ task }) => task}
        columns={COLUMNS}
        empty={
          <Empty
            title={`No ${isFiltered ? 'matching ' : ''}tasks${unknown.length > 0 ? ' elsewhere' : ''}`}
            query={query}
          >
            {isFiltered
              ? 'An ID, a method or a tenant must match exactly.'
              : 'A task is a call that is stored, and retried until it succeeds. Finished tasks are kept for up to a week.'}
          </Empty>
        }
      />
      {query.hasNextPage && (
        <div>
          <Button variant="default" loading={query.isFetchingNextPage} onClick={() => void query.fetchNextPage()}>
            Show more
          </Button>
        </div>
      )}
    </div>
  )
}

function countText(counts: TaskPage['counts'] | undefined, state: (typeof STATES)[number]['value']): string {
  if (!counts) return ''

  const count = state === 'all' ? Object.values(counts).reduce((sum, each) => sum + each, 0) : counts[state]
  return ` ${count.toLocaleString('en')}`
}

function TaskName({ task: { task, method, id, tenant } }: { task: ListedTask }) {
  return (
    <>
      <Link className="link name" to="/tasks/$task" params={{ task }}>
        {escapeInvisible(method)}
      </Link>
      <div className="muted small">
        <span className="mono">{escapeInvisible(id ?? task)}</span>
        {tenant !== undefined && ` · ${escapeInvisible(tenant)}`}
      </div>
    </>
  )
}

function Details({ task }: { task: ListedTask }) {
  const { attempts, state } = task
  const nextMs = nextAtMs(task)
  return (
    <>
      <div className="task-excerpt">{reasonText(task)}</div>
      <div className="muted small task-facts">
        {attempts > 0 && <span>{attempts === 1 ? '1 failed attempt' : `${attempts} failed attempts`}</span>}
        {nextMs !== undefined && (
          <span>
            {state === 'waiting' ? 'Due' : task.waits_for ? 'Times out' : 'Wakes'} <Ago at={nextMs} />
          </span>
        )}
      </div>
    </>
  )
}
