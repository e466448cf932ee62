import { getRouteApi, Link } from '@tanstack/react-router'
import { SecurityNotices } from '../components/alerts/security-notices.tsx'
import { WorstProblem } from '../components/alerts/worst-problem.tsx'
import { Empty } from '../components/empty.tsx'
import { PageLoading } from '../components/loading.tsx'
import { NodesSection } from '../components/nodes/nodes-section.tsx'
import { IsSubheader, PageHeader } from '../components/page-header.tsx'
import { NewProjectLink } from '../components/projects/new-project-link.tsx'
import { ProjectCards } from '../components/projects/project-cards.tsx'
import { ServicesSection } from '../components/services/services-section.tsx'
import { State } from '../components/state.tsx'
import { useFields, useSearchParams } from '../live/search-params.ts'
import { useDeployments } from '../live/use-deployments.ts'
import { useCluster } from '../live/use-live.ts'
import { useIsStatusKnown, useProblems } from '../live/use-problems.ts'
import { useShownProjects } from '../live/use-projects.ts'
import { useServices } from '../live/use-services.ts'

const route = getRouteApi('/')
const SEARCH_FROM = 7

/** The first page: the worst problem, if there is one, then all projects, other services and nodes. A preview is listed on the page of its project. */
export function ProjectsPage() {
  const { projects: all, ...query } = useShownProjects()
  const projects = all.filter(({ preview }) => !preview)
  const problems = useProblems()
  const isKnown = useIsStatusKnown()
  const [, changeAddress] = useSearchParams()
  const [{ search }, change] = useFields({ search: route.useSearch().search ?? '' }, changeAddress)
  if (!useCluster((view) => view.isLoaded)) return <PageLoading />
  return (
    <>
      <WorstProblem problems={problems} />
      <IsSubheader value={problems.length > 0}>
        <PageHeader
          title="Projects"
          action={
            <>
              {(projects.length >= SEARCH_FROM || search !== '') && (
                <input
                  className="field project-search"
                  type="search"
                  aria-label="Search"
                  placeholder="Search by name or domain"
                  value={search}
                  onChange={(event) => change({ search: event.currentTarget.value })}
                />
              )}
              <NewProjectLink className={problems.length > 0 ? 'button' : 'button button-main'} />
            </>
          }
        >
          {problems.length === 0 && (
            <p className="subline muted">
              <Link to="/cluster">
                {isKnown ? (
                  <State tone="ok" word="All systems operational" />
                ) : (
                  <State tone="off" word="Status unknown: no connection to the leading coordinator" />
                )}
              </Link>
            </p>
          )}
        </PageHeader>
      </IsSubheader>
      <div className="page">
        <SecurityNotices />
        {projects.length > 0 ? (
          <ProjectCards projects={projects} search={search} />
        ) : (
          <div className="drop drop-compact">
            <Empty title="Deploy an app as a project" query={query}>
              An admin can start one here from a git URL or a template. From your app's folder, run{' '}
              <code>p2p deploy</code>.
            </Empty>
          </div>
        )}
        <ServicesAndNodes />
      </div>
    </>
  )
}

/** A service outside projects was deployed on its own, or runs from a node's services directory. */
function ServicesAndNodes() {
  const services = useServices()
  const deployments = useDeployments()

  const outside = services.filter(
    ({ origin, status }) => origin !== 'builtin' && status?.deployment.project === undefined,
  )
  const isShown = deployments.isFetched && outside.length > 0
  // Only the deployments tell which services belong to a project.
  const title = deployments.data ? 'Services outside projects' : 'Services'
  return (
    <div className={isShown ? 'split' : undefined}>
      {isShown && <ServicesSection title={title} services={outside} />}
      <NodesSection />
    </div>
  )
}
