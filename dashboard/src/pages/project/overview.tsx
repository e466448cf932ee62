import { ProjectServices } from '../../components/projects/project-services.tsx'
import { Previews } from '../../components/projects/previews.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'

export function OverviewTab() {
  const { project, services } = useOpenProject()
  return (
    <div className="page">
      <ProjectServices services={services} />
      <Previews project={project} />
    </div>
  )
}
