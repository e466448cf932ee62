import { versionText, withVersion } from '../../../src/deploy/contract/deployment.ts'
import { describePaths } from '../../../src/base/cluster/peer-paths.ts'
import { useQuery } from '@tanstack/react-query'
import { getRouteApi, Link } from '@tanstack/react-router'
import type { HistoryPoint, ApiLiveNode, NodeService } from '../../../src/api/types.ts'
import { call, messageOf } from '../api/http.ts'
import { hasRole } from '../api/session.ts'
import { LatestOperation } from '../components/operation-progress.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { ConfirmButton } from '../components/confirm-button.tsx'
import { CopyButton } from '../components/copy-button.tsx'
import { DataTable } from '../components/data-table.tsx'
import { DiskUseSection } from '../components/nodes/disk-use.tsx'
import { Empty } from '../components/empty.tsx'
import { formatAmount, bytes, milliseconds, toUnixMs, percent, shortDigest } from '../components/format.ts'
import { GraphLanes, type GraphOf, useMetricsHistory } from '../components/graphs/graph-lanes.tsx'
import { PageLoading } from '../components/loading.tsx'
import { Facts, Section } from '../components/section.tsx'
import { InstanceState } from '../components/services/instances.tsx'
import { NodeServiceButtons } from '../components/services/service-control.tsx'
import { ShortLog } from '../components/logs/short-log.tsx'
import { toneOf } from '../components/state.tsx'
import { Ago } from '../components/time.tsx'
import { ProblemHeader } from '../components/alerts/problem-header.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { WhyButton } from '../components/alerts/why.tsx'
import type { Problem } from '../live/problems.ts'
import { useDeployments } from '../live/use-deployments.ts'
import { useCluster, useLive } from '../live/use-live.ts'
import { useProblems } from '../live/use-problems.ts'
import { useWhy } from '../live/use-why.ts'
import { useMayOperate, useSeesCluster } from '../live/use-rights.ts'
import { FirstDeployHint } from '../components/deploy/first-deploy-hint.tsx'

const route = getRouteApi('/nodes/$nodeId')
const NODES = { to: '/nodes', text: 'Nodes' } as const

/** Node page: problems, metrics, services, recent logs and details. */
export function NodePage() {
  const { nodeId } = route.useParams()
  const node = useCluster((view) => view.nodes.find((one) => one.node_id === nodeId))
  const isLoaded = useCluster((view) => view.isLoaded)
  const trouble = useProblems().find((one) => one.node === nodeId)
  const why = useWhy({ node: nodeId })
  const seesCluster = useSeesCluster()
  if (!isLoaded) return <PageLoading />
  if (!node) {
    return (
      <PageHeader
        title={`Node ${escapeInvisible(nodeId)} not found`}
        crumb={NODES}
        lead={
          <>
            It may have left the cluster.{' '}
            <Link className="link" to="/nodes">
              All nodes
            </Link>
          </>
        }
      />
    )
  }
  const actions = <DrainButton node={node} />
  const dangerousActions = <RemoveButton node={node} />
  return (
    <>
      {trouble ? (
        <ProblemHeader
          trouble={trouble}
          status={undefined}
          crumb={NODES}
          actions={actions}
          dangerousActions={dangerousActions}
        />
      ) : (
        <PageHeader
          title={nodeId}
          tone={toneOf(node.status)}
          since={stateWord(node)}
          crumb={NODES}
          actions={
            <>
              {actions}
              <WhyButton why={why} />
            </>
          }
          apart={dangerousActions}
        />
      )}
      <div className="page">
        <LatestOperation scope="node" subject={node.node_id} />
        <Graphs node={node} trouble={trouble} />
        <NodeServices node={node} />
        <div className="split split-even">
          <Section title="Details">
            <NodeFacts node={node} />
          </Section>
          {seesCluster && <DiskUseSection nodeId={nodeId} />}
        </div>
        <ShortLog of={{ node: nodeId }} />
      </div>
    </>
  )
}

function stateWord({ status, drain }: ApiLiveNode): string {
  return drain === undefined ? status : `${status}, ${drain}`
}

/** Shown only to admins, and only for a node that is dead or has left. */
function RemoveButton({ node: { node_id: nodeId, status } }: { node: ApiLiveNode }) {
  const { session } = useLive()
  if (!hasRole(session.me, 'admin') || (status !== 'dead' && status !== 'left')) return null
  const remove = () => call('DELETE /api/nodes/{id}', { params: { id: nodeId } })
  return (
    <ConfirmButton
      text="Remove from cluster…"
      title={`Remove ${nodeId}`}
      confirm="Remove"
      appearance="harm"
      isDangerous
      perform={remove}
    >
      Use this for a machine that is permanently gone. Its certificates are revoked, its services move to other nodes,
      the tasks on its disk never run, and its alerts stop. If it comes back, it must join again.
    </ConfirmButton>
  )
}

function DrainButton({ node: { node_id: nodeId, drain } }: { node: ApiLiveNode }) {
  if (!useMayOperate()) return null
  if (drain === undefined) {
    return (
      <ConfirmButton
        key="drain"
        text="Drain…"
        title={`Drain ${nodeId}`}
        perform={() => call('POST /api/nodes/{id}/drain', { params: { id: nodeId } })}
      >
        Deployed services move to other nodes, and those with data are stopped briefly. Nothing is placed here until you
        undrain the node. Tasks do not move, so keep the node running until it shows as drained. If it is the only
        gateway, all sites are unreachable until you undrain it.
      </ConfirmButton>
    )
  }
  return (
    <ConfirmButton
      key="undrain"
      text="Undrain"
      title={`Undrain ${nodeId}`}
      appearance="main"
      perform={() => call('POST /api/nodes/{id}/undrain', { params: { id: nodeId } })}
    >
      Services can be placed on this node again.
    </ConfirmButton>
  )
}

function Graphs({ node, trouble }: { node: ApiLiveNode; trouble: Problem | undefined }) {
  const { node_id: nodeId, status } = node
  const { data, error } = useMetricsHistory('node', nodeId)
  const known = useCluster((view) => view.history[nodeId])
  const metrics = useCluster((view) => view.metrics[nodeId])
  const deployments = useDeployments().data ?? []
  const isDiskBad = trouble?.cause === 'disk'
  const disk: GraphOf<HistoryPoint> = {
    title: 'Disk',
    lines: [{ name: 'Disk', field: 'disk_percent' }],
    format: percent,
    max: 100,
    end: metrics?.disk && `${bytes(metrics.disk.free)} free of ${bytes(metrics.disk.total)}`,
    tone: isDiskBad ? trouble?.tone : undefined,
    isTall: isDiskBad,
  }
  const graphs: GraphOf<HistoryPoint>[] = [
    { title: 'CPU', lines: [{ name: 'CPU', field: 'cpu_percent' }], format: percent, max: 100 },
    {
      title: 'Memory',
      lines: [{ name: 'Memory', field: 'memory_percent' }],
      format: percent,
      max: 100,
      end: metrics && `${bytes(metrics.memory.used)} of ${bytes(metrics.memory.total)}`,
    },
    {
      title: 'Network, bytes/s',
      lines: [
        { name: 'in', field: 'network_rx_bytes_s' },
        { name: 'out', field: 'network_tx_bytes_s' },
      ],
      format: bytes,
      base: 1_024,
    },
    { title: 'Load', lines: [{ name: 'Load', field: 'load_1' }], format: formatAmount },
    { title: 'Event loop delay', lines: [{ name: 'Delay', field: 'loop_lag_ms' }], format: milliseconds },
  ]
  const marks = deployments
    .filter(({ instances }) => instances.some((instance) => instance.node_id === nodeId))
    .map(({ deployment: { service, version, at_ms: atMs } }) => ({ atMs, text: withVersion(service, version) }))
  return (
    <GraphLanes
      groups={[
        // If one of the graphs relates to the problem, show that graph first.
        {
          points: data?.history ?? known ?? [],
          graphs: (isDiskBad ? [disk, ...graphs] : [...graphs.slice(0, 2), disk, ...graphs.slice(2)]).map((graph) =>
            status === 'dead' ? { ...graph, title: `${graph.title}, last known` } : graph,
          ),
        },
      ]}
      log={{ node: nodeId }}
      marks={marks}
      troubleMs={trouble?.since === undefined ? undefined : toUnixMs(trouble.since)}
      error={error}
      empty="A running node reports metrics every few seconds."
    />
  )
}

function NodeServices({ node }: { node: ApiLiveNode }) {
  const reported = useCluster((view) => view.nodeServices[node.node_id])
  const services = useCluster((view) => view.services)
  const rows = services
    .flatMap(({ name, description, origin, instances }) =>
      instances
        .filter((instance) => instance.node_id === node.node_id)
        // The last report of a dead node is stale.
        .map((instance) => ({
          name,
          description,
          isBuiltIn: origin === 'builtin',
          instance,
          metrics: instance.state === 'lost' ? undefined : reported?.[name],
        })),
    )
    // The user's own services come first: those that are not healthy, and then those with the most memory.
    .sort(
      (a, b) =>
        Number(a.isBuiltIn) - Number(b.isBuiltIn) ||
        Number(a.instance.state === 'healthy') - Number(b.instance.state === 'healthy') ||
        (b.metrics?.memory_bytes ?? -1) - (a.metrics?.memory_bytes ?? -1) ||
        a.name.localeCompare(b.name),
    )
  const builtIn = rows.filter(({ isBuiltIn }) => isBuiltIn).length
  return (
    <Section title="Services" note={`${rows.length - builtIn}${builtIn > 0 ? `, and ${builtIn} built in` : ''}`}>
      <DataTable
        label="Services"
        rows={rows}
        keyOf={({ name, instance }) => `${name} ${instance.id}`}
        empty={
          <Empty title="No services on this node">
            <FirstDeployHint />
          </Empty>
        }
        columns={[
          {
            title: 'Service',
            kind: 'fits',
            cell: ({ name, description }) => (
              <Link to="/services/$service" params={{ service: name }} className="name" title={description}>
                {escapeInvisible(name)}
              </Link>
            ),
            sortBy: ({ name }) => name,
          },
          {
            title: 'State',
            cell: ({ instance }) => <InstanceState instance={instance} />,
            sortBy: ({ instance }) => instance.state,
          },
          { title: 'Version', kind: 'wide', cell: ({ instance }) => escapeInvisible(versionText(instance.version)) },
          stat('CPU', ({ cpu_percent: value }) => value, percent),
          stat('Memory', ({ memory_bytes: value }) => value, bytes),
          {
            title: '',
            kind: 'num',
            cell: ({ name, instance }) => (
              <span className="buttons">
                <Link className="link" to="/logs" search={{ node: node.node_id, service: name }}>
                  Logs
                </Link>
                <NodeServiceButtons service={name} instance={instance} />
              </span>
            ),
          },
        ]}
      />
    </Section>
  )
}

function stat(
  title: string,
  of: (reported: NodeService) => number | undefined,
  format: (value: number | undefined) => string,
) {
  const valueOf = ({ metrics }: { metrics: NodeService | undefined }): number | undefined => metrics && of(metrics)
  return {
    title,
    kind: 'num wide',
    cell: (row: { metrics: NodeService | undefined }) => format(valueOf(row)),
    sortBy: (row: { metrics: NodeService | undefined }) => valueOf(row) ?? -1,
  }
}

function NodeFacts({ node }: { node: ApiLiveNode }) {
  const { metadata, node_id: nodeId, status, last_seen: seen } = node
  const ca = useQuery({
    queryKey: ['ca'],
    queryFn: ({ signal }) => call('GET /api/ca', { signal }),
    enabled: useSeesCluster(),
  })
  const newest = ca.data?.issued
    .filter((certificate) => certificate.node_id === nodeId && certificate.revoked_at_ms === undefined)
    .sort((a, b) => b.not_after_ms - a.not_after_ms)[0]
  const labels = Object.entries(metadata.labels)
  return (
    <Facts
      facts={[
        ['Role', [node.role, ...labels.map(([key, value]) => `${key}=${value}`)].map(escapeInvisible).join(', ')],
        [
          'Address',
          node.addresses.length > 0 ? (
            <span className="mono">{node.addresses.map((address) => `${address}:${node.port}`).join(' ')}</span>
          ) : (
            'None, so this node only connects to others'
          ),
        ],
        ...(node.paths
          ? [['Network', escapeInvisible(describePaths(node.paths).join('; '))] as [string, React.ReactNode]]
          : []),
        ['P2P Core', `${metadata.version}, ${metadata.cpus} CPUs`],
        ['Started', <Ago at={metadata.started_at} />],
        ...(status !== 'alive' && seen !== undefined
          ? [['Last seen', <Ago at={seen} />] as [string, React.ReactNode]]
          : []),
        [
          'Certificate',
          newest ? (
            <span title={newest.serial}>
              <span className="mono">{shortDigest(newest.serial)}</span> <CopyButton text={newest.serial} />
            </span>
          ) : (
            <span className="muted">
              {ca.error ? messageOf(ca.error) : ca.data ? 'no valid certificate' : 'loading…'}
            </span>
          ),
        ],
        ...(newest
          ? [
              [
                'Expires',
                <>
                  <Ago at={newest.not_after_ms} />,{' '}
                  <Link className="link" to="/certificates">
                    renews automatically
                  </Link>
                </>,
              ] as [string, React.ReactNode],
            ]
          : []),
      ]}
    />
  )
}
