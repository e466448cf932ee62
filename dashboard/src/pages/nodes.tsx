import { Link } from '@tanstack/react-router'
import type { ApiLiveNode } from '../../../src/api/types.ts'
import { isBuiltInService } from '../../../src/base/services/service-name.ts'
import { hasRole } from '../api/session.ts'
import { PageHeader } from '../components/page-header.tsx'
import { type Column, DataTable } from '../components/data-table.tsx'
import { Empty } from '../components/empty.tsx'
import { formatAmount, formatCount, percent } from '../components/format.ts'
import { Coordinators } from '../components/nodes/coordinators.tsx'
import { JoinTokens, PendingNodes } from '../components/nodes/joining.tsx'
import { NetworkPaths } from '../components/nodes/network-paths.tsx'
import { NodeLosses } from '../components/nodes/node-losses.tsx'
import { PageLoading } from '../components/loading.tsx'
import { NodeState } from '../components/state.tsx'
import { Ago } from '../components/time.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import type { ClusterView } from '../live/cluster-view.ts'
import { usePending } from '../components/nodes/pending.tsx'
import { isQuiet, nodesWithProblems, type Problem, problemOfNode } from '../live/problems.ts'
import { useCluster, useLive } from '../live/use-live.ts'
import { useProblems } from '../live/use-problems.ts'

/** Nodes page: all nodes, pending join requests and join tokens. */
export function NodesPage() {
  const { session } = useLive()
  const nodes = useCluster((view) => view.nodes)
  const metrics = useCluster((view) => view.metrics)
  const isLoaded = useCluster((view) => view.isLoaded)
  const isAdmin = hasRole(session.me, 'admin')
  const troubles = useProblems()
  const waiting = usePending().length
  if (!isLoaded) return <PageLoading />
  const members = nodes.filter(({ status }) => status !== 'left')
  const summary = summaryOf(members, troubles, waiting)
  return (
    <>
      <PageHeader
        title={formatCount(members.length, 'node')}
        {...(summary && { since: <span className={summary.tone}>{summary.text}</span> })}
      />
      <div className="page">
        <PendingNodes />
        <DataTable
          label="Nodes"
          columns={columnsOf(metrics, troubles)}
          rows={nodes.toSorted((a, b) => rankOf(a, troubles) - rankOf(b, troubles))}
          keyOf={(node) => node.node_id}
          empty={
            <Empty title="No nodes">Create a join token below, then run the displayed command on a machine.</Empty>
          }
        />
        <Coordinators />
        <NodeLosses />
        <NetworkPaths nodes={nodes} />
        {isAdmin && <JoinTokens />}
      </div>
    </>
  )
}

/** Counts the nodes that are down, have another problem or are awaiting approval. */
function summaryOf(
  members: readonly ApiLiveNode[],
  troubles: readonly Problem[],
  waiting: number,
): { tone: 'bad' | 'warn'; text: string } | undefined {
  const dead = members.filter(({ status }) => status === 'dead').map(({ node_id: id }) => id)
  const others = nodesWithProblems(troubles).filter((id) => !dead.includes(id)).length
  const parts = [
    ...(dead.length > 0 ? [`${dead.length === 1 ? `${dead[0]} is` : `${dead.length} are`} not responding`] : []),
    ...(others > 0 ? [`${others} with ${others === 1 ? 'a problem' : 'problems'}`] : []),
    ...(waiting > 0 ? [`${waiting} awaiting approval`] : []),
  ]
  return parts.length > 0 ? { tone: dead.length > 0 ? 'bad' : 'warn', text: parts.join(', ') } : undefined
}

/** Sort rank that puts nodes with problems first. Other nodes stay in name order. */
function rankOf({ node_id: nodeId, status }: ApiLiveNode, troubles: readonly Problem[]): number {
  const trouble = status === 'left' ? undefined : problemOfNode(troubles, nodeId)
  return !trouble || isQuiet(trouble) ? 2 : trouble.tone === 'bad' ? 0 : 1
}

function columnsOf(metrics: ClusterView['metrics'], troubles: readonly Problem[]): Column<ApiLiveNode>[] {
  const stat = (
    title: string,
    kind: string,
    of: (known: ClusterView['metrics'][string]) => number | undefined,
    format: (value: number | undefined) => string,
  ): Column<ApiLiveNode> => {
    // Hide the metrics of a dead node, because they are stale.
    const valueOf = ({ node_id: nodeId, status }: ApiLiveNode): number | undefined => {
      const known = status === 'dead' ? undefined : metrics[nodeId]
      return known && of(known)
    }
    return { title, kind, cell: (node) => format(valueOf(node)), sortBy: (node) => valueOf(node) ?? -1 }
  }
  return [
    {
      title: 'Node',
      cell: ({ node_id }) => (
        <Link to="/nodes/$nodeId" params={{ nodeId: node_id }} className="name" title={node_id}>
          {node_id}
        </Link>
      ),
      sortBy: (node) => node.node_id,
    },
    {
      title: 'State',
      cell: (node) => <NodeState node={node} />,
      sortBy: ({ status, drain = '' }) => `${status} ${drain}`,
    },
    {
      title: 'Problem',
      kind: 'wide grow',
      cell: ({ node_id }) => {
        const own = problemOfNode(troubles, node_id)
        const failing = troubles.filter(({ nodes }) => nodes.includes(node_id))
        const text = escapeInvisible(
          own?.note.replace(/^is /, '') ?? failing.map(({ headline }) => headline).join(', '),
        )
        return (
          <span className={own?.tone ?? 'muted'} title={text}>
            {text}
          </span>
        )
      },
    },
    { title: 'Role', kind: 'wide', cell: ({ role }) => role, sortBy: ({ role }) => role },
    {
      title: 'Address',
      kind: 'wide',
      cell: ({ address, port }) =>
        address ? <span className="mono">{`${address}:${port}`}</span> : <span className="muted">none</span>,
      sortBy: ({ address }) => address,
    },
    stat('CPU', 'num', (known) => known.cpu_percent, percent),
    stat('Memory', 'num', (known) => known.memory.percent, percent),
    stat('Disk', 'num wide', (known) => known.disk?.percent, percent),
    stat('Load', 'num widest', (known) => known.load_average?.[0], formatAmount),
    {
      title: 'Services',
      kind: 'num wide',
      cell: serviceCount,
      sortBy: serviceCount,
    },
    { title: 'Version', kind: 'wide', cell: ({ metadata }) => <span className="mono">{metadata.version}</span> },
    {
      title: 'Started',
      kind: 'num widest',
      cell: ({ metadata }) => <Ago at={metadata.started_at} />,
      sortBy: ({ metadata }) => metadata.started_at,
    },
  ]
}

/** Leaves out the built-in services, as the list of services does. */
function serviceCount({ services }: ApiLiveNode): number {
  return Object.keys(services).filter((name) => !isBuiltInService(name)).length
}
