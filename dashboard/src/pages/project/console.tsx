import { useOpenProject } from '../../live/use-open-project.ts'

export function ConsoleTab() {
  const { project } = useOpenProject()
  return (
    <div className="page">
      <code>p2p exec {project.services[0]}</code>
    </div>
  )
}
