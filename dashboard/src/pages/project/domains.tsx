import { HostLinks } from '../../components/hosts/host-links.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'

export function DomainsTab() {
  const { project } = useOpenProject()
  return (
    <div className="page">
      <HostLinks names={project.hosts} />
    </div>
  )
}
