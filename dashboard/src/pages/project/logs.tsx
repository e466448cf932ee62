import { ShortLog } from '../../components/logs/short-log.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'

export function LogsTab() {
  const { project } = useOpenProject()
  return (
    <div className="page">
      <ShortLog of={{ service: project.services.join(',') }} />
    </div>
  )
}
