import { LatestOperation } from '../../components/operation-progress.tsx'
import { Revisions } from '../../components/projects/revisions.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'

export function DeploysTab() {
  const { project } = useOpenProject()
  return (
    <div className="page">
      <LatestOperation scope="project" subject={project.name} />
      <Revisions project={project} />
    </div>
  )
}
