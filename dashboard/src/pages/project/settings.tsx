import { ProjectRepository } from '../../components/repositories/project-repository.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'

export function SettingsTab() {
  const { project, environments } = useOpenProject()
  return (
    <div className="page">
      {!project.preview && <ProjectRepository project={project} environments={environments} />}
    </div>
  )
}
