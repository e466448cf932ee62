import { versionText } from '../../../../src/deploy/contract/deployment.ts'
import { Link } from '@tanstack/react-router'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { useCluster } from '../../live/use-live.ts'
import { DataTable } from '../data-table.tsx'
import { Empty } from '../empty.tsx'
import { bytes, duration, percent } from '../format.ts'
import { reasonSentence } from '../alerts/reason.ts'
import { Section } from '../section.tsx'
import { NodeServiceButtons } from './service-control.tsx'
import { State, toneOf } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { useNow } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** A service instance. The data comes from the service's deployment or, with less detail, from the node that runs the instance. */
type Instance = Omit<ApiDeploymentStatus['instances'][number], 'generation'>

/** Lists the instances of a service with their nodes and health. */
export function Instances({ service, status }: { service: string; status: ApiDeploymentStatus | undefined }) {
  const nodes = useCluster((view) => view.nodes)
  const nodeServices = useCluster((view) => view.nodeServices)
  const now = useNow()
  const rows: Instance[] =
    status?.instances ??
    nodes.flatMap(({ node_id, services }) => {
      const found = services[service]
      if (!found) return []
      const { version, status: state } = found
      return [{ node_id, id: '', version, state, health: state, restarts: 0 }]
    })
  const running = rows.filter(
    ({ state, health }) => health === 'healthy' && (state === 'running' || state === 'healthy'),
  )
  const desired = status?.wanted ?? rows.length
  const statsOn = (nodeId: string) => nodeServices[nodeId]?.[service]
  return (
    <Section title="Instances" note={`${running.length} of ${desired} running`}>
      <DataTable
        label="Instances"
        rows={rows.toSorted((a, b) => a.node_id.localeCompare(b.node_id, 'en', { numeric: true }))}
        keyOf={({ node_id, id }) => `${node_id} ${id}`}
        empty={
          <Empty title="No running instances">
            {status?.deployment.is_stopped ? 'The service is stopped.' : 'See the reason above.'}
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
            cell: (row) => {
              const [word, tone] = stateOf(row, statsOn(row.node_id)?.next_start, now)
              return <State word={word} tone={tone} />
            },
            sortBy: ({ state, health }) => `${state} ${health}`,
          },
          { title: 'Restarts', kind: 'num wide', cell: ({ restarts }) => restarts, sortBy: ({ restarts }) => restarts },
          { title: 'Version', kind: 'wide', cell: ({ version }) => escapeInvisible(versionText(version)) },
          { title: 'CPU', kind: 'num wide', cell: ({ node_id }) => percent(statsOn(node_id)?.cpu_percent) },
          { title: 'Memory', kind: 'num wide', cell: ({ node_id }) => bytes(statsOn(node_id)?.memory_bytes) },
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
            cell: ({ node_id: nodeId, state }) => (
              <span className="buttons">
                <Link className="link" to="/logs" search={{ node: nodeId, service }}>
                  Logs
                </Link>
                <NodeServiceButtons nodeId={nodeId} service={service} isRunning={state !== 'stopped'} />
              </span>
            ),
          },
        ]}
      />
    </Section>
  )
}

function stateOf(
  { state, health }: Instance,
  nextStart: string | undefined,
  nowMs: number,
): [word: string, tone: Tone] {
  if (state === 'backoff') {
    const waitMs = nextStart === undefined ? 0 : Date.parse(nextStart) - nowMs
    return [waitMs > 0 ? `restarting in ${duration(waitMs)}` : 'restarting', 'bad']
  }
  if (state === 'failed') return ['failed', 'bad']
  if (state === 'running') return [health, toneOf(health)]
  return [state, toneOf(state)]
}
