import { versionText } from '../../../../src/deploy/contract/deployment.ts'
import { Link } from '@tanstack/react-router'
import type { ClusterInstance } from '../../../../src/api/types.ts'
import type { ShownService } from '../../live/shown-service.ts'
import { useCluster } from '../../live/use-live.ts'
import { DataTable } from '../data-table.tsx'
import { Empty } from '../empty.tsx'
import { bytes, duration, percent } from '../format.ts'
import { reasonSentence } from '../alerts/reason.ts'
import { Section } from '../section.tsx'
import { NodeServiceButtons } from './service-control.tsx'
import { State, toneOf } from '../state.tsx'
import { useNow } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** Lists the instances of a service with their nodes and states. */
export function Instances({ shown }: { shown: ShownService }) {
  const { name: service, instances, word, state } = shown
  const nodeServices = useCluster((view) => view.nodeServices)
  // The last report of a dead node is stale.
  const statsOf = (row: ClusterInstance) =>
    row.state === 'lost' || row.state === 'stopped' ? undefined : nodeServices[row.node_id]?.[service]
  return (
    <Section title="Instances" note={word}>
      <DataTable
        label="Instances"
        rows={instances.toSorted((a, b) => a.node_id.localeCompare(b.node_id, 'en', { numeric: true }))}
        keyOf={({ node_id, id }) => `${node_id} ${id}`}
        empty={
          <Empty title="No running instances">
            {state === 'stopped' ? 'The service is stopped.' : 'See the reason above.'}
          </Empty>
        }
        columns={[
          {
            title: 'Node',
            cell: ({ node_id: nodeId }) => (
              <Link to="/nodes/$nodeId" params={{ nodeId }} className="name">
                {nodeId}
              </Link>
            ),
            sortBy: ({ node_id }) => node_id,
          },
          {
            title: 'State',
            kind: 'fits',
            cell: (row) => (
              <>
                <InstanceState instance={row} />
                {row.reason && <div className="narrow muted small">{escapeInvisible(reasonSentence(row.reason))}</div>}
              </>
            ),
            sortBy: (row) => row.state,
          },
          { title: 'Restarts', kind: 'num wide', cell: ({ restarts }) => restarts, sortBy: ({ restarts }) => restarts },
          { title: 'Version', kind: 'wide', cell: ({ version }) => escapeInvisible(versionText(version)) },
          { title: 'CPU', kind: 'num wide', cell: (row) => percent(statsOf(row)?.cpu_percent) },
          { title: 'Memory', kind: 'num wide', cell: (row) => bytes(statsOf(row)?.memory_bytes) },
          {
            title: 'Reason',
            kind: 'wide grow',
            cell: ({ reason = '' }) => (
              <span title={escapeInvisible(reason)}>{escapeInvisible(reasonSentence(reason))}</span>
            ),
          },
          {
            title: '',
            kind: 'num',
            cell: (row) => (
              <span className="buttons">
                <Link className="link" to="/logs" search={{ node: row.node_id, service }}>
                  Logs
                </Link>
                <NodeServiceButtons service={service} instance={row} />
              </span>
            ),
          },
        ]}
      />
    </Section>
  )
}

export function InstanceState({ instance }: { instance: ClusterInstance }) {
  const { state, next_start: nextStart, is_standby: isStandby } = instance
  const nowMs = useNow()
  const waitMs = nextStart === undefined ? 0 : Date.parse(nextStart) - nowMs
  const word = waitMs > 0 ? `${state} in ${duration(waitMs)}` : state
  return <State word={isStandby ? `standby, ${word}` : word} tone={toneOf(state)} />
}
