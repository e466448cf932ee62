import { Link } from '@tanstack/react-router'
import type { ReactNode } from 'react'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { missingObjectsText } from '../../../../src/buckets/contract/bucket-schemas.ts'
import { Advice } from '../alerts/advice.tsx'
import { DataTable } from '../data-table.tsx'
import { bytes } from '../format.ts'
import { Facts, Section } from '../section.tsx'
import { State } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { escapeInvisible } from '../visible-text.ts'
import { Recoverable } from './databases.tsx'

type Copy = NonNullable<ApiDeploymentStatus['bucket']>['copies'][number]

const TONES: Record<Copy['state'], Tone> = {
  serving: 'ok',
  copying: 'warn',
  starting: 'warn',
  failing: 'bad',
  lost: 'bad',
  offline: 'bad',
}

/** A bucket's access, size and copies. Renders nothing for other services. */
export function BucketFacts({ status }: { status: ApiDeploymentStatus }) {
  const { service, bucket } = status.deployment
  if (!bucket) return null

  const { copies = [], objects, size_bytes: size, missing, problem } = status.bucket ?? {}
  const warnings = [problem ?? [], missing ? missingObjectsText(service, missing) : []].flat()
  const unknown = <span className="muted">unknown</span>
  const quota = bucket.quota_mb === undefined ? '' : ` of ${bytes(bucket.quota_mb * 2 ** 20)}`
  const facts: [string, ReactNode][] = [
    ['Access', bucket.access === 'public' ? 'public: anyone can read' : 'private'],
    ['Objects', objects?.toLocaleString('en') ?? unknown],
    ['Size', size === undefined ? unknown : bytes(size) + quota],
    ['Can be restored to', <Recoverable service={service} />],
  ]
  return (
    <Section title={`Bucket ${escapeInvisible(service)}`}>
      <div className="form">
        <Facts facts={facts} isRow />
        {warnings.map(({ text, remedy }) => (
          <p key={text} className="wrap">
            {escapeInvisible(text)}. <Advice text={`${remedy}.`} />
          </p>
        ))}
      </div>
      <DataTable
        label={`Copies of ${escapeInvisible(service)}`}
        rows={copies}
        keyOf={({ node_id: nodeId }) => nodeId}
        empty={null}
        columns={[
          {
            title: 'Copy on',
            cell: ({ node_id: nodeId }) => (
              <Link to="/nodes/$nodeId" params={{ nodeId }} className="link">
                {nodeId}
              </Link>
            ),
          },
          {
            title: 'State',
            kind: 'grow',
            cell: ({ state, reason }) => (
              <State word={escapeInvisible(reason ? `${state}: ${reason}` : state)} tone={TONES[state]} />
            ),
          },
        ]}
      />
    </Section>
  )
}
