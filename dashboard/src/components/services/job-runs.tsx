import { Link } from '@tanstack/react-router'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { type Column, DataTable } from '../data-table.tsx'
import { Empty } from '../empty.tsx'
import { formatCount, dateTime, duration } from '../format.ts'
import { Facts, Section } from '../section.tsx'
import { State } from '../state.tsx'
import { useNow } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'

type Run = NonNullable<ApiDeploymentStatus['job']>['runs'][number]

const TONES = { running: 'busy', succeeded: 'ok', failed: 'bad' } as const

/** A job's schedule and its latest runs. Renders nothing for other services. */
export function JobRuns({ status: { deployment, job } }: { status: ApiDeploymentStatus }) {
  const now = useNow()
  if (!deployment.job) return null
  const { service, job: schedule, is_stopped: isStopped } = deployment
  const { runs = [], next_run_ms: nextMs, left_out: skipped, is_retried: isRetried } = job ?? {}
  const next = nextMs === undefined ? 'none' : `${dateTime(nextMs)}, in ${duration(Math.max(0, nextMs - now))}`
  const facts: [string, string][] = [
    [
      'Schedule',
      schedule.kind === 'cron'
        ? `${escapeInvisible(schedule.schedule)} (${escapeInvisible(schedule.time_zone)})`
        : 'once',
    ],
    ['Next run', isStopped ? 'none: the job is stopped' : isRetried ? 'the failed run will be retried' : next],
  ]
  if (skipped) facts.push(['Skipped', `${formatCount(skipped.runs, 'run')}, because the current run has not finished`])
  const columns: Column<Run>[] = [
    { title: 'Started', cell: ({ at_ms: atMs }) => dateTime(atMs) },
    { title: 'Result', cell: ({ state }) => <State word={state} tone={TONES[state]} /> },
    { title: 'Node', kind: 'wide', cell: ({ node_id: nodeId }) => escapeInvisible(nodeId) },
    {
      title: 'Exit',
      kind: 'wide grow',
      cell: ({ exit = '' }) => <span title={escapeInvisible(exit)}>{escapeInvisible(exit)}</span>,
    },
    {
      title: '',
      kind: 'num',
      cell: ({ at_ms: atMs }) => (
        <Link className="link" to="/logs" search={{ service, at: new Date(atMs).toISOString() }}>
          Logs
        </Link>
      ),
    },
  ]
  return (
    <Section title="Runs">
      <Facts facts={facts} />
      <DataTable
        label="Runs"
        rows={runs.toSorted((a, b) => b.at_ms - a.at_ms)}
        keyOf={({ at_ms: atMs, node_id: nodeId }) => `${atMs} ${nodeId}`}
        columns={columns}
        empty={<Empty title="No runs yet" />}
      />
    </Section>
  )
}
