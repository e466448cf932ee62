import { Link } from '@tanstack/react-router'
import { isUnhealthy, type ShownService } from '../../live/shown-service.ts'
import { useCluster } from '../../live/use-live.ts'
import { DataTable } from '../data-table.tsx'
import { FirstDeployHint } from '../deploy/first-deploy-hint.tsx'
import { Empty } from '../empty.tsx'
import { BY_PROJECT } from '../projects/project-link.tsx'
import { Section } from '../section.tsx'
import { callsColumn, FAILED, LATENCY, RUNNING, SERVICE_NAME, VERSION } from './service-table.tsx'

const ROWS_MAX = 12

/** The unhealthy and the busiest of these services, with a link to the full list. */
export function ServicesSection({ title, services }: { title: string; services: readonly ShownService[] }) {
  const callRates = useCluster((view) => view.callRates)
  return (
    <Section
      title={title}
      note={services.length > ROWS_MAX ? `${ROWS_MAX} of ${services.length}` : undefined}
      actions={
        <Link className="link" to="/services">
          View all
        </Link>
      }
    >
      <DataTable
        label={title}
        className="table-overview"
        grouping={BY_PROJECT}
        rows={services.toSorted(byImportance).slice(0, ROWS_MAX)}
        keyOf={({ name }) => name}
        columns={[SERVICE_NAME, RUNNING, VERSION, callsColumn(callRates), FAILED, LATENCY]}
        empty={
          <Empty title="No services yet">
            <FirstDeployHint />
          </Empty>
        }
      />
    </Section>
  )
}

/** Sorts unhealthy services first, then by call rate. */
function byImportance(a: ShownService, b: ShownService): number {
  return urgencyOf(b) - urgencyOf(a) || (b.calls_per_s ?? 0) - (a.calls_per_s ?? 0)
}

function urgencyOf(service: ShownService): number {
  if (!isUnhealthy(service)) return 0
  return service.tone === 'bad' ? 2 : 1
}
