import { messageOf } from '../api/http.ts'
import { Empty } from '../components/empty.tsx'
import { PageLoading } from '../components/loading.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { ProjectTable } from '../components/projects/project-table.tsx'
import { useProjects } from '../live/use-projects.ts'

/** All projects, with the revision that each runs. */
export function ProjectsPage() {
  const { data, error, isPending } = useProjects()
  if (isPending) return <PageLoading />
  if (!data) return <PageHeader title="Projects are unavailable" lead={messageOf(error)} />
  return (
    <>
      <PageHeader title="Projects" />
      <div className="page">
        <ProjectTable
          projects={data}
          empty={
            <Empty title="No projects">
              Run <code>p2p deploy</code> in a folder with a p2p.yaml or a Compose file.
            </Empty>
          }
        />
      </div>
    </>
  )
}
