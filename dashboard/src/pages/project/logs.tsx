import { Empty } from '../../components/empty.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'
import { LogsPage } from '../logs.tsx'

export function LogsTab() {
  const { services } = useOpenProject().project
  if (services.length > 0) return <LogsPage services={services} />
  return (
    <div className="page">
      <Empty title="No services">The log of a build is under Deploys.</Empty>
    </div>
  )
}
