import { PageHeader } from '../components/page-header.tsx'
import { TaskList } from '../components/tasks/task-list.tsx'
import { hasRole } from '../api/session.ts'
import { useCluster, useLive } from '../live/use-live.ts'

/** The tasks of all projects that the user may view. */
export function TasksPage() {
  const { me } = useLive().session
  const services = useCluster((view) => view.services).map(({ name }) => name)
  return (
    <>
      <PageHeader title="Tasks" />
      <div className="page">
        <TaskList services={services} mayOperate={hasRole(me, 'operator')} />
      </div>
    </>
  )
}
