import { Link } from '@tanstack/react-router'
import type { DeploymentStatus } from '../../../../src/api/types.ts'
import { DataTable } from '../data-table.tsx'
import { bytes } from '../format.ts'
import { Section } from '../section.tsx'
import { State, type Tone } from '../state.tsx'
import { escapeInvisible } from '../visible-text.ts'

type Copy = NonNullable<DeploymentStatus['replication']>['copies'][number]

const TONES: Record<Copy['state'], Tone> = {
  serving: 'ok',
  streaming: 'ok',
  connecting: 'warn',
  cloning: 'warn',
  starting: 'warn',
  stopped: 'off',
  failing: 'bad',
  offline: 'bad',
}

/** Each copy's role and lag. Renders nothing for a database with one copy. */
export function DatabaseCopies({ status: { deployment, replication } }: { status: DeploymentStatus }) {
  if (!deployment.database?.copies || !replication) return null
  const title = `Copies of ${escapeInvisible(deployment.service)}`
  return (
    <Section
      title={title}
      note={replication.failures_tolerated > 0 ? 'one machine may fail' : 'no failure is tolerated'}
    >
      <DataTable
        label={title}
        rows={replication.copies}
        keyOf={({ node_id: nodeId }) => nodeId}
        empty={null}
        columns={[
          {
            title: 'Node',
            cell: ({ node_id: nodeId }) => (
              <Link to="/nodes/$nodeId" params={{ nodeId }} className="name">
                {nodeId}
              </Link>
            ),
          },
          { title: 'Role', cell: ({ role }) => role },
          { title: 'State', cell: ({ state }) => <State word={state} tone={TONES[state]} /> },
          {
            title: 'Lag',
            kind: 'num',
            cell: ({ lag_bytes: size, lag_ms: ms }) => (size === undefined ? '' : `${bytes(size)}, ${ms} ms`),
          },
          {
            title: 'Reason',
            kind: 'wide grow',
            cell: ({ problem = '' }) => <span title={escapeInvisible(problem)}>{escapeInvisible(problem)}</span>,
          },
        ]}
      />
    </Section>
  )
}
