import { Link } from '@tanstack/react-router'
import type { Project } from '../../../src/api/types.ts'
import { revisionText } from '../../../src/deploy/contract/source.ts'
import { messageOf } from '../api/http.ts'
import { type Column, DataTable } from '../components/data-table.tsx'
import { Empty } from '../components/empty.tsx'
import { formatCount } from '../components/format.ts'
import { PageLoading } from '../components/loading.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { State } from '../components/state.tsx'
import { Ago } from '../components/time.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { isUnhealthy } from '../live/shown-service.ts'
import { useProjects } from '../live/use-projects.ts'
import { useServices } from '../live/use-services.ts'

const COLUMNS: Column<Project>[] = [
  {
    title: 'Project',
    sortBy: ({ name }) => name,
    cell: ({ name }) => (
      <Link className="link name" to="/projects/$project" params={{ project: name }}>
        {escapeInvisible(name)}
      </Link>
    ),
  },
  { title: 'Status', cell: (project) => <ProjectState project={project} /> },
  { title: 'Runs', kind: 'fits', cell: ({ revision }) => (revision ? escapeInvisible(revisionText(revision)) : '–') },
  { title: 'Last deploy', kind: 'wide', cell: ({ deploy }) => (deploy ? <Ago at={deploy.at_ms} /> : '–') },
]

/** All projects, with the revision that each runs. */
export function ProjectsPage() {
  const { data, error, isPending } = useProjects()
  if (isPending) return <PageLoading />
  if (!data) return <PageHeader title="Projects are unavailable" lead={messageOf(error)} />
  return (
    <>
      <PageHeader title="Projects" />
      <div className="page">
        <DataTable
          label="Projects"
          rows={data}
          keyOf={({ name }) => name}
          columns={COLUMNS}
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

function ProjectState({ project: { services, operation, deploy } }: { project: Project }) {
  const own = useServices().filter(({ name }) => services.includes(name))
  const unhealthy = own.filter(isUnhealthy)
  if (operation?.state === 'running') return <State word={`${operation.kind} in progress`} tone="busy" />
  if (unhealthy.length > 0) {
    const tone = unhealthy.some((service) => service.tone === 'bad') ? 'bad' : 'warn'
    return <State word={`${unhealthy.length} of ${services.length} unhealthy`} tone={tone} />
  }
  if (deploy?.state === 'failed' && deploy.cancelled_by === undefined)
    return <State word="last deploy failed" tone="warn" />
  return (
    <State word={formatCount(services.length, 'service')} tone={own.some(({ tone }) => tone === 'ok') ? 'ok' : 'off'} />
  )
}
