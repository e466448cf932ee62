import { Link } from '@tanstack/react-router'
import { messageOf } from '../api/http.ts'
import { DataSafetySummary } from '../components/backups/data-safety.tsx'
import { Empty } from '../components/empty.tsx'
import { PageLoading } from '../components/loading.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { Section } from '../components/section.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { useBackups } from '../live/use-backups.ts'
import { useDataSafety } from '../live/use-data-safety.ts'

/** Whether the data in the cluster is safe, by project, and the backups that removed services have left. */
export function BackupsPage() {
  const { data, error, isPending } = useDataSafety()
  const removed = useBackups().data?.filter(({ services }) => services.length === 0) ?? []
  if (isPending) return <PageLoading />
  if (!data) return <PageHeader title="Backups are unavailable" lead={messageOf(error)} />

  const projects = [...new Set(data.flatMap(({ project }) => project ?? []))].sort()
  return (
    <>
      <PageHeader title="Backups" />
      <div className="page">
        {data.length === 0 && <Empty title="Nothing to back up">No service has stored data yet.</Empty>}
        {projects.map((name) => (
          <DataSafetySummary
            key={name}
            title={`Project ${escapeInvisible(name)}`}
            of={({ project }) => project === name}
          />
        ))}
        <DataSafetySummary title="Services without a project" of={({ project }) => project === undefined} />
        {removed.length > 0 && (
          <Section title="Backups of removed services">
            <p className="addresses">
              {removed.map(({ name }) => (
                <Link
                  key={name}
                  className="link name"
                  to="/services/$service"
                  params={{ service: name }}
                  search={{ tab: 'backups' }}
                >
                  {escapeInvisible(name)}
                </Link>
              ))}
            </p>
          </Section>
        )}
      </div>
    </>
  )
}
