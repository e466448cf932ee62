import { Link } from '@tanstack/react-router'
import type { ServiceBackupStatus } from '../../../../src/backups/contract/service-backups.ts'
import { useBackups } from '../../live/use-backups.ts'
import { type Column, DataTable } from '../data-table.tsx'
import { Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { BackupState, LastGood, LastVerified, ScheduleHint } from './backup-state.tsx'

const COLUMNS: Column<ServiceBackupStatus>[] = [
  {
    title: 'Data',
    cell: ({ name, services }) => (
      <Link
        className="link name"
        to="/services/$service"
        params={{ service: services.includes(name) ? name : (services[0] ?? name) }}
        search={{ tab: 'backups' }}
      >
        {escapeInvisible(name)}
      </Link>
    ),
  },
  { title: 'Status', cell: (status) => <BackupState statuses={[status]} /> },
  { title: 'Last good backup', cell: (status) => <LastGood status={status} /> },
  { title: 'Last verified restore', kind: 'wide', cell: (status) => <LastVerified status={status} /> },
]

/** One row for each selected data directory. Renders nothing if there is no data. */
export function BackupSummary({
  title = 'Backups',
  of,
}: {
  title?: string
  of: (status: ServiceBackupStatus) => boolean
}) {
  const statuses = useBackups().data?.filter(of) ?? []
  if (statuses.length === 0) return null
  return (
    <Section title={title}>
      <div className="form">
        <DataTable
          label={title}
          className="table-aligned"
          rows={statuses}
          keyOf={({ name }) => name}
          columns={COLUMNS}
          empty={null}
        />
        {statuses.map((status) => (
          <ScheduleHint key={status.name} status={status} />
        ))}
      </div>
    </Section>
  )
}
