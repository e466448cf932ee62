import { HostRoutes } from '../../components/hosts/host-routes.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'

export function MetricsTab() {
  const { project } = useOpenProject()
  return (
    <div className="page">
      {project.hosts.map((host) => (
        <HostRoutes key={host} host={host} />
      ))}
    </div>
  )
}
