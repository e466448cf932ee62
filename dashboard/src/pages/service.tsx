import { useQuery } from '@tanstack/react-query'
import { getRouteApi, Link } from '@tanstack/react-router'
import type { ApiDeploymentStatus, ApiRollout } from '../../../src/api/types.ts'
import { ApiError, call, messageOf } from '../api/http.ts'
import { DataSafetySummary } from '../components/backups/data-safety.tsx'
import { ServiceBackups } from '../components/backups/service-backups.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { DeployButton } from '../components/deploy/deploy.tsx'
import { Empty } from '../components/empty.tsx'
import { ServiceAddresses } from '../components/hosts/host-links.tsx'
import { BucketFacts } from '../components/services/bucket-facts.tsx'
import { DatabaseFacts } from '../components/services/databases.tsx'
import { Instances } from '../components/services/instances.tsx'
import { PageLoading } from '../components/loading.tsx'
import { JobRuns } from '../components/services/job-runs.tsx'
import { MoreMenu } from '../components/more-menu.tsx'
import { LatestOperation } from '../components/operation-progress.tsx'
import { Methods } from '../components/services/methods.tsx'
import { RollBackButton, useHistory, useRollbackPreview, VersionTable } from '../components/deploy/roll-back.tsx'
import { RolloutProgress } from '../components/deploy/rollout.tsx'
import { ProjectLink } from '../components/projects/project-link.tsx'
import { Section } from '../components/section.tsx'
import { MoveButton, moveText } from '../components/services/move-button.tsx'
import { ScaleButton } from '../components/services/scale-button.tsx'
import { InstancesButton, RestartButton, StartButton, StopButton } from '../components/services/service-control.tsx'
import { ServiceGraphs } from '../components/services/service-graphs.tsx'
import { ServiceSettings } from '../components/services/service-settings.tsx'
import { ShortLog } from '../components/logs/short-log.tsx'
import { For } from '../components/time.tsx'
import { ProblemHeader } from '../components/alerts/problem-header.tsx'
import { reasonSentence } from '../components/alerts/reason.ts'
import { VersionHistory } from '../components/deploy/version-history.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { WhyButton } from '../components/alerts/why.tsx'
import type { ShownService } from '../live/shown-service.ts'
import { useBackups } from '../live/use-backups.ts'
import { useCluster } from '../live/use-live.ts'
import { useServices } from '../live/use-services.ts'
import { useWhy } from '../live/use-why.ts'

const route = getRouteApi('/services/$service')
const DEPLOYMENT_EVERY_MS = 3_000

/** Service page for the on-call engineer: state and cause, recent logs, last change, instances, graphs and history. */
export function ServicePage() {
  const { service: name } = route.useParams()
  const { tab } = route.useSearch()
  const shown = useServices().find((service) => service.name === name)
  const isLoaded = useCluster((view) => view.isLoaded)
  const hasData = useBackups().data?.some(({ services }) => services.includes(name))
  const deployment = useQuery({
    queryKey: ['deployment', name],
    queryFn: ({ signal }) => orNull(call('GET /api/deployments/{service}', { params: { service: name }, signal })),
    // Do not poll a service that has no deployment. If the service is deployed later, that triggers a refetch anyway.
    refetchInterval: ({ state }) => (state.data === null ? false : DEPLOYMENT_EVERY_MS),
  })
  if (!isLoaded || deployment.isPending) return <PageLoading />
  const status = deployment.data ?? undefined
  if (!shown && !status) {
    return (
      <>
        <PageHeader
          title={`Service ${escapeInvisible(name)} ${deployment.error ? 'is unavailable' : 'not found'}`}
          crumb={SERVICES}
          lead={deployment.error ? messageOf(deployment.error) : 'It may have been removed or renamed.'}
        />
        <div className="page">
          <Link className="link" to="/services">
            All services
          </Link>
        </div>
      </>
    )
  }
  const rollout = status?.rollout
  const project = status?.deployment.project
  const hasTab = { settings: status !== undefined, backups: hasData || tab === 'backups' }
  const isShownInHeader = shown?.trouble?.cause === 'deploy'
  return (
    <>
      <Head name={name} shown={shown} status={status} />
      <nav className="tabs" aria-label="Service tabs">
        {TABS.filter(({ value }) => value === undefined || hasTab[value]).map(({ value, text }) => (
          <Link
            key={text}
            to="/services/$service"
            params={{ service: name }}
            search={value === undefined ? {} : { tab: value }}
            aria-current={tab === value ? 'page' : undefined}
            activeOptions={{ exact: true }}
            activeProps={{}}
          >
            {text}
          </Link>
        ))}
      </nav>
      <div className="page">
        {tab === undefined && project !== undefined && (
          <p className="addresses">
            <span className="muted">Project</span>
            <ProjectLink project={project} />
          </p>
        )}
        {tab === 'backups' && <ServiceBackups service={name} />}
        {tab === undefined && <ServiceAddresses service={name} />}
        {tab === 'settings' && status && <ServiceSettings deployment={status.deployment} />}
        {tab === undefined && (
          <>
            {rollout && isShownRollout(rollout) && !isShownInHeader && (
              <RolloutProgress rollout={rollout} what={name} />
            )}
            {status && (
              <LatestOperation
                scope={project === undefined ? 'service' : 'project'}
                subject={project ?? name}
                service={name}
              />
            )}
            <Now name={name} shown={shown} status={status} />
          </>
        )}
      </div>
    </>
  )
}

const SERVICES = { to: '/services', text: 'Services' } as const
const TABS = [
  { value: undefined, text: 'Overview' },
  { value: 'settings', text: 'Configuration' },
  { value: 'backups', text: 'Backups' },
] as const

/** Returns null for a service that has no deployment, which is not an error. */
async function orNull<T>(response: Promise<T>): Promise<T | null> {
  try {
    return await response
  } catch (error) {
    if (error instanceof ApiError && (error.status === 404 || error.status === 403)) return null
    throw error
  }
}

/** Whether to show a rollout on the page. Only running and failed rollouts are shown; successful ones appear in the history. */
function isShownRollout({ state }: ApiRollout): boolean {
  return state === 'running' || state === 'failed' || state === 'rolled-back'
}

function Head({
  name,
  shown,
  status,
}: {
  name: string
  shown: ShownService | undefined
  status: ApiDeploymentStatus | undefined
}) {
  const { trouble } = shown ?? {}
  const deployment = status?.deployment
  const isStopped = deployment?.is_stopped ?? false
  const deployButton = status && <DeployButton service={name} status={status} />
  const more = status && (
    <>
      {!isStopped && !status.job && (
        <ScaleButton deployment={status.deployment} {...(status.data && { data: status.data })} />
      )}
      <MoveButton status={status} />
      {!isStopped && <StopButton service={name} />}
    </>
  )
  // A service in a services directory is controlled node by node.
  const local = { service: name, instances: shown?.origin === 'folder' ? shown.instances : [] }
  const localButtons = (
    <>
      <InstancesButton {...local} action="start" appearance="main" />
      <InstancesButton {...local} action="restart" />
    </>
  )
  const localStop = <InstancesButton {...local} action="stop" appearance="harm" />
  const why = useWhy({ service: name })
  if (trouble && !isStopped) {
    // The problem may be that of a node or another service, and the page must still say which service it shows.
    const headline = trouble.headline.includes(name) ? trouble.headline : `${name}: ${trouble.headline}`
    return (
      <ProblemHeader
        trouble={{ ...trouble, headline }}
        status={status}
        crumb={SERVICES}
        actions={localButtons}
        dangerousActions={localStop}
        more={
          more && (
            <>
              {deployButton}
              {more}
            </>
          )
        }
      />
    )
  }
  return (
    <PageHeader
      title={escapeInvisible(name)}
      tone={isStopped ? 'off' : (shown?.tone ?? 'off')}
      crumb={SERVICES}
      since={
        isStopped && deployment ? (
          <>
            {shown?.word ?? 'stopped'} <For since={deployment.at_ms} />
          </>
        ) : (
          (shown?.word ?? 'not running')
        )
      }
      {...leadOf(shown, status)}
      apart={localStop}
      actions={
        <>
          {status && (isStopped ? <StartButton service={name} appearance="main" /> : <RestartButton status={status} />)}
          {localButtons}
          {deployButton}
          <WhyButton why={why} />
          {status && (
            <MoreMenu>
              <RollBackButton service={name} />
              {more}
            </MoreMenu>
          )}
        </>
      }
    />
  )
}

const ORIGINS = {
  builtin: 'This service is part of P2P Core, and starts and stops with its nodes.',
  folder: 'This service runs from the services directory of its nodes.',
  deployed: '',
}

function leadOf(shown: ShownService | undefined, status: ApiDeploymentStatus | undefined): { lead?: string } {
  const { problems = [], origin = 'deployed' } = shown ?? {}
  const lead =
    (status && moveText(status)) ?? (escapeInvisible(problems.map(reasonSentence).join(' ')) || ORIGINS[origin])
  return lead === '' ? {} : { lead }
}

function Now({
  name,
  shown,
  status,
}: {
  name: string
  shown: ShownService | undefined
  status: ApiDeploymentStatus | undefined
}) {
  const query = useHistory(name, status !== undefined)
  const history = query.data ?? []
  const rollback = useRollbackPreview(name, '', status !== undefined).data
  return (
    <>
      {status && <JobRuns status={status} />}
      {status && <DatabaseFacts status={status} />}
      {status && <BucketFacts status={status} />}
      {shown && <Instances shown={shown} />}
      <ShortLog of={{ service: name }} />
      <DataSafetySummary of={({ services }) => services.includes(name)} />
      {status && (
        <div className="split">
          <Section title="Last change">
            {history.length === 0 ? (
              <Empty title="No changes yet" query={query} />
            ) : (
              <VersionTable history={history} generation={status.deployment.generation} preview={rollback} />
            )}
          </Section>
        </div>
      )}
      <ServiceGraphs name={name} shown={shown} />
      {status && history.length > 0 && <VersionHistory service={name} history={history} status={status} />}
      <Methods service={name} />
    </>
  )
}
