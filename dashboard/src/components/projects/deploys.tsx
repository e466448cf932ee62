import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useState } from 'react'
import type { ApiRevision } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { type DeployRow, deployRows } from '../../live/deploy-rows.ts'
import { useOpenProject } from '../../live/use-open-project.ts'
import { useOperations } from '../../live/use-operations.ts'
import { Advice } from '../alerts/advice.tsx'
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
import { UndoButton } from './undo-revision.tsx'

const TRIAL_POLL_MS = 10_000
const KIND_TITLES: Partial<Record<string, string>> = { variables: 'Variables', secrets: 'Secrets', update: 'Update' }

/** The open project's deploys, newest first. @param isLatestOnly shows one, and opens its log only while it runs */
export function Deploys({ isLatestOnly = false }: { isLatestOnly?: boolean }) {
  const { name: project, deploy, revision, pushed, failed_trials: failedTrials } = useOpenProject().project
  const query = useQuery({
    // Fetch them again whenever the project's status shows that they have changed.
    queryKey: ['projects', project, 'revisions', deploy?.at_ms, deploy?.state, revision?.number, failedTrials],
    queryFn: async ({ signal }) =>
      deploy || revision
        ? (await call('GET /api/projects/{project}/revisions', { params: { project }, signal })).revisions
        : [],
    refetchInterval: ({ state }) => (state.data?.some(mayChangeSoon) ? TRIAL_POLL_MS : false),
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

/** The project's status shows neither the end of a trial, nor why a failed revision was not undone. */
function mayChangeSoon({
  on_trial_until_ms: untilMs,
  failed_trial: failure,
  is_running: isRunning,
}: ApiRevision): boolean {
  return untilMs !== undefined || (failure !== undefined && isRunning)
}

function Deploy({ row, opens }: { row: DeployRow; opens: boolean }) {
  const [isOpen = opens, setOpen] = useState<boolean>()

  return (
    <li className="deploy">
      <State word={row.word} tone={row.tone} />
      <div className="deploy-what wrap">
        <p>
          <Title row={row} /> {row.revision?.is_running && <CurrentTag />}
        </p>
        <Facts row={row} />
        <Outcome row={row} />
        {row.push?.warnings?.map((text) => (
          <p key={text} className="muted">
            Warning: {escapeInvisible(text)}
          </p>
        ))}
      </div>
      <div className="addresses">
        <Actions row={row} />
        <button type="button" className="link-button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          {isOpen ? 'Hide log' : 'Show log'}
        </button>
      </div>
      {isOpen && <DeployLog row={row} />}
    </li>
  )
}

function useOperationOf({ revision }: DeployRow) {
  const operations = useOperations(useOpenProject().project.name)
  return revision && operations.find((each) => each.scope === 'project' && each.revision === revision.number)
}

function Title({ row: { revision, push } }: { row: DeployRow }) {
  const { repository } = useOpenProject().project
  const { reason, file = 'the project', based_on: basedOn, source = push } = revision ?? {}
  // A revision's kind may not have been recorded.
  const kind = revision?.kind ?? (basedOn === undefined ? 'deploy' : 'variables')
  const title = KIND_TITLES[kind]
  if (title) return `${title}: ${escapeInvisible(reason ?? 'changed')}`

  const isOfCommit = kind !== 'service' && kind !== 'release' && repository?.url !== ''
  if (isOfCommit && source?.commit) return <Commit source={source} />
  return escapeInvisible(reason ?? `Deploy of ${file}`)
}

function CurrentTag() {
  const { revision } = useOpenProject().project
  return <span className="tag">{revision?.differing_services.length ? 'partly current' : 'current'}</span>
}

function Facts({ row: { revision, push, atMs } }: { row: DeployRow }) {
  const { repository, revision: current } = useOpenProject().project
  const { rollback_to: rollbackTo, undoes, ended_at_ms: endedAtMs, on_trial_until_ms: trialUntilMs } = revision ?? {}
  const author = revision && `by ${actorName(revision.proposed_by ?? revision.by).replace(/^push:.*/, 'push')}`
  const facts = [
    revision && `Revision ${revision.number}`,
    rollbackTo !== undefined && `rollback to ${rollbackTo}`,
    undoes !== undefined && `undoes ${undoes}`,
    push && repository?.url !== '' ? `push to ${escapeInvisible(push.branch)}` : author,
    revision?.proposed_by !== undefined && `approved by ${actorName(revision.by)}`,
    push?.approved_by !== undefined && `approved by ${actorName(push.approved_by)}`,
    endedAtMs !== undefined && `took ${duration(endedAtMs - atMs)}`,
    trialUntilMs !== undefined &&
      (revision?.number === current?.number ? 'on trial' : 'its remaining changes are on trial'),
  ]

  return (
    <p className="muted small">
      {facts.flatMap((fact) => (fact ? `${fact} · ` : []))}
      <Ago at={atMs} />
    </p>
  )
}

/** Says why a deploy or its trial has failed, or else what its push reports. */
function Outcome({ row: { revision, push, tone } }: { row: DeployRow }) {
  const { project } = useOpenProject()
  if (revision?.failures?.length) return <Failures project={project.name} revision={revision} />

  if (revision?.failed_trial) {
    const { title, detail, remedy } = revision.failed_trial
    return (
      <>
        <p className="bad">{escapeInvisible(`${title}. ${detail}`)}</p>
        <p>
          <Advice text={remedy} />
        </p>
      </>
    )
  }

  const { state, message = '', missing_secrets: secrets } = push ?? {}
  const text = secrets ? `Secrets that are not set: ${secrets.join(', ')}` : message
  return <p className={state === 'failed' ? tone : 'muted'}>{escapeInvisible(text)}</p>
}

function Actions({ row }: { row: DeployRow }) {
  const { project, isOperator } = useOpenProject()
  const operation = useOperationOf(row)
  const { revision, push } = row

  return (
    <>
      {push && project.pushed && <PushActions {...project.pushed} hasLog={false} />}
      {operation?.state === 'running' && <CancelButton operation={operation} />}
      {isOperator && revision?.state === 'succeeded' && <ReturnButton revision={revision} />}
    </>
  )
}

/** Offers to return to an earlier revision that has not failed its trial, or to undo the current one if a rollback would not. */
function ReturnButton({
  revision: { number, kind, is_running: isRunning, failed_trial: failure },
}: {
  revision: ApiRevision
}) {
  const { project } = useOpenProject()
  if (!isRunning) return !failure && <RollBackProjectButton project={project} revision={number} />

  // The remedy of a failed trial already has the button.
  const isValueChange = kind === 'variables' || kind === 'secrets'
  return isValueChange && !failure && <UndoButton project={project.name} revision={number} />
}

function DeployLog({ row }: { row: DeployRow }) {
  const { project } = useOpenProject()
  const operation = useOperationOf(row)
  const { revision, push } = row
  const pushed = push && project.pushed
  const built = revision?.built_services?.length ? revision : undefined

  return (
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
