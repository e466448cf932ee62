import { NativeSelect } from '@mantine/core'
import { getRouteApi, Link } from '@tanstack/react-router'
import { useState } from 'react'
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
import { ShortLog } from '../components/logs/short-log.tsx'
import { LatestOperation } from '../components/operation-progress.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { ProjectActions } from '../components/projects/project-actions.tsx'
import { ProjectLink } from '../components/projects/project-link.tsx'
import { RestorePoints } from '../components/projects/restore-points.tsx'
import { Revisions } from '../components/projects/revisions.tsx'
import { USAGE_COLUMNS } from '../components/projects/usage-columns.tsx'
import { Facts, Section } from '../components/section.tsx'
import { RUNNING, SERVICE_NAME, VERSION } from '../components/services/service-table.tsx'
import { Ago } from '../components/time.tsx'
import { actorName, escapeInvisible } from '../components/visible-text.ts'
import { isUnhealthy } from '../live/shown-service.ts'
import { useCluster, useLive } from '../live/use-live.ts'
import { useProjects } from '../live/use-projects.ts'
import { useServices } from '../live/use-services.ts'

const route = getRouteApi('/projects/$project')
const PROJECTS = { to: '/projects', text: 'Projects' } as const

type Deploy = NonNullable<Project['deploy']>

/** A project's source, hosts and volumes, its services, operations, logs, revisions and backups. */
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
  const failed = project.deploy?.state === 'failed' && project.deploy.cancelled_by === undefined && project.deploy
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
          : failed
            ? { tone, since: 'last deploy failed' }
            : { since: count })}
      />
      <div className="page">
        <Summary project={project} environments={environmentsOf(project, data ?? [])} />
        <LatestOperation scope="project" subject={name} />
        <Section title="Services">
          <DataTable
            label="Services"
            className="table-aligned"
            rows={services}
            keyOf={(service) => service.name}
            columns={[SERVICE_NAME, RUNNING, VERSION, ...USAGE_COLUMNS]}
            empty={<Empty title="No services">Its volumes and secrets are kept for the next deploy.</Empty>}
          />
        </Section>
        {failed && <FailedDeploy deploy={failed} />}
        <ProjectLog key={name} services={project.services} />
        <Revisions project={name} />
        <BackupSummary of={({ project: owner }) => owner === name} />
        <RestorePoints project={name} />
      </div>
    </>
  )
}

/** An environment is a project of its own. It comes from the same file, and its name extends that of the main one. */
function environmentsOf(project: Project, all: readonly Project[]): string[] {
  const placeOf = ({ source, file }: Project): string => [source?.remote, source?.path, file].join('/')
  const names = all.flatMap((other) => (placeOf(other) === placeOf(project) ? other.name : []))
  const isOf = (main: string, name: string): boolean => name === main || name.startsWith(`${main}-`)
  const [main = project.name] = names.filter((name) => isOf(name, project.name)).sort()
  return names.filter((name) => name !== project.name && isOf(main, name))
}

function ProjectLog({ services }: { services: string[] }) {
  const [chosen, setChosen] = useState('')
  // The last service depends on the others, so it is usually the application.
  const service = services.includes(chosen) ? chosen : services.at(-1)
  if (service === undefined) return null
  return (
    <ShortLog of={{ service }}>
      <NativeSelect
        aria-label="Service whose logs are shown"
        size="xs"
        value={service}
        data={services}
        onChange={(event) => setChosen(event.currentTarget.value)}
      />
    </ShortLog>
  )
}

function Summary({ project, environments }: { project: Project; environments: string[] }) {
  const { file, source, hosts, volumes } = project
  const others = environments.map((name) => <ProjectLink key={name} project={name} />)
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
        ['Other environments', others.length > 0 ? <span className="addresses">{others}</span> : 'none'],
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
