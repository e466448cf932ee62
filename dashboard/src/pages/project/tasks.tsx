import { TaskList } from '../../components/tasks/task-list.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'

export function TasksTab() {
  const { project, isOperator } = useOpenProject()
  return (
    <div className="page">
      <TaskList project={project.name} services={project.services} mayOperate={isOperator} />
    </div>
  )
}
