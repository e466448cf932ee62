import { Link } from '@tanstack/react-router'
import type { ReactNode } from 'react'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { Advice } from '../alerts/advice.tsx'
import { DataTable } from '../data-table.tsx'
import { bytes, dateTime } from '../format.ts'
import { Facts, Section } from '../section.tsx'
import { State } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { escapeInvisible } from '../visible-text.ts'

type Copy = NonNullable<ApiDeploymentStatus['replication']>['copies'][number]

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
export function DatabaseCopies({ status: { deployment, replication } }: { status: ApiDeploymentStatus }) {
  if (!deployment.database?.copies || !replication) return null
  const title = `Copies of ${escapeInvisible(deployment.service)}`
  const { failures_tolerated: tolerated, problem, last_change: last } = replication
  const facts: [string, ReactNode][] = [
    ['Failures tolerated', <State word={String(tolerated)} tone={tolerated > 0 ? 'ok' : 'warn'} />],
  ]
  if (last)
    facts.push([
      `Last ${last.kind === 'forced' ? 'forced failover' : last.kind}`,
      `from ${last.from} to ${last.to}, ${dateTime(last.at_ms)}`,
    ])
  return (
    <Section title={title}>
      <div className="form">
        <Facts facts={facts} isRow />
        {problem && (
          <p className="wrap">
            {escapeInvisible(problem.text)}. <Advice text={`${problem.remedy}.`} />
          </p>
        )}
      </div>
      <DataTable
        label={title}
        rows={replication.copies}
        keyOf={({ node_id: nodeId }) => nodeId}
        empty={null}
        columns={[
          {
            title: 'Node',
            cell: ({ node_id: nodeId }) => (
              <Link to="/nodes/$nodeId" params={{ nodeId }} className="link">
                {nodeId}
              </Link>
            ),
          },
          { title: 'Role', cell: ({ role }) => role },
          {
            title: 'Lag',
            kind: 'num',
            cell: ({ lag_bytes: size, lag_ms: ms }) => (size === undefined ? '' : `${bytes(size)}, ${ms} ms`),
          },
          {
            title: 'State',
            kind: 'grow',
            cell: ({ state, problem: detail }) => (
              <State word={escapeInvisible(detail ? `${state}: ${detail}` : state)} tone={TONES[state]} />
            ),
          },
        ]}
      />
    </Section>
  )
}
