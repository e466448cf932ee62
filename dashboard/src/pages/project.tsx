import { NativeSelect } from '@mantine/core'
import { getRouteApi } from '@tanstack/react-router'
import { type ReactNode, useState } from 'react'
import type { Project } from '../../../src/api/types.ts'
import { messageOf } from '../api/http.ts'
import { hasRole } from '../api/session.ts'
import { BackupSummary } from '../components/backups/backup-summary.tsx'
import { HostLinks } from '../components/hosts/host-links.tsx'
import { PageLoading } from '../components/loading.tsx'
import { ShortLog } from '../components/logs/short-log.tsx'
import { LatestOperation } from '../components/operation-progress.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { Commit } from '../components/projects/commit.tsx'
import { ProjectActions } from '../components/projects/project-actions.tsx'
import { ProjectLink } from '../components/projects/project-link.tsx'
import { ProjectServices } from '../components/projects/project-services.tsx'
import { RestorePoints } from '../components/projects/restore-points.tsx'
import { LatestFailure, Revisions } from '../components/projects/revisions.tsx'
import { Facts } from '../components/section.tsx'
import { DatabaseFacts } from '../components/services/databases.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { environmentsOf, projectState } from '../live/project-state.ts'
import { useHosts } from '../live/use-hosts.ts'
import { useCluster, useLive } from '../live/use-live.ts'
import { useProjects } from '../live/use-projects.ts'
import { useServices } from '../live/use-services.ts'

const route = getRouteApi('/projects/$project')
const PROJECTS = { to: '/projects', text: 'Projects' } as const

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
  const { tone, word } = projectState(project, all)
  return (
    <>
      <PageHeader
        title={`Project ${escapeInvisible(name)}`}
        crumb={PROJECTS}
        tone={tone}
        since={word}
        actions={
          hasRole(session.me, 'operator') && project.services.length > 0 ? (
            <ProjectActions key={name} project={project} services={services} />
          ) : undefined
        }
      >
        <LatestFailure project={project} />
      </PageHeader>
      <div className="page" key={name}>
        <Summary project={project} environments={environmentsOf(name, data ?? [])} />
        <LatestOperation scope="project" subject={name} />
        <ProjectServices services={services} />
        {services.map(({ name: service, status }) => status && <DatabaseFacts key={service} status={status} />)}
        <ProjectLog services={project.services} />
        <Revisions project={project} />
        <BackupSummary of={({ project: owner }) => owner === name} />
        <RestorePoints project={name} />
      </div>
    </>
  )
}

function ProjectLog({ services }: { services: string[] }) {
  const [chosen, setChosen] = useState('')
  const service = services.includes(chosen) ? chosen : ''
  if (services.length === 0) return null
  return (
    <ShortLog of={{ service: service || services.join(',') }}>
      <NativeSelect
        aria-label="Service whose logs are shown"
        value={service}
        data={[{ value: '', label: 'All services' }, ...services]}
        onChange={(event) => setChosen(event.currentTarget.value)}
      />
    </ShortLog>
  )
}

function Summary({ project, environments }: { project: Project; environments: string[] }) {
  const { file, source, hosts, volumes } = project
  const routed = useHosts().data?.filter(({ host }) => hosts.includes(host)) ?? []
  const place = [source?.remote, source?.path, file].filter((part) => part !== undefined).join('/')
  const list = (items: ReactNode) => <span className="addresses">{items}</span>
  const facts: [string, ReactNode][] = [
    ['Hosts', routed.length > 0 ? list(<HostLinks hosts={routed} />) : escapeInvisible(hosts.join(', '))],
    ['Commit', source?.commit && <Commit source={source} />],
    ['File', escapeInvisible(place)],
    ['Volumes', escapeInvisible(volumes.join(', '))],
    [
      'Environments',
      environments.length > 0 && list(environments.map((name) => <ProjectLink key={name} project={name} />)),
    ],
  ]
  return <Facts facts={facts.filter(([, value]) => Boolean(value))} />
}
