import { NativeSelect } from '@mantine/core'
import { getRouteApi } from '@tanstack/react-router'
import { Fragment, type ReactNode, useState } from 'react'
import { messageOf } from '../api/http.ts'
import { BackupSummary } from '../components/backups/backup-summary.tsx'
import { HostLinks } from '../components/hosts/host-links.tsx'
import { PageLoading } from '../components/loading.tsx'
import { ShortLog } from '../components/logs/short-log.tsx'
import { LatestOperation } from '../components/operation-progress.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { Commit } from '../components/projects/commit.tsx'
import { Previews } from '../components/projects/previews.tsx'
import { ProjectActions, RemoveProjectButton } from '../components/projects/project-actions.tsx'
import { ProjectLink } from '../components/projects/project-link.tsx'
import { ProjectServices } from '../components/projects/project-services.tsx'
import { RestorePoints } from '../components/projects/restore-points.tsx'
import { LatestFailure, Revisions } from '../components/projects/revisions.tsx'
import { ProjectRepository } from '../components/repositories/project-repository.tsx'
import { PushActions } from '../components/repositories/push-actions.tsx'
import { PushState } from '../components/repositories/push.tsx'
import { Facts, Section } from '../components/section.tsx'
import { Ago } from '../components/time.tsx'
import { DatabaseFacts } from '../components/services/databases.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { environmentsOf, projectState } from '../live/project-state.ts'
import { useCluster } from '../live/use-live.ts'
import { type ShownProject, useShownProjects } from '../live/use-projects.ts'
import { useServices } from '../live/use-services.ts'
import { useMayOperate, useSeesCluster } from '../live/use-rights.ts'
import { ProjectSecrets } from '../components/projects/project-secrets.tsx'

const route = getRouteApi('/projects/$project')
const PROJECTS = { to: '/projects', text: 'Projects' } as const

/** A project's source, hosts and repository, its services, previews, operations, logs, revisions and backups. */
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
    <Fragment key={name}>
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
      <div className="page">
        <div className="split split-even">
          <Summary project={project} environments={environments} />
          {!preview && <ProjectRepository project={project} environments={environments} />}
        </div>
        <LatestOperation scope="project" subject={name} />
        {isDeployed && <ProjectServices services={services} />}
        <Previews project={project} />
        {services.map(({ name: service, status }) => status && <DatabaseFacts key={service} status={status} />)}
        {isDeployed && (
          <>
            <ProjectLog services={project.services} />
            <Revisions project={project} />
            <BackupSummary of={({ project: owner }) => owner === name} />
            <RestorePoints project={name} />
          </>
        )}
        {isOperator && <ProjectSecrets project={project} />}
      </div>
    </Fragment>
  )
}

function ProjectLog({ services }: { services: string[] }) {
  const [chosen, setChosen] = useState('')
  const service = services.includes(chosen) ? chosen : ''
  if (services.length === 0) return null
  return (
    <ShortLog of={{ service: service || services.join(',') }}>
      {services.length > 1 && (
        <NativeSelect
          aria-label="Service whose logs are shown"
          value={service}
          data={[{ value: '', label: 'All services' }, ...services]}
          onChange={(event) => setChosen(event.currentTarget.value)}
        />
      )}
    </ShortLog>
  )
}

function Summary({ project, environments }: { project: ShownProject; environments: string[] }) {
  const { file, source, hosts, volumes, preview, pushed } = project
  const place = [source?.remote, source?.path, file].filter((part) => part !== undefined).join('/')
  const list = (items: ReactNode) => <span className="addresses">{items}</span>
  const facts: [string, ReactNode][] = [
    ['Preview of', preview && <ProjectLink project={preview.project} />],
    ['Expires', preview && <Ago at={preview.expires_at_ms} />],
    ['Hosts', hosts.length > 0 && list(<HostLinks names={hosts} />)],
    ['Commit', source?.commit && <Commit source={source} />],
    [
      'Last push',
      preview && pushed && (
        <PushState push={pushed.push}>
          <PushActions {...pushed} />
        </PushState>
      ),
    ],
    ['File', escapeInvisible(place)],
    ['Volumes', escapeInvisible(volumes.join(', '))],
    [
      'Environments',
      environments.length > 0 && list(environments.map((name) => <ProjectLink key={name} project={name} />)),
    ],
  ]
  const known = facts.filter(([, value]) => Boolean(value))
  return (
    known.length > 0 && (
      <Section title="Summary">
        <Facts facts={known} />
      </Section>
    )
  )
}
