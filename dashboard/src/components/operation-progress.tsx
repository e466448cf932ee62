import type { Operation } from '../../../src/api/types.ts'
import { useLatestOperation } from '../live/use-operations.ts'
import { type Column, DataTable } from './data-table.tsx'
import { RolloutProgress } from './deploy/rollout.tsx'
import { Section } from './section.tsx'
import { State, toneOf } from './state.tsx'
import { Ago, useNow } from './time.tsx'
import { actorName, escapeInvisible } from './visible-text.ts'

/** How long the result of an operation stays on the page. */
const SHOWN_MS = { succeeded: 600_000, failed: 86_400_000 }

const STEPS: Column<Operation['steps'][number] & { index: number }>[] = [
  {
    title: 'Step',
    kind: 'fits',
    cell: ({ title, notes = [], message, rollout }) => (
      <>
        {escapeInvisible(title)}
        {[...new Set([...notes, message ?? rollout?.reason])].map(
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

/** The steps of the running or recently ended operation on a project, service or node. Renders nothing if there is none. */
export function LatestOperation({ scope, subject }: Pick<Operation, 'scope' | 'subject'>) {
  const operation = useLatestOperation(scope, subject)
  const now = useNow()
  if (!operation) return null
  const { id, kind, state, message, by, steps, at_ms: atMs, ended_at_ms: endedAtMs = atMs } = operation
  if (state !== 'running' && now - endedAtMs > SHOWN_MS[state]) return null
  return (
    <Section title="Latest operation">
      <div className="form">
        <p className="addresses">
          <span role="status">
            <ProgressState state={state} prefix={`${kind.charAt(0).toUpperCase()}${kind.slice(1)} `} />
          </span>
          <span className="muted">
            Operation {id}, started <Ago at={atMs} /> by {actorName(by)}
          </span>
        </p>
        {state === 'running' && operation.is_undoing && (
          <p className="warn">A step failed, so the changes are being undone.</p>
        )}
        {message !== undefined && (
          <p className={state === 'failed' ? 'bad wrap' : 'wrap'}>{escapeInvisible(message)}</p>
        )}
        <DataTable
          label="Steps of the operation"
          rows={steps.map((step, index) => ({ ...step, index }))}
          keyOf={({ index }) => String(index)}
          columns={STEPS}
          empty={null}
        />
        {steps.map(
          ({ title, service = subject, rollout }) =>
            rollout?.state === 'running' && <RolloutProgress key={title} rollout={rollout} what={service} />,
        )}
      </div>
    </Section>
  )
}
