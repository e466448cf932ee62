import { getRouteApi, Link, Outlet } from '@tanstack/react-router'
import { messageOf } from '../api/http.ts'
import { PageLoading } from '../components/loading.tsx'
import { IsSubheader, PageHeader } from '../components/page-header.tsx'
import { SiteLink } from '../components/hosts/host-links.tsx'
import { Commit } from '../components/projects/commit.tsx'
import { ProjectRemains } from '../components/projects/delete-project.tsx'
import { EnvironmentSwitch } from '../components/projects/environment-switch.tsx'
import { NewProjectLink } from '../components/projects/new-project-link.tsx'
import { Ago } from '../components/time.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { environmentsOf, familyOf, mainOf } from '../live/environments.ts'
import { sitesOf } from '../live/project-hosts.ts'
import { useHosts } from '../live/use-hosts.ts'
import { useIsStatusKnown } from '../live/use-problems.ts'
import { projectState } from '../live/project-state.ts'
import { useCluster } from '../live/use-live.ts'
import { useShownProjects } from '../live/use-projects.ts'
import { useServices } from '../live/use-services.ts'
import { useMayOperate, useOwns, useSeesCluster } from '../live/use-rights.ts'
import { OpenProjectContext } from '../live/use-open-project.ts'
import '../styles/project.css'

const route = getRouteApi('/projects/$project')
const PROJECTS = { to: '/', text: 'Projects' } as const
const HOSTS_EVERY_MS = 10_000
const TABS = [
  { to: '/projects/$project', text: 'Overview' },
  { to: '/projects/$project/deploys', text: 'Deploys' },
  { to: '/projects/$project/variables', text: 'Variables' },
  { to: '/projects/$project/domains', text: 'Domains' },
  { to: '/projects/$project/logs', text: 'Logs' },
  { to: '/projects/$project/traces', text: 'Traces' },
  { to: '/projects/$project/tasks', text: 'Tasks' },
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
  const isOwner = useOwns({ project: name })
  const all = useServices()
  const { data: hosts = [] } = useHosts(HOSTS_EVERY_MS)
  const isKnown = useIsStatusKnown()
  const isLoaded = useCluster((view) => view.isLoaded)
  const absence = useSeesCluster()
    ? 'It may have been removed, or not deployed yet.'
    : 'It may not be one of your projects, or not deployed yet.'
  const project = projects.find((each) => each.name === name)
  if ((isPending && !project) || !isLoaded) return <PageLoading />
  if (!project) {
    return (
      <>
        <PageHeader
          title={`Project ${escapeInvisible(name)} ${error ? 'is unavailable' : 'not found'}`}
          crumb={PROJECTS}
          lead={error ? messageOf(error) : absence}
        />
        {isOwner && !error && <ProjectRemains project={name} />}
      </>
    )
  }
  const services = all.filter((service) => project.services.includes(service.name))
  const environments = environmentsOf(name, projects)
  const state = projectState(project, services, isKnown)
  const sites = sitesOf(project, hosts)
  const { preview } = project
  const source = project.revision || project.deploy?.state === 'succeeded' ? project.source : undefined
  return (
    <div className="project">
      <PageHeader
        title={escapeInvisible(preview ? `Preview ${preview.branch ?? preview.name}` : name)}
        crumb={{ ...PROJECTS, aside: <NewProjectLink className="muted" /> }}
        tone={state.tone}
        isQuiet
        action={
          <EnvironmentSwitch current={name} main={mainOf(project, projects)} family={familyOf(project, projects)} />
        }
      >
        <p className="subline addresses">
          <span className={state.tone === 'ok' || state.tone === 'off' ? 'muted' : `name ${state.tone}`}>
            {state.word}
          </span>
          {sites[0] && <SiteLink host={sites[0]} />}
          {source?.commit && (
            <span className="wide muted">
              Runs <Commit source={source} />
            </span>
          )}
          {preview && (
            <span className="muted">
              Preview of {preview.project}, expires <Ago at={preview.expires_at_ms} />
            </span>
          )}
        </p>
      </PageHeader>
      <nav className="tabs" aria-label="Project tabs">
        {TABS.map(({ to, text }) => (
          <Link key={to} to={to} params={{ project: name }} activeOptions={{ exact: true, includeSearch: false }}>
            {text}
          </Link>
        ))}
      </nav>
      <OpenProjectContext key={name} value={{ project, services, sites, environments, isOperator }}>
        <IsSubheader value>
          <Outlet />
        </IsSubheader>
      </OpenProjectContext>
    </div>
  )
}
