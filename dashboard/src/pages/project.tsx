import { getRouteApi, Link } from '@tanstack/react-router'
import type { Project } from '../../../src/api/types.ts'
import { commitText } from '../../../src/deploy/contract/source.ts'
import { messageOf } from '../api/http.ts'
import { hasRole } from '../api/session.ts'
import { BackupSummary } from '../components/backups/backup-summary.tsx'
import { type Column, DataTable } from '../components/data-table.tsx'
import { RolloutState } from '../components/deploy/rollout.tsx'
import { Empty, ErrorMessage } from '../components/empty.tsx'
import { formatCount } from '../components/format.ts'
import { PageLoading } from '../components/loading.tsx'
import { LatestOperation } from '../components/operation-progress.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { ProjectActions } from '../components/projects/project-actions.tsx'
import { Revisions } from '../components/projects/revisions.tsx'
import { Facts, Section } from '../components/section.tsx'
import { callsColumn, FAILED, LATENCY, RUNNING, SERVICE_NAME, VERSION } from '../components/services/service-table.tsx'
import { Ago } from '../components/time.tsx'
import { actorName, escapeInvisible } from '../components/visible-text.ts'
import { isUnhealthy } from '../live/shown-service.ts'
import { useCluster, useLive } from '../live/use-live.ts'
import { useProjects } from '../live/use-projects.ts'
import { useServices } from '../live/use-services.ts'

const route = getRouteApi('/projects/$project')
const PROJECTS = { to: '/projects', text: 'Projects' } as const

type Deploy = NonNullable<Project['deploy']>

/** A project's source, hosts and volumes, its services, its operations, its revisions and its backups. */
export function ProjectPage() {
  const { project: name } = route.useParams()
  const { data, error, isPending } = useProjects()
  const { session } = useLive()
  const all = useServices()
  const isLoaded = useCluster((view) => view.isLoaded)
  if (isPending || !isLoaded) return <PageLoading />
  const project = data?.find((each) => each.name === name)
  if (!project) {
    return (
      <PageHeader
        title={`Project ${escapeInvisible(name)} ${data ? 'not found' : 'is unavailable'}`}
        crumb={PROJECTS}
        lead={data ? 'It may have been removed or renamed.' : messageOf(error)}
      />
    )
  }
  const services = all.filter((service) => project.services.includes(service.name))
  const unhealthy = services.filter(isUnhealthy)
  const count = formatCount(project.services.length, 'service')
  const tone = unhealthy.some((service) => service.tone === 'bad') ? 'bad' : 'warn'
  return (
    <>
      <PageHeader
        title={`Project ${escapeInvisible(name)}`}
        crumb={PROJECTS}
        actions={
          hasRole(session.me, 'operator') && project.services.length > 0 ? (
            <ProjectActions key={name} project={project} />
          ) : undefined
        }
        {...(unhealthy.length > 0
          ? { tone, since: `${unhealthy.length} of ${count} unhealthy` }
          : project.deploy?.state === 'failed'
            ? { tone, since: 'last deploy failed' }
            : { since: count })}
      />
      <div className="page">
        <Summary project={project} />
        <LatestOperation scope="project" subject={name} />
        <Section title="Services">
          <DataTable
            label="Services"
            className="table-aligned"
            rows={services}
            keyOf={(service) => service.name}
            columns={[SERVICE_NAME, RUNNING, VERSION, callsColumn(), FAILED, LATENCY]}
            empty={<Empty title="No services">Its volumes and secrets are kept for the next deploy.</Empty>}
          />
        </Section>
        {project.deploy?.state === 'failed' && <FailedDeploy deploy={project.deploy} />}
        <Revisions project={name} />
        <BackupSummary of={({ project: owner }) => owner === name} />
      </div>
    </>
  )
}

function Summary({ project: { file, source, hosts, volumes } }: { project: Project }) {
  const place = [source?.remote, source?.path, file].filter((part) => part !== undefined).join('/')
  const links = hosts.map((host) => (
    <Link key={host} className="link" to="/hosts" search={{ host }}>
      {escapeInvisible(host)}
    </Link>
  ))
  return (
    <Facts
      facts={[
        ['File', escapeInvisible(place) || 'unknown'],
        ['Commit', <span title={source?.commit}>{commitText(source) ?? 'unknown'}</span>],
        ['Hosts', hosts.length > 0 ? <span className="addresses">{links}</span> : 'none'],
        ['Volumes', escapeInvisible(volumes.join(', ')) || 'none'],
      ]}
    />
  )
}

const STEPS: Column<Deploy['steps'][number]>[] = [
  { title: 'Service', cell: ({ service }) => <span className="name">{escapeInvisible(service)}</span> },
  { title: 'Status', cell: ({ state }) => <RolloutState state={state} /> },
  {
    title: 'Generation',
    kind: 'wide',
    cell: ({ from, generation }) => (generation === undefined ? '–' : `${from ?? 'new'} → ${generation}`),
  },
  { title: 'Reason', kind: 'fits', cell: ({ reason, rollout }) => escapeInvisible(reason ?? rollout?.reason ?? '') },
]

function FailedDeploy({ deploy: { number, state, reason, by, at_ms: atMs, steps } }: { deploy: Deploy }) {
  return (
    <Section title="Last deploy">
      <div className="form">
        <p className="addresses">
          <RolloutState state={state} />
          <span className="muted">
            Deploy {number}, started <Ago at={atMs} /> by {actorName(by)}
          </span>
        </p>
        {reason !== undefined && <ErrorMessage>{escapeInvisible(reason)}</ErrorMessage>}
        <DataTable
          label="Steps"
          className="table-aligned"
          rows={steps}
          keyOf={({ service }) => service}
          columns={STEPS}
          empty={<p className="muted">No service had to change.</p>}
        />
      </div>
    </Section>
  )
}
