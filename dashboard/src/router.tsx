import { Button } from '@mantine/core'
import { createRootRoute, createRoute, createRouter, lazyRouteComponent, Link, Navigate } from '@tanstack/react-router'
import type { LogLevel } from '../../src/api/types.ts'
import { messageOf } from './api/http.ts'
import { PageHeader } from './components/page-header.tsx'
import { Empty } from './components/empty.tsx'
import { PageLoading } from './components/loading.tsx'
import { Shell } from './components/shell/shell.tsx'
import { parseSearch, stringifySearch, pickStrings } from './live/search-params.ts'
import { LOG_LEVELS, type LogSearch } from './live/log-filter.ts'

const taskSearch = (search: Record<string, unknown>) => pickStrings(search, ['state', 'method', 'tenant', 'id'])

const root = createRootRoute({
  component: Shell,
  notFoundComponent: () => (
    <PageHeader
      title="Page not found"
      lead={
        <Link className="link" to="/">
          Go to projects
        </Link>
      }
    />
  ),
})

const overview = createRoute({
  getParentRoute: () => root,
  path: '/cluster',
  component: lazyRouteComponent(() => import('./pages/overview.tsx'), 'OverviewPage'),
})
const nodes = createRoute({
  getParentRoute: () => root,
  path: '/nodes',
  component: lazyRouteComponent(() => import('./pages/nodes.tsx'), 'NodesPage'),
})
const node = createRoute({
  getParentRoute: () => root,
  path: '/nodes/$nodeId',
  validateSearch: (search: Record<string, unknown>) => pickStrings(search, ['range']),
  component: lazyRouteComponent(() => import('./pages/node.tsx'), 'NodePage'),
})
const services = createRoute({
  getParentRoute: () => root,
  path: '/services',
  validateSearch: (search: Record<string, unknown>) => pickStrings(search, ['search', 'show']),
  component: lazyRouteComponent(() => import('./pages/services.tsx'), 'ServicesPage'),
})
const service = createRoute({
  getParentRoute: () => root,
  path: '/services/$service',
  validateSearch: (search: Record<string, unknown>) => pickStrings(search, ['range', 'tab']),
  component: lazyRouteComponent(() => import('./pages/service.tsx'), 'ServicePage'),
})
const projects = createRoute({
  getParentRoute: () => root,
  path: '/',
  validateSearch: (search: Record<string, unknown>) => pickStrings(search, ['search']),
  component: lazyRouteComponent(() => import('./pages/projects.tsx'), 'ProjectsPage'),
})
const projectsAlias = createRoute({
  getParentRoute: () => root,
  path: '/projects',
  component: () => <Navigate to="/" replace />,
})
const project = createRoute({
  getParentRoute: () => root,
  path: '/projects/$project',
  component: lazyRouteComponent(() => import('./pages/project.tsx'), 'ProjectPage'),
})
const projectTabs = [
  createRoute({
    getParentRoute: () => project,
    path: '/',
    component: lazyRouteComponent(() => import('./pages/project/overview.tsx'), 'OverviewTab'),
  }),
  createRoute({
    getParentRoute: () => project,
    path: 'deploys',
    component: lazyRouteComponent(() => import('./pages/project/deploys.tsx'), 'DeploysTab'),
  }),
  createRoute({
    getParentRoute: () => project,
    path: 'variables',
    validateSearch: (search: Record<string, unknown>) => pickStrings(search, ['service']),
    component: lazyRouteComponent(() => import('./pages/project/variables.tsx'), 'VariablesTab'),
  }),
  createRoute({
    getParentRoute: () => project,
    path: 'domains',
    component: lazyRouteComponent(() => import('./pages/project/domains.tsx'), 'DomainsTab'),
  }),
  createRoute({
    getParentRoute: () => project,
    path: 'logs',
    validateSearch: logSearch,
    component: lazyRouteComponent(() => import('./pages/project/logs.tsx'), 'LogsTab'),
  }),
  createRoute({
    getParentRoute: () => project,
    path: 'traces',
    validateSearch: (search: Record<string, unknown>) => pickStrings(search, ['reason']),
    component: lazyRouteComponent(() => import('./pages/project/traces.tsx'), 'TracesTab'),
  }),
  createRoute({
    getParentRoute: () => project,
    path: 'tasks',
    validateSearch: taskSearch,
    component: lazyRouteComponent(() => import('./pages/project/tasks.tsx'), 'TasksTab'),
  }),
  createRoute({
    getParentRoute: () => project,
    path: 'metrics',
    validateSearch: (search: Record<string, unknown>) => pickStrings(search, ['host', 'service', 'range']),
    component: lazyRouteComponent(() => import('./pages/project/metrics.tsx'), 'MetricsTab'),
  }),
  createRoute({
    getParentRoute: () => project,
    path: 'data',
    component: lazyRouteComponent(() => import('./pages/project/data.tsx'), 'DataTab'),
  }),
  createRoute({
    getParentRoute: () => project,
    path: 'console',
    validateSearch: (search: Record<string, unknown>) => pickStrings(search, ['service']),
    component: lazyRouteComponent(() => import('./pages/project/console.tsx'), 'ConsoleTab'),
  }),
  createRoute({
    getParentRoute: () => project,
    path: 'settings',
    component: lazyRouteComponent(() => import('./pages/project/settings.tsx'), 'SettingsTab'),
  }),
] as const
const newProject = createRoute({
  getParentRoute: () => root,
  path: '/new',
  validateSearch: (search: Record<string, unknown>) => pickStrings(search, ['from', 'template', 'project']),
  component: lazyRouteComponent(() => import('./pages/new-project.tsx'), 'NewProjectPage'),
})
const backups = createRoute({
  getParentRoute: () => root,
  path: '/backups',
  component: lazyRouteComponent(() => import('./pages/backups.tsx'), 'BackupsPage'),
})
const hosts = createRoute({
  getParentRoute: () => root,
  path: '/hosts',
  validateSearch: (search: Record<string, unknown>) => pickStrings(search, ['host', 'range']),
  component: lazyRouteComponent(() => import('./pages/hosts.tsx'), 'HostsPage'),
})
/** Parses and validates the query string, which a user may have typed. */
function logSearch(search: Record<string, unknown>): LogSearch {
  const level = String(search['level']).toUpperCase() as LogLevel
  const atMs = Date.parse(String(search['at']))
  return {
    ...pickStrings(search, ['node', 'logger', 'service', 'host', 'search', 'trace']),
    // Set invalid values to undefined explicitly, because the router would keep the unvalidated value of any key that is omitted here.
    level: LOG_LEVELS.includes(level) ? level : undefined,
    at: Number.isNaN(atMs) ? undefined : new Date(atMs).toISOString(),
  }
}

const logs = createRoute({
  getParentRoute: () => root,
  path: '/logs',
  validateSearch: logSearch,
  component: lazyRouteComponent(() => import('./pages/logs.tsx'), 'LogsPage'),
})
const traces = createRoute({
  getParentRoute: () => root,
  path: '/traces',
  validateSearch: (search: Record<string, unknown>) => pickStrings(search, ['reason']),
  component: lazyRouteComponent(() => import('./pages/traces.tsx'), 'TracesPage'),
})
const trace = createRoute({
  getParentRoute: () => root,
  path: '/traces/$traceId',
  component: lazyRouteComponent(() => import('./pages/trace.tsx'), 'TracePage'),
})
const updates = createRoute({
  getParentRoute: () => root,
  path: '/updates',
  component: lazyRouteComponent(() => import('./pages/updates.tsx'), 'UpdatesPage'),
})
const certificates = createRoute({
  getParentRoute: () => root,
  path: '/certificates',
  component: lazyRouteComponent(() => import('./pages/certificates.tsx'), 'CertificatesPage'),
})
const events = createRoute({
  getParentRoute: () => root,
  path: '/events',
  validateSearch: (search: Record<string, unknown>) => pickStrings(search, ['view', 'kind', 'node', 'service']),
  component: lazyRouteComponent(() => import('./pages/events.tsx'), 'EventsPage'),
})
const tasks = createRoute({
  getParentRoute: () => root,
  path: '/tasks',
  validateSearch: taskSearch,
  component: lazyRouteComponent(() => import('./pages/tasks.tsx'), 'TasksPage'),
})
const task = createRoute({
  getParentRoute: () => root,
  path: '/tasks/$task',
  component: lazyRouteComponent(() => import('./pages/task.tsx'), 'TaskPage'),
})
const people = createRoute({
  getParentRoute: () => root,
  path: '/people',
  component: lazyRouteComponent(() => import('./pages/users.tsx'), 'UsersPage'),
})
const settings = createRoute({
  getParentRoute: () => root,
  path: '/settings',
  component: lazyRouteComponent(() => import('./pages/settings.tsx'), 'SettingsPage'),
})

/** Each page is loaded lazily when it is first opened. */
export const router = createRouter({
  routeTree: root.addChildren([
    overview,
    nodes,
    node,
    services,
    service,
    projects,
    projectsAlias,
    project.addChildren(projectTabs),
    newProject,
    backups,
    hosts,
    logs,
    traces,
    trace,
    updates,
    certificates,
    events,
    tasks,
    task,
    people,
    settings,
  ]),
  basepath: '/dashboard',
  parseSearch,
  stringifySearch,
  defaultPreload: 'intent',
  defaultPendingComponent: PageLoading,
  // If a page fails, the surrounding layout stays usable.
  defaultErrorComponent: ({ error }) => (
    <Empty title="Failed to load this page">
      {messageOf(error)}
      <Button variant="default" onClick={() => window.location.reload()}>
        Reload page
      </Button>
    </Empty>
  ),
  scrollRestoration: false,
})

declare module '@tanstack/react-router' {
  interface Register {
    router: typeof router
  }
}
