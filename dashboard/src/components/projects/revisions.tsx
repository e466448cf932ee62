import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import type { ApiProject, ApiRevision } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { type Column, DataTable } from '../data-table.tsx'
import { RolloutState } from '../deploy/rollout.tsx'
import { Empty } from '../empty.tsx'
import { Section } from '../section.tsx'
import { Ago } from '../time.tsx'
import { actorName, escapeInvisible } from '../visible-text.ts'
import { BuildLogButton } from './build-log.tsx'
import { Commit } from './commit.tsx'
import { RollBackProjectButton } from './roll-back-project.tsx'
import { useMayOperate } from '../../live/use-rights.ts'

/** Fetches the revisions again whenever the project's status shows that they have changed. */
function useRevisions({ name: project, deploy, revision }: ApiProject) {
  return useQuery({
    queryKey: ['projects', project, 'revisions', deploy?.at_ms, deploy?.state, revision?.number],
    queryFn: async ({ signal }) =>
      (await call('GET /api/projects/{project}/revisions', { params: { project }, signal })).revisions,
    placeholderData: (before, query) => (query?.queryKey[1] === project ? before : undefined),
  })
}

/** A project's revisions, newest first. Operators can roll back to each. */
export function Revisions({ project }: { project: ApiProject }) {
  const isOperator = useMayOperate({ project: project.name })
  const query = useRevisions(project)
  const columns: Column<ApiRevision>[] = [
    {
      title: 'Revision',
      kind: 'fits fills',
      cell: (revision) => {
        const { number, is_running: isRunning, rollback_to: target, source } = revision
        return (
          <>
            {isRunning ? <b>{number} (running)</b> : number} {target !== undefined && `Rollback to ${target} `}
            <Commit source={source} />
            <div className="bad">
              <Failures revision={revision} />
            </div>
            <div className="narrow">{actions(revision)}</div>
          </>
        )
      },
    },
    {
      title: 'Result',
      cell: ({ state, cancelled_by: cancelledBy }) => (
        <RolloutState state={cancelledBy === undefined ? state : 'cancelled'} />
      ),
    },
    { title: 'Deployed', kind: 'wide', cell: ({ at_ms: atMs }) => <Ago at={atMs} /> },
    { title: 'By', kind: 'widest', cell: ({ by }) => actorName(by) },
    { title: '', kind: 'num wide', cell: actions },
  ]
  function actions({ number, state, is_running: isRunning, built_services: built = [] }: ApiRevision) {
    return (
      <span className="buttons">
        {built.length > 0 && <BuildLogButton project={project.name} revision={number} />}
        {isOperator && state === 'succeeded' && !isRunning && (
          <RollBackProjectButton project={project} revision={number} />
        )}
      </span>
    )
  }
  return (
    <Section title="Revisions">
      <DataTable
        // The table would otherwise keep its order while it has the focus, and put a new revision last.
        key={query.data?.[0]?.number}
        label="Revisions"
        className="table-lines table-roomy"
        rows={query.data ?? []}
        keyOf={({ number }) => String(number)}
        columns={columns}
        empty={<Empty title="No revisions yet" query={query} />}
      />
    </Section>
  )
}

/** Says why the latest deploy has failed. Renders nothing if it has not. */
export function LatestFailure({ project }: { project: ApiProject }) {
  const latest = useRevisions(project).data?.[0]
  if (!latest?.failures?.length) return null
  return (
    <div className="lead">
      <p>
        Revision {latest.number} failed <Ago at={latest.ended_at_ms ?? latest.at_ms} />.{' '}
        {Boolean(latest.built_services?.length) && <BuildLogButton project={project.name} revision={latest.number} />}
      </p>
      <Failures revision={{ ...latest, failures: latest.failures.slice(0, 1) }} />
    </div>
  )
}

function Failures({ revision: { failures = [], ended_at_ms: endedAtMs, at_ms: atMs } }: { revision: ApiRevision }) {
  const at = new Date(endedAtMs ?? atMs).toISOString()
  return failures.map(({ service, message }) => (
    <p key={service ?? ''}>
      {escapeInvisible(service === undefined ? message : `${service}: ${message}`)}{' '}
      {service !== undefined && (
        <Link className="link underlined" to="/logs" search={{ service, at }}>
          Logs
        </Link>
      )}
    </p>
  ))
}
