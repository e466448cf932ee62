import { getRouteApi, Link, Outlet } from '@tanstack/react-router'
import { messageOf } from '../api/http.ts'
import { PageLoading } from '../components/loading.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { ProjectActions, RemoveProjectButton } from '../components/projects/project-actions.tsx'
import { LatestFailure } from '../components/projects/revisions.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { environmentsOf, projectState } from '../live/project-state.ts'
import { useCluster } from '../live/use-live.ts'
import { useShownProjects } from '../live/use-projects.ts'
import { useServices } from '../live/use-services.ts'
import { useMayOperate, useSeesCluster } from '../live/use-rights.ts'
import { OpenProjectContext } from '../live/use-open-project.ts'

const route = getRouteApi('/projects/$project')
const PROJECTS = { to: '/projects', text: 'Projects' } as const
const TABS = [
  { to: '/projects/$project', text: 'Overview' },
  { to: '/projects/$project/deploys', text: 'Deploys' },
  { to: '/projects/$project/variables', text: 'Variables' },
  { to: '/projects/$project/domains', text: 'Domains' },
  { to: '/projects/$project/logs', text: 'Logs' },
  { to: '/projects/$project/metrics', text: 'Metrics' },
  { to: '/projects/$project/data', text: 'Data' },
  { to: '/projects/$project/console', text: 'Console' },
  { to: '/projects/$project/settings', text: 'Settings' },
] as const

/** The header and tabs of a project. */
export function ProjectPage() {
  const { project: name } = route.useParams()
  const { projects, error, isPending } = useShownProjects()
  const isOperator = useMayOperate({ project: name })
  const all = useServices()
  const isLoaded = useCluster((view) => view.isLoaded)
  const absence = useSeesCluster()
    ? 'It may have been removed, or not deployed yet.'
    : 'It may not be one of your projects, or not deployed yet.'
  const project = projects.find((each) => each.name === name)
  if ((isPending && !project) || !isLoaded) return <PageLoading />
  if (!project) {
    return (
      <PageHeader
        title={`Project ${escapeInvisible(name)} ${error ? 'is unavailable' : 'not found'}`}
        crumb={PROJECTS}
        lead={error ? messageOf(error) : absence}
      />
    )
  }
  const services = all.filter((service) => project.services.includes(service.name))
  const environments = environmentsOf(name, projects)
  const isDeployed = project.services.length > 0 || project.deploy !== undefined
  const { tone, word } = projectState(project, all)
  const { preview } = project
  const hasActions = isOperator && project.services.length > 0
  return (
    <OpenProjectContext key={name} value={{ project, services, environments, isOperator }}>
      <PageHeader
        title={escapeInvisible(preview ? `Preview ${preview.branch ?? preview.name}` : `Project ${name}`)}
        crumb={PROJECTS}
        tone={tone}
        since={word}
        {...(hasActions && {
          actions: <ProjectActions project={project} services={services} />,
          apart: <RemoveProjectButton project={project} />,
        })}
      >
        {isDeployed && <LatestFailure project={project} />}
      </PageHeader>
      <nav className="tabs" aria-label="Project tabs">
        {TABS.map(({ to, text }) => (
          <Link key={to} to={to} params={{ project: name }} activeOptions={{ exact: true, includeSearch: false }}>
            {text}
          </Link>
        ))}
      </nav>
      <Outlet />
    </OpenProjectContext>
  )
}
