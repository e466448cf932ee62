import { useQuery } from '@tanstack/react-query'
import { getRouteApi, Link, useNavigate } from '@tanstack/react-router'
import type { ReactNode } from 'react'
import type { TaskDetails } from '../../../src/tasks/contract/task-schemas.ts'
import { call, messageOf } from '../api/http.ts'
import { isRejected, pollEvery } from '../api/polling.ts'
import { dateTime } from '../components/format.ts'
import { PageLoading } from '../components/loading.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { Facts, Section } from '../components/section.tsx'
import { TaskActions } from '../components/tasks/task-actions.tsx'
import { isFinished, nextAtMs, reasonText, stateWord, taskTone } from '../components/tasks/task-state.tsx'
import { jsonText, TaskError, TaskTimeline } from '../components/tasks/task-timeline.tsx'
import { Ago } from '../components/time.tsx'
import { escapeInvisible } from '../components/visible-text.ts'

const route = getRouteApi('/tasks/$task')
const TASKS = { to: '/tasks', text: 'Tasks' } as const
const EVERY_MS = 2_000
const FINISHED_EVERY_MS = 15_000

export function TaskPage() {
  const { task: id } = route.useParams()
  const { data: task, error } = useQuery({
    queryKey: ['task', id],
    queryFn: ({ signal }) => call('GET /api/tasks/{task}', { params: { task: id }, signal }),
    refetchInterval: (query) =>
      pollEvery(query.state.data && isFinished(query.state.data) ? FINISHED_EVERY_MS : EVERY_MS)(query),
  })

  if (error && (!task || isRejected(error)))
    return <PageHeader title="Task is unavailable" crumb={TASKS} lead={messageOf(error)} />
  return task ? <Task key={id} task={task} /> : <PageLoading />
}

function Task({ task }: { task: TaskDetails }) {
  const navigate = useNavigate()
  const { project, state, timeline, notes, trace_id: traceId } = task
  const list =
    project === undefined
      ? TASKS
      : ({ to: '/projects/$project/tasks', params: { project }, text: `Tasks of ${project}` } as const)

  const hasFailed = state === 'dead' || state === 'waiting' || state === 'running'
  const failure = hasFailed
    ? timeline.findLast(({ kind, outcome }) => kind === 'attempt' && outcome === 'failed')
    : undefined
  const reason = reasonText(task)
  const isReasonShown = failure?.error !== undefined && task.reason.endsWith(failure.error.message)

  return (
    <>
      <PageHeader
        title={escapeInvisible(task.method)}
        since={stateWord(state)}
        crumb={list}
        tone={taskTone(task)}
        isQuiet
        {...(reason !== '' && !isReasonShown && { lead: reason })}
        {...(task.actions.length > 0 && { actions: <TaskActions task={task} onDropped={() => void navigate(list)} /> })}
      />
      <div className="page">
        <div className="split">
          <div className="stack">
            {failure?.error && (
              <Section title="Error" note={`in attempt ${failure.name}`}>
                <div className="task-box">
                  <TaskError error={failure.error} />
                </div>
              </Section>
            )}
            <Section
              title="Timeline"
              actions={
                traceId && (
                  <Link className="link" to="/traces/$traceId" params={{ traceId }}>
                    View the trace
                  </Link>
                )
              }
            >
              {timeline.length > 0 ? (
                <TaskTimeline timeline={timeline} />
              ) : (
                <p className="muted">No steps or attempts to show.</p>
              )}
              {notes.map((note) => (
                <p key={note} className="trace-note muted small">
                  {escapeInvisible(note)}
                </p>
              ))}
            </Section>
          </div>
          <div className="stack">
            <Value title="Progress" value={task.progress} />
            <Value title="Result" value={task.result} />
            <Value title="Parameters" value={task.params} />
            <Section title="Details">
              <Facts facts={factsOf(task)} />
            </Section>
          </div>
        </div>
      </div>
    </>
  )
}

function Value({ title, value }: { title: string; value: unknown }) {
  if (value === undefined) return null

  return (
    <Section title={title}>
      <pre className="task-box">{jsonText(value)}</pre>
    </Section>
  )
}

function factsOf(task: TaskDetails): [string, ReactNode][] {
  const code = (text: string | undefined): ReactNode => text && <code>{escapeInvisible(text)}</code>
  const nextMs = nextAtMs(task)
  const facts: [string, ReactNode][] = [
    ['Task', code(task.task)],
    ['ID', code(task.id)],
    ['Key', code(task.key)],
    ['Tenant', code(task.tenant)],
    ['Queued', `${dateTime(task.added_at_ms)}${task.queued_by ? ` by ${escapeInvisible(task.queued_by)}` : ''}`],
    ['Finished', isFinished(task) && dateTime(task.next_at_ms)],
    ['Due', nextMs !== undefined && <Ago key="due" at={nextMs} />],
    ['Failed attempts', task.attempts],
    ['Stored', task.database === undefined ? `on ${task.node_id}` : `in ${task.database}`],
  ]
  return facts.filter(([, value]) => Boolean(value))
}
