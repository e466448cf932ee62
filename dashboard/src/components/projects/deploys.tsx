import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useState } from 'react'
import type { ApiRevision } from '../../../../src/api/types.ts'
import { pageFailure } from '../../../../src/base/services/pages.ts'
import { call } from '../../api/http.ts'
import { type DeployRow, deployRows } from '../../live/deploy-rows.ts'
import { useOpenProject } from '../../live/use-open-project.ts'
import { useOperations } from '../../live/use-operations.ts'
import { Empty } from '../empty.tsx'
import { duration } from '../format.ts'
import { CancelButton, OperationSteps } from '../operation-progress.tsx'
import { PushActions } from '../repositories/push-actions.tsx'
import { PushLog } from '../repositories/push.tsx'
import { State } from '../state.tsx'
import { Ago } from '../time.tsx'
import { actorName, escapeInvisible } from '../visible-text.ts'
import { BuildLogButton, Builds } from './build-log.tsx'
import { Commit } from './commit.tsx'
import { RollBackProjectButton } from './roll-back-project.tsx'

/** The open project's deploys, newest first. @param isLatestOnly shows one, and opens its log only while it runs */
export function Deploys({ isLatestOnly = false }: { isLatestOnly?: boolean }) {
  const { name: project, deploy, revision, pushed } = useOpenProject().project
  const query = useQuery({
    // Fetch them again whenever the project's status shows that they have changed.
    queryKey: ['projects', project, 'revisions', deploy?.at_ms, deploy?.state, revision?.number],
    queryFn: async ({ signal }) =>
      deploy || revision
        ? (await call('GET /api/projects/{project}/revisions', { params: { project }, signal })).revisions
        : [],
    placeholderData: (before) => before,
  })
  const rows = query.data ? deployRows(query.data, pushed?.push).slice(0, isLatestOnly ? 1 : undefined) : []
  if (rows.length === 0) return <Empty title="No deploys yet" query={query} />
  return (
    <ol className="deploys">
      {rows.map((row, index) => (
        <Deploy key={row.key} row={row} opens={row.tone === 'busy' || (index === 0 && !isLatestOnly)} />
      ))}
    </ol>
  )
}

function Deploy({ row, opens }: { row: DeployRow; opens: boolean }) {
  const { project, services, isOperator } = useOpenProject()
  const { revision, push, atMs } = row
  // A deploy can succeed although its site does not work: a first one, or one that breaks a route that is not checked.
  const siteFailure =
    revision?.is_running && row.tone === 'ok'
      ? (services.map(({ status }) => pageFailure(status?.pages)).find(Boolean) ??
        project.problems.find(({ cause }) => cause === 'route-regressed')?.title)
      : undefined
  const { word, tone } = siteFailure ? ({ word: 'site fails', tone: 'bad' } as const) : row
  const [isOpen = opens, setOpen] = useState<boolean>()
  const operation = useOperations(project.name).find(
    (each) => revision && each.scope === 'project' && each.revision === revision.number,
  )
  const pushed = push && project.pushed
  const source = revision?.source ?? push
  const built = revision?.built_services?.length ? revision : undefined
  const facts = [
    revision && `Revision ${revision.number}`,
    revision?.rollback_to !== undefined && `rollback to ${revision.rollback_to}`,
    push && project.repository?.url !== ''
      ? `push to ${escapeInvisible(push.branch)}`
      : revision && `by ${actorName(revision.by).replace(/^push:.*/, 'push')}`,
    push?.approved_by !== undefined && `approved by ${actorName(push.approved_by)}`,
    revision?.ended_at_ms !== undefined && `took ${duration(revision.ended_at_ms - atMs)}`,
  ]
  return (
    <li className="deploy">
      <State word={word} tone={tone} />
      <div className="deploy-what wrap">
        <p>
          {revision?.based_on !== undefined ? (
            `Variables: ${escapeInvisible(revision.reason ?? 'changed')}`
          ) : source?.commit && project.repository?.url !== '' ? (
            <Commit source={source} />
          ) : (
            escapeInvisible(revision?.reason ?? `Deploy of ${revision?.file ?? 'the project'}`)
          )}{' '}
          {revision?.is_running && (
            <span className="tag">{project.revision?.differing_services.length ? 'partly current' : 'current'}</span>
          )}
        </p>
        <p className="muted small">
          {facts.flatMap((fact) => (fact ? `${fact} · ` : []))}
          <Ago at={atMs} />
        </p>
        {revision?.failures?.length ? (
          <Failures project={project.name} revision={revision} />
        ) : (
          <p className={push?.state === 'failed' ? tone : 'muted'}>
            {escapeInvisible(
              push?.missing_secrets
                ? `Secrets that are not set: ${push.missing_secrets.join(', ')}`
                : (push?.message ?? ''),
            )}
          </p>
        )}
        {siteFailure && <p className="bad">{escapeInvisible(siteFailure)}</p>}
        {push?.warnings?.map((text) => (
          <p key={text} className="muted">
            Warning: {escapeInvisible(text)}
          </p>
        ))}
      </div>
      <div className="addresses">
        {pushed && <PushActions {...pushed} hasLog={false} />}
        {operation?.state === 'running' && <CancelButton operation={operation} />}
        {isOperator && revision?.state === 'succeeded' && !revision.is_running && (
          <RollBackProjectButton project={project} revision={revision.number} />
        )}
        <button type="button" className="link-button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          {isOpen ? 'Hide log' : 'Show log'}
        </button>
      </div>
      {isOpen && (
        <div className="deploy-log form">
          {pushed ? <PushLog {...pushed} /> : built && <Builds project={project.name} revision={built} />}
          {operation && <OperationSteps operation={operation} hasLogs={!pushed && !built} />}
          {revision && (
            <div className="addresses">
              <span className="muted wrap">
                Services in this deploy: {escapeInvisible(revision.changed_services.join(', ') || 'none')}
              </span>
              {pushed && built && <BuildLogButton project={project.name} revision={built} />}
            </div>
          )}
        </div>
      )}
    </li>
  )
}

function Failures({ project, revision }: { project: string; revision: ApiRevision }) {
  const at = new Date(revision.ended_at_ms ?? revision.at_ms).toISOString()
  return revision.failures?.map(({ service, message }) => (
    <p key={service ?? ''} className="bad lines">
      {(service === undefined ? message : `${service}: ${message}`).split('\n').map(escapeInvisible).join('\n')}{' '}
      {service !== undefined && (
        <Link className="link underlined" to="/projects/$project/logs" params={{ project }} search={{ service, at }}>
          App logs
        </Link>
      )}
    </p>
  ))
}
