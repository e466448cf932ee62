import { ProjectSecrets } from '../../components/projects/project-secrets.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'

export function VariablesTab() {
  const { project, isOperator } = useOpenProject()
  return <div className="page">{isOperator && <ProjectSecrets project={project} />}</div>
}
