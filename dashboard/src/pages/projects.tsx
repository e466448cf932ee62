import { useNavigate } from '@tanstack/react-router'
import { Empty } from '../components/empty.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { ProjectTable } from '../components/projects/project-table.tsx'
import { ConnectButton } from '../components/repositories/connect-button.tsx'
import { useShownProjects } from '../live/use-projects.ts'

/** All projects, with the revision that each runs. A preview is listed on the page of its project. */
export function ProjectsPage() {
  const { projects, ...query } = useShownProjects()
  const navigate = useNavigate()
  const open = (project: string): void => void navigate({ to: '/projects/$project', params: { project } })
  return (
    <>
      <PageHeader title="Projects" action={<ConnectButton appearance="main" onDone={open} />} />
      <div className="page">
        <ProjectTable
          projects={projects.filter(({ preview }) => !preview)}
          empty={
            <Empty title="No projects" query={query}>
              Connect a repository, or run <code>p2p deploy</code> in a folder with a p2p.yaml or a Compose file.
            </Empty>
          }
        />
      </div>
    </>
  )
}
