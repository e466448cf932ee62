import { Link } from '@tanstack/react-router'
import type { NodeService } from '../../../../src/api/types.ts'
import { UNVERSIONED } from '../../../../src/bundles/contract/artifact.ts'
import { commitText } from '../../../../src/deploy/contract/source.ts'
import { nodesOf, type ShownService } from '../../live/shown-service.ts'
import { useHosts } from '../../live/use-hosts.ts'
import { useCluster } from '../../live/use-live.ts'
import { type Column, DataTable } from '../data-table.tsx'
import { Empty } from '../empty.tsx'
import { bytes, formatAmount, formatCount, percent } from '../format.ts'
import { Section } from '../section.tsx'
import { RUNNING, SERVICE_NAME } from '../services/service-table.tsx'
import { escapeInvisible } from '../visible-text.ts'

const NODES_NAMED_MAX = 3

const COLUMNS: Column<ShownService>[] = [
  {
    ...SERVICE_NAME,
    kind: 'fits',
    cell: (service) => (
      <>
        {SERVICE_NAME.cell(service)}
        <div className="narrow muted small">
          {codeText(service)} on <Nodes service={service} />
        </div>
      </>
    ),
  },
  RUNNING,
  { title: 'Node', kind: 'wide', cell: (service) => <Nodes service={service} /> },
  { title: 'Image or code', kind: 'wide fits', cell: codeText },
  { title: 'Requests/s', kind: 'num widest', cell: ({ name }) => <Requests service={name} /> },
  {
    title: 'CPU',
    kind: 'num wide',
    cell: (service) => <Usage service={service} field="cpu_percent" format={percent} />,
  },
  { title: 'Memory', kind: 'num', cell: (service) => <Usage service={service} field="memory_bytes" format={bytes} /> },
]

/** What a project's services run, where, and what they use. Most have no methods, so their call rates would say nothing. */
export function ProjectServices({ services }: { services: readonly ShownService[] }) {
  return (
    <Section title="Services">
      <DataTable
        label="Services"
        className="table-aligned table-lines"
        rows={services}
        keyOf={({ name }) => name}
        columns={COLUMNS}
        empty={<Empty title="No services">Any volumes and secrets are kept for the next deploy.</Empty>}
      />
    </Section>
  )
}

/** `postgres:17`, `built image 3f0a9c1` or `1.4.0 3f0a9c1` */
export function codeText({ status }: ShownService): string {
  if (!status) return '–'
  const { container, deployment } = status
  if (deployment.bucket) return `${deployment.bucket.access} bucket`
  if (!container && deployment.database) return `${deployment.database.kind} ${deployment.database.version}, installed`
  const version = deployment.version !== UNVERSIONED && deployment.version
  const words = [container && 'built image', version, commitText(deployment.source)]
  return escapeInvisible(
    container?.image?.replace(/(@sha256:.{12}).+/, '$1…') ?? (words.filter(Boolean).join(' ') || 'uploaded folder'),
  )
}

export function Nodes({ service }: { service: ShownService }) {
  const nodes = nodesOf(service)
  if (nodes.length === 0) return 'no node'
  if (nodes.length > NODES_NAMED_MAX) return <span title={nodes.join(', ')}>{formatCount(nodes.length, 'node')}</span>
  return nodes.map((nodeId, index) => (
    <span key={nodeId}>
      {index > 0 && ', '}
      <Link to="/nodes/$nodeId" params={{ nodeId }}>
        {escapeInvisible(nodeId)}
      </Link>
    </span>
  ))
}

function Requests({ service }: { service: string }) {
  const rates = useHosts().data?.flatMap((host) => (host.service === service ? (host.requests_per_s ?? []) : [])) ?? []
  return rates.length === 0 ? '–' : formatAmount(rates.reduce((sum, rate) => sum + rate))
}

/** Adds up what the nodes push. A request for each service would use up the rate limit of a large project's page. */
function Usage(props: {
  service: ShownService
  field: keyof Pick<NodeService, 'cpu_percent' | 'memory_bytes'>
  format: (value: number) => string
}) {
  const { service, field, format } = props
  const reported = useCluster((view) => view.nodeServices)
  const values = nodesOf(service).flatMap((nodeId) => reported[nodeId]?.[service.name]?.[field] ?? [])
  return service.running > 0 && values.length > 0 ? format(values.reduce((sum, value) => sum + value)) : '–'
}
