import { useQueryClient } from '@tanstack/react-query'
import type { ApiOperation } from '../../../src/api/types.ts'
import { call } from '../api/http.ts'
import { useLatestOperation } from '../live/use-operations.ts'
import { ConfirmButton } from './confirm-button.tsx'
import { type Column, DataTable } from './data-table.tsx'
import { RolloutProgress } from './deploy/rollout.tsx'
import { formatCount } from './format.ts'
import { Section } from './section.tsx'
import { State, toneOf } from './state.tsx'
import { Ago, useNow } from './time.tsx'
import { actorName, escapeInvisible } from './visible-text.ts'
import { BuildLines } from './projects/build-log.tsx'
import { useMayOperate } from '../live/use-rights.ts'

/** How long the result of an operation stays on the page. */
const SHOWN_MS = { succeeded: 600_000, failed: 86_400_000 }

/** The rest of a build's log is with its revision. */
const BUILD_LINES_MAX = 20

const STEPS: Column<ApiOperation['steps'][number] & { index: number }>[] = [
  {
    title: 'Step',
    kind: 'fits',
    cell: ({ title, notes = [], message, rollout }) => (
      <>
        {escapeInvisible(title)}
        {[...new Set([...notes, ...(rollout?.warnings ?? []), message ?? rollout?.reason])].map(
          (line) =>
            line !== undefined && (
              <div key={line} className="muted">
                {escapeInvisible(line)}
              </div>
            ),
        )}
      </>
    ),
  },
  { title: 'Status', cell: ({ state }) => <ProgressState state={state} /> },
]

/** The state of an operation or a step. Unlike for a service, `running` means that it has not finished. */
function ProgressState({ state, prefix = '' }: { state: string; prefix?: string }) {
  const isRunning = state === 'running'
  return <State word={`${prefix}${isRunning ? 'in progress' : state}`} tone={isRunning ? 'busy' : toneOf(state)} />
}

/**
 * The steps of the running or recently ended operation on a project, service or node. Renders nothing if there is none.
 * @param service set on that service's page, which shows its rollouts and their results itself
 * @param skipsDeploys set where a deploy has its own row
 */
export function LatestOperation(
  props: Pick<ApiOperation, 'scope' | 'subject' | 'service'> & { skipsDeploys?: boolean },
) {
  const { scope, subject, service, skipsDeploys } = props
  const operation = useLatestOperation(scope, subject)
  const now = useNow()
  if (!operation || (skipsDeploys && operation.revision !== undefined)) return null
  const { id, kind, state, by, at_ms: atMs, ended_at_ms: endedAtMs = atMs } = operation
  if (state !== 'running' && now - endedAtMs > SHOWN_MS[state]) return null
  const isCancelled = operation.cancelled_by !== undefined
  const isShownElsewhere = service !== undefined && (scope === 'project' || operation.service === service)
  if (isShownElsewhere && state !== 'running' && !isCancelled) return null
  return (
    <Section title="Latest operation">
      <div className="form">
        <p className="addresses">
          <span role="status">
            <ProgressState
              state={isCancelled && state === 'failed' ? 'cancelled' : state}
              prefix={`${kind.charAt(0).toUpperCase()}${kind.slice(1)} `}
            />
          </span>
          <span className="muted">
            Operation {id}, started <Ago at={atMs} /> by {actorName(by)}
          </span>
          {state === 'running' && <CancelButton operation={operation} />}
        </p>
        <OperationSteps operation={operation} service={service} />
      </div>
    </Section>
  )
}

/** An operation's result and steps. @param service whose rollout the page shows elsewhere */
export function OperationSteps(props: { operation: ApiOperation; service?: string | undefined; hasLogs?: boolean }) {
  const { operation, service, hasLogs = true } = props
  const { state, message, steps, subject } = operation
  const isCancelled = operation.cancelled_by !== undefined
  return (
    <>
      {state === 'running' && operation.is_undoing && (
        <p className="warn">{isCancelled ? 'It was cancelled' : 'A step failed'}, so the changes are being undone.</p>
      )}
      {message !== undefined && (
        <p className={state === 'failed' && !isCancelled ? 'bad wrap' : 'wrap'}>{escapeInvisible(message)}</p>
      )}
      <details open={state === 'running' || (state === 'failed' && operation.revision === undefined)}>
        <summary>{formatCount(steps.length, 'step')}</summary>
        <DataTable
          label="Steps of the operation"
          rows={steps.map((step, index) => ({ ...step, index }))}
          keyOf={({ index }) => String(index)}
          columns={STEPS}
          empty={null}
        />
      </details>
      {steps.map(
        ({ title, state: own, log }) =>
          hasLogs && log && own !== 'succeeded' && <BuildLines key={title} log={log} linesMax={BUILD_LINES_MAX} />,
      )}
      {steps.map(
        ({ title, service: own = subject, rollout }) =>
          rollout?.state === 'running' &&
          own !== service && <RolloutProgress key={title} rollout={rollout} what={own} />,
      )}
    </>
  )
}

export function CancelButton({ operation }: { operation: ApiOperation }) {
  const queries = useQueryClient()
  const { id, kind, subject, service = subject } = operation
  const force = operation.is_undoing === true || operation.cancelled_by !== undefined
  if (!useMayOperate(operation.scope === 'project' ? { project: subject } : {})) return null
  return (
    <ConfirmButton
      text={force ? 'End without undoing…' : 'Cancel operation…'}
      title={`${force ? 'End' : 'Cancel'} operation ${id}: ${kind} ${escapeInvisible(service)}`}
      confirm={force ? 'End it now' : 'Stop and undo'}
      dismiss="Let it continue"
      isDangerous
      perform={() => call('POST /api/operations/{id}/cancel', { params: { id: String(id) }, body: { force } })}
      onDone={() => void queries.invalidateQueries()}
    >
      {force
        ? 'The services and their data stay as they are now, which may leave a restore half done.'
        : 'The operation stops, and undoes what it can. Its result then says what runs.'}
    </ConfirmButton>
  )
}
