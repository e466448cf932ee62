import { useQuery } from '@tanstack/react-query'
import type { Revision } from '../../../../src/api/types.ts'
import { commitText } from '../../../../src/deploy/contract/source.ts'
import { call, messageOf } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { hasRole } from '../../api/session.ts'
import { useLive } from '../../live/use-live.ts'
import { type Column, DataTable } from '../data-table.tsx'
import { RolloutState } from '../deploy/rollout.tsx'
import { ErrorMessage } from '../empty.tsx'
import { Section } from '../section.tsx'
import { Ago } from '../time.tsx'
import { actorName, escapeInvisible } from '../visible-text.ts'
import { RollBackProjectButton } from './roll-back-project.tsx'
import { BuildLogButton } from './build-log.tsx'

const EVERY_MS = 5_000

const COLUMNS: Column<Revision>[] = [
  {
    title: 'Revision',
    kind: 'fits',
    cell: ({ number, is_running: isRunning, rollback_to: target, source }) => (
      <>
        {isRunning ? <b>{number} (running)</b> : number} {target !== undefined && `Rollback to ${target} `}
        <span className="muted" title={source?.commit}>
          {escapeInvisible([commitText(source), source?.subject].filter(Boolean).join(' '))}
        </span>
      </>
    ),
  },
  {
    title: 'Result',
    cell: ({ state, cancelled_by: cancelledBy }) => (
      <RolloutState state={cancelledBy === undefined ? state : 'cancelled'} />
    ),
  },
  { title: 'Deployed', kind: 'wide', cell: ({ at_ms: atMs }) => <Ago at={atMs} /> },
  { title: 'By', kind: 'widest', cell: ({ by }) => actorName(by) },
]

/** A project's revisions, newest first. Operators can roll back to each. */
export function Revisions({ project }: { project: string }) {
  const { session } = useLive()
  const { data, error } = useQuery({
    queryKey: ['projects', project, 'revisions'],
    queryFn: ({ signal }) => call('GET /api/projects/{project}/revisions', { params: { project }, signal }),
    refetchInterval: pollEvery(EVERY_MS),
  })
  const action: Column<Revision> = {
    title: 'Action',
    cell: ({ number, state, is_running: isRunning }) =>
      state === 'succeeded' && !isRunning && <RollBackProjectButton project={project} revision={number} />,
  }
  const build: Column<Revision> = {
    title: 'Build',
    cell: ({ number, built_services: built = [] }) =>
      built.length > 0 && <BuildLogButton project={project} revision={number} />,
  }
  const columns = data?.revisions.some(({ built_services: built }) => built?.length) ? [...COLUMNS, build] : COLUMNS
  return (
    <Section title="Revisions">
      {error && <ErrorMessage>{messageOf(error)}</ErrorMessage>}
      <DataTable
        // The table would otherwise keep its order while it has the focus, and put a new revision last.
        key={data?.revisions[0]?.number}
        label="Revisions"
        rows={data?.revisions ?? []}
        keyOf={({ number }) => String(number)}
        columns={hasRole(session.me, 'operator') ? [...columns, action] : columns}
        empty={data && <p className="muted">No revisions yet.</p>}
      />
    </Section>
  )
}
