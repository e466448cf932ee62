import { BackupSummary } from '../../components/backups/backup-summary.tsx'
import { RestorePoints } from '../../components/projects/restore-points.tsx'
import { DatabaseFacts } from '../../components/services/databases.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'

export function DataTab() {
  const { project, services } = useOpenProject()
  return (
    <div className="page">
      {services.map(({ name, status }) => status && <DatabaseFacts key={name} status={status} />)}
      <BackupSummary of={({ project: owner }) => owner === project.name} />
      <RestorePoints project={project.name} />
    </div>
  )
}
