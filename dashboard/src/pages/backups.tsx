import { messageOf } from '../api/http.ts'
import { BackupSummary } from '../components/backups/backup-summary.tsx'
import { Empty } from '../components/empty.tsx'
import { PageLoading } from '../components/loading.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { useBackups } from '../live/use-backups.ts'

/** The backups of all data in the cluster, by project. */
export function BackupsPage() {
  const { data, error, isPending } = useBackups()
  if (isPending) return <PageLoading />
  if (!data) return <PageHeader title="Backups are unavailable" lead={messageOf(error)} />
  const projects = [...new Set(data.flatMap(({ project }) => project ?? []))].sort()
  return (
    <>
      <PageHeader title="Backups" />
      <div className="page">
        {data.length === 0 && <Empty title="Nothing to back up">No service has stored data yet.</Empty>}
        {projects.map((name) => (
          <BackupSummary key={name} title={`Project ${escapeInvisible(name)}`} of={({ project }) => project === name} />
        ))}
        <BackupSummary title="Services without a project" of={({ project }) => project === undefined} />
      </div>
    </>
  )
}
