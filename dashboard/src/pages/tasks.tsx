import { useQuery, useQueryClient } from '@tanstack/react-query'
import type { ApiLiveNode, TaskList } from '../../../src/api/types.ts'
import { callMethod, messageOf } from '../api/http.ts'
import { ConfirmButton } from '../components/confirm-button.tsx'
import { type Column, DataTable } from '../components/data-table.tsx'
import { Empty } from '../components/empty.tsx'
import { formatCount, shortTime } from '../components/format.ts'
import { PageLoading } from '../components/loading.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { State } from '../components/state.tsx'
import { Ago, useNow } from '../components/time.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { useCluster } from '../live/use-live.ts'
import { useMayOperate } from '../live/use-rights.ts'

type Task = TaskList['tasks'][number] & { node: string }
type NodeTaskList = { node: string } & (TaskList | { unknown: string })

const PER_NODE_MAX = 100
const ROWS_MAX = 200
/** Every node is asked, so large clusters are polled less often to stay within the rate limit. */
const POLL_MS_PER_NODE = 500
const POLL_MS_MIN = 5_000

/** Lists the waiting and dead-lettered tasks of all nodes. Operators can retry or drop them. */
export function TasksPage() {
  const now = useNow()
  const isOperator = useMayOperate()
  const isLoaded = useCluster((view) => view.isLoaded)
  const nodes = useCluster((view) => view.nodes).filter(({ status }) => status !== 'left')
  const { data } = useQuery({
    queryKey: ['tasks', nodes.map(({ node_id: id, status }) => `${id} ${status === 'dead'}`)],
    queryFn: () => Promise.all(nodes.map(readTasks)),
    enabled: isLoaded,
    refetchInterval: Math.max(POLL_MS_MIN, nodes.length * POLL_MS_PER_NODE),
    placeholderData: (before) => before,
  })
  if (!data) return <PageLoading />
  const known = data.flatMap((list) => ('unknown' in list ? [] : list))
  const unknown = data.flatMap((list) => {
    if ('unknown' in list) return { place: `on ${list.node}`, reason: list.unknown }
    return (
      list.databases?.flatMap((each) => (each.unknown ? { place: `in ${each.service}`, reason: each.unknown } : [])) ??
      []
    )
  })
  const dead = known.reduce((sum, { aside }) => sum + aside, 0)
  const total = known.reduce((sum, { waiting }) => sum + waiting, dead)
  const rows = known
    .flatMap(({ node, tasks }) => tasks.map((task) => ({ ...task, node })))
    .sort((a, b) => Number(b.state === 'aside') - Number(a.state === 'aside') || b.added_at_ms - a.added_at_ms)
    .slice(0, ROWS_MAX)
  const holders = known.filter(({ aside }) => aside > 0).map(({ node }) => node)
  return (
    <>
      <PageHeader
        title={formatCount(total, 'task')}
        {...(dead > 0 && { since: <span className="bad">{dead} dead-lettered</span> })}
        lead="A task is a call that is retried until it succeeds. It is dead-lettered after its last attempt."
        {...(isOperator &&
          dead > 0 && { actions: <TaskButtons what={formatCount(dead, 'dead-lettered task')} nodes={holders} /> })}
      />
      <div className="page">
        {unknown.map(({ place, reason }) => (
          <p key={place} className="warn" role="status">
            The tasks {place} are unknown and not counted: {escapeInvisible(reason)}
          </p>
        ))}
        <DataTable
          label="Tasks"
          rows={rows}
          keyOf={({ task }) => task}
          columns={[...columnsAt(now), ...(isOperator ? [ACTIONS] : [])]}
          empty={<Empty title={unknown.length > 0 ? 'No tasks elsewhere' : 'No tasks are waiting'} />}
        />
        {rows.length < total && (
          <p className="muted">
            Showing {rows.length} of {total}. To filter or see more, run <code>p2p tasks</code>.
          </p>
        )}
      </div>
    </>
  )
}

/** Never rejects. */
async function readTasks({ node_id: node, status }: ApiLiveNode): Promise<NodeTaskList> {
  if (status === 'dead') return { node, unknown: 'the node is not responding' }
  try {
    const { result, error } = await callMethod<TaskList>(node, 'system/list_tasks', { limit: PER_NODE_MAX })
    return result ? { node, ...result } : { node, unknown: error?.message ?? 'no result' }
  } catch (error) {
    return { node, unknown: messageOf(error) }
  }
}

function columnsAt(nowMs: number): Column<Task>[] {
  return [
    { title: 'Task', kind: 'wide', cell: ({ task }) => <span className="mono">{task}</span> },
    {
      title: 'Method',
      cell: ({ method }) => <span className="name">{escapeInvisible(method)}</span>,
      sortBy: (task) => task.method,
    },
    {
      title: 'State',
      cell: ({ state, attempts }) =>
        state === 'aside' ? (
          <State word="dead-lettered" tone="bad" />
        ) : (
          <State word="waiting" tone={attempts > 0 ? 'warn' : 'off'} />
        ),
      sortBy: ({ state }) => state,
    },
    {
      title: 'Queued',
      kind: 'wide',
      cell: (task) => <Ago at={task.added_at_ms} />,
      sortBy: (task) => task.added_at_ms,
    },
    { title: 'Failures', kind: 'num wide', cell: ({ attempts }) => attempts, sortBy: ({ attempts }) => attempts },
    {
      title: 'Next attempt',
      kind: 'wide',
      cell: (task) => task.state !== 'aside' && shortTime(task.next_at_ms, nowMs),
    },
    {
      title: 'Last error',
      kind: 'wide grow',
      cell: ({ reason }) => <span title={escapeInvisible(reason)}>{escapeInvisible(reason)}</span>,
    },
  ]
}

const ACTIONS: Column<Task> = {
  title: '',
  kind: 'num',
  cell: (task) => (
    <span className="buttons">
      <TaskButtons what={`task ${task.task}`} nodes={[task.node]} task={task} />
    </span>
  ),
}

/** Retries or drops one task, or all dead-lettered tasks of the nodes. */
function TaskButtons({ what, nodes, task }: { what: string; nodes: readonly string[]; task?: Task }) {
  const queries = useQueryClient()
  const params = task ? { number: Number(task.task.split(':').at(-1)), database: task.database } : {}
  const change = (method: string) => async (): Promise<void> => {
    const responses = await Promise.all(nodes.map((node) => callMethod<{ changed: number }>(node, method, params)))
    void queries.invalidateQueries({ queryKey: ['tasks'] })
    const failures = responses.flatMap(({ error }, index) => (error ? `${nodes[index]}: ${error.message}` : []))
    if (failures.length > 0) throw new Error(failures.join('. '))
    if (task && responses[0]?.result?.changed === 0) throw new Error('The task has already completed or been dropped.')
  }
  const reason = task?.reason ? ` Last error: ${escapeInvisible(task.reason)}` : ''
  return (
    <>
      <ConfirmButton
        text={task ? 'Retry' : 'Retry all dead-lettered'}
        title={`Retry ${what}`}
        appearance={task ? 'link' : 'main'}
        perform={change('system/retry_tasks')}
      >
        The next attempt starts now.{reason}
      </ConfirmButton>
      <ConfirmButton
        text={task ? 'Drop…' : 'Drop all dead-lettered…'}
        title={`Drop ${what}`}
        appearance={task ? 'quiet' : 'harm'}
        isDangerous
        perform={change('system/drop_tasks')}
      >
        A dropped task never runs and cannot be restored.
      </ConfirmButton>
    </>
  )
}
