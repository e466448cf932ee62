import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { callMethod } from '../../api/http.ts'
import { DataTable } from '../data-table.tsx'
import { bytes } from '../format.ts'
import { Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'

interface DiskUse {
  parts: { name: string; bytes: number; service: boolean }[]
  is_whole: boolean
}

/** Labels for a node's data directories. */
const NAMES: Record<string, string> = {
  logs: 'Cluster logs',
  'log-spool': 'Unsent logs',
  artifacts: 'Service bundles',
  bundles: 'Unpacked services',
  metrics: 'Metrics',
  events: 'Events',
  audit: 'Audit log',
  program: 'P2P Core releases',
  builds: 'Build caches',
  reserve: 'Reserve for a full disk',
}
const SHOWN_MAX = 8

/** A node's disk usage, largest first. Renders nothing if the node does not report it. */
export function DiskUseSection({ nodeId }: { nodeId: string }) {
  const query = useQuery({
    queryKey: ['disk-use', nodeId],
    queryFn: async () => {
      return (await callMethod<DiskUse>(nodeId, 'metrics_reporter/get_disk_use', {})).result ?? null
    },
    retry: false,
  })
  const parts = query.data?.parts ?? []
  if (parts.length === 0) return null
  const shown = parts.slice(0, SHOWN_MAX)
  const rest = parts.slice(SHOWN_MAX).reduce((sum, part) => sum + part.bytes, 0)
  const total = parts.reduce((sum, part) => sum + part.bytes, 0)
  return (
    <Section
      title="Disk usage"
      note={`${query.data?.is_whole ? '' : 'at least '}${bytes(total)} used by P2P Core and its services`}
    >
      <DataTable
        label="Disk usage"
        rows={rest > 0 ? [...shown, { name: 'Other', bytes: rest, service: false }] : shown}
        keyOf={({ name, service }) => `${name} ${service}`}
        empty={null}
        columns={[
          {
            title: 'Contents',
            kind: 'grow',
            cell: ({ name, service }) =>
              service ? (
                <>
                  Data of{' '}
                  <Link className="name" to="/services/$service" params={{ service: name }}>
                    {escapeInvisible(name)}
                  </Link>
                </>
              ) : (
                (NAMES[name] ?? escapeInvisible(name))
              ),
          },
          { title: 'Size', kind: 'num', cell: (part) => bytes(part.bytes) },
        ]}
      />
    </Section>
  )
}
