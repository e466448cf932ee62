import type { ServiceUsagePoint } from '../../../../src/api/types.ts'
import type { ShownService } from '../../live/shown-service.ts'
import { useHosts } from '../../live/use-hosts.ts'
import type { Column } from '../data-table.tsx'
import { bytes, formatAmount, percent } from '../format.ts'
import { useMetricsHistory } from '../graphs/graph-lanes.tsx'

/** What a project's services serve and use. Most have no methods, so their call rates would say nothing. */
export const USAGE_COLUMNS: Column<ShownService>[] = [
  { title: 'Requests/s', kind: 'num wide', cell: ({ name }) => <Requests service={name} /> },
  {
    title: 'CPU',
    kind: 'num wide',
    cell: (service) => <Usage service={service} field="cpu_percent" format={percent} />,
  },
  { title: 'Memory', kind: 'num', cell: (service) => <Usage service={service} field="memory_bytes" format={bytes} /> },
]

function Requests({ service }: { service: string }) {
  const rates = useHosts().data?.flatMap((host) => (host.service === service ? (host.requests_per_s ?? []) : [])) ?? []
  return rates.length === 0 ? '–' : formatAmount(rates.reduce((sum, rate) => sum + rate))
}

function Usage(props: {
  service: ShownService
  field: keyof Pick<ServiceUsagePoint, 'cpu_percent' | 'memory_bytes'>
  format: (value: number) => string
}) {
  const { service, field, format } = props
  const value = useMetricsHistory('service', service.name).data?.usage?.at(-1)?.[field]
  return service.running > 0 && typeof value === 'number' ? format(value) : '–'
}
