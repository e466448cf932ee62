import { Link } from '@tanstack/react-router'
import { Empty } from '../components/empty.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { ProjectTable } from '../components/projects/project-table.tsx'
import { useShownProjects } from '../live/use-projects.ts'

/** All projects, with the revision that each runs. A preview is listed on the page of its project. */
export function ProjectsPage() {
  const { projects, ...query } = useShownProjects()
  return (
    <>
      <PageHeader
        title="Projects"
        action={
          <Link className="button button-main" to="/new">
            New project
          </Link>
        }
      />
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
