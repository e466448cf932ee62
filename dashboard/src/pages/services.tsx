import { TextInput } from '@mantine/core'
import { getRouteApi, Link } from '@tanstack/react-router'
import type { ServiceBackupStatus } from '../../../src/backups/contract/service-backups.ts'
import { PageHeader } from '../components/page-header.tsx'
import { BackupState } from '../components/backups/backup-state.tsx'
import { type Column, DataTable } from '../components/data-table.tsx'
import { NewDeployButton } from '../components/deploy/new-deploy-button.tsx'
import { Empty } from '../components/empty.tsx'
import { formatCount } from '../components/format.ts'
import { PageLoading } from '../components/loading.tsx'
import { reasonSentence } from '../components/alerts/reason.ts'
import { BY_PROJECT, ProjectLink } from '../components/projects/project-link.tsx'
import { RestartButton } from '../components/services/service-control.tsx'
import { callsColumn, FAILED, LATENCY, RUNNING, SERVICE_NAME, VERSION } from '../components/services/service-table.tsx'
import { Ago, For, useNow } from '../components/time.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { useSearchParams, useFields } from '../live/search-params.ts'
import { isUnhealthy, type ShownService } from '../live/shown-service.ts'
import { useBackups } from '../live/use-backups.ts'
import { useCluster } from '../live/use-live.ts'
import { useServices } from '../live/use-services.ts'
import { FirstDeployHint } from '../components/deploy/first-deploy-hint.tsx'

const route = getRouteApi('/services')
const DAY_MS = 86_400_000

interface ServiceFilter {
  value: string
  text: string
  has: (service: ShownService, nowMs: number) => boolean
}

/** Service filters. The first is the default and is omitted from the URL. */
const CHOICES: readonly ServiceFilter[] = [
  { value: '', text: 'All', has: ({ origin }) => origin !== 'builtin' },
  { value: 'broken', text: 'Unhealthy', has: isUnhealthy },
  {
    value: 'new',
    text: 'Deployed today',
    has: ({ status }, nowMs) => nowMs - (status?.deployment.at_ms ?? 0) < DAY_MS,
  },
  {
    value: 'stopped',
    text: 'Stopped',
    has: ({ state, instances }) => state === 'stopped' || instances.some(({ actions }) => actions.includes('start')),
  },
  { value: 'own', text: 'Built-in', has: ({ origin }) => origin === 'builtin' },
]

/** Lists all services in the cluster, unhealthy ones first and the others by project. */
export function ServicesPage() {
  const services = useServices()
  const isLoaded = useCluster((view) => view.isLoaded)
  const { search: addressed = '', show = '' } = route.useSearch()
  const [, change] = useSearchParams()
  const [{ search }, type] = useFields({ search: addressed }, change)
  const now = useNow()
  const backups = useBackups().data ?? []
  if (!isLoaded) return <PageLoading />
  const choice = CHOICES.find(({ value }) => value === show) ?? (CHOICES[0] as ServiceFilter)
  const found = services.filter((service) => matches(service, search))
  const shown = found.filter((service) => choice.has(service, now) || (choice.value === '' && isUnhealthy(service)))
  const broken = shown.filter(isUnhealthy)
  const others = shown.filter((service) => !isUnhealthy(service)).sort(byProject)
  const all = services.filter(isUnhealthy)
  return (
    <>
      <PageHeader
        title={formatCount(services.filter(({ origin }) => origin !== 'builtin').length, 'service')}
        {...(all.length > 0 && {
          since: (
            <span className={all.some(({ tone }) => tone === 'bad') ? 'bad' : 'warn'}>{all.length} unhealthy</span>
          ),
        })}
        action={<NewDeployButton />}
      >
        <div className="filters">
          <TextInput
            className="search search-short"
            type="search"
            aria-label="Search"
            placeholder="Name, project, node, version or reason"
            value={search}
            onChange={(event) => type({ search: event.currentTarget.value })}
          />
          <div className="segments" role="group" aria-label="Service filter">
            {CHOICES.map(({ value, text, has }) => (
              <button
                key={value}
                type="button"
                aria-pressed={choice.value === value}
                onClick={() => void change({ show: value })}
              >
                {text} {services.filter((service) => has(service, now)).length}
              </button>
            ))}
          </div>
        </div>
      </PageHeader>
      <div className="page">
        {broken.length > 0 && (
          <DataTable
            label="Unhealthy services"
            className="table-services table-tall"
            rows={broken.toSorted((a, b) => Number(a.tone !== 'bad') - Number(b.tone !== 'bad'))}
            keyOf={({ name }) => name}
            empty={null}
            columns={BROKEN}
          />
        )}
        {(others.length > 0 || broken.length === 0) && (
          <DataTable
            label="Services"
            className="table-services table-low"
            rows={others}
            keyOf={({ name }) => name}
            columns={backups.length > 0 ? OTHERS.toSpliced(4, 0, backupColumn(backups)) : OTHERS}
            grouping={BY_PROJECT}
            empty={
              <Empty
                title={
                  services.length === 0 || (search === '' && show === '') ? 'No services yet' : 'No matching services'
                }
              >
                {search === '' && show === '' ? (
                  <>
                    <FirstDeployHint />
                  </>
                ) : (
                  <Link className="link" to="/services">
                    Show all
                  </Link>
                )}
              </Empty>
            }
          />
        )}
      </div>
    </>
  )
}

/** Sorts by project, with the services that belong to none last. */
function byProject(a: ShownService, b: ShownService): number {
  const [x = '', y = ''] = [a, b].map(BY_PROJECT.of)
  return Number(x === '') - Number(y === '') || x.localeCompare(y, 'en', { numeric: true })
}

/** Whether every search term occurs in the service's name, project, nodes, versions, reason or status. */
function matches({ name, nodes, versions, reason, word, status }: ShownService, search: string): boolean {
  const text = [name, status?.deployment.project, ...nodes, ...versions, reason, word].join(' ').toLowerCase()
  return search
    .toLowerCase()
    .split(/\s+/)
    .every((part) => text.includes(part))
}

const BROKEN: Column<ShownService>[] = [
  {
    ...SERVICE_NAME,
    title: 'Unhealthy',
    cell: (service) => {
      const project = BY_PROJECT.of(service)
      return (
        <>
          {SERVICE_NAME.cell(service)}
          {project !== undefined && (
            <span className="muted small wide">
              {' '}
              in <ProjectLink project={project} />
            </span>
          )}
        </>
      )
    },
  },
  RUNNING,
  VERSION,
  {
    title: 'Since',
    kind: 'wide',
    cell: ({ trouble }) => trouble?.since !== undefined && <For since={trouble.since} />,
    sortBy: ({ trouble }) => trouble?.since ?? '',
  },
  {
    title: 'Reason',
    kind: 'wide grow',
    cell: ({ trouble, reason = trouble?.detail ?? '' }) => (
      <span title={escapeInvisible(reason)}>{escapeInvisible(reasonSentence(reason))}</span>
    ),
  },
  {
    title: '',
    kind: 'num',
    cell: ({ name, trouble, status, state }) => (
      <span className="buttons">
        <Link
          className="link"
          to="/logs"
          search={{ service: name, ...(trouble?.since !== undefined && { at: trouble.since }) }}
        >
          Logs
        </Link>
        {status && state !== 'lost' && <RestartButton status={status} appearance="link" />}
      </span>
    ),
  },
]

function backupColumn(backups: readonly ServiceBackupStatus[]): Column<ShownService> {
  return {
    title: 'Backups',
    kind: 'wide',
    cell: ({ name }) => {
      const statuses = backups.filter(({ services }) => services.includes(name))
      return (
        statuses.length > 0 && (
          <Link to="/services/$service" params={{ service: name }} search={{ tab: 'backups' }}>
            <BackupState statuses={statuses} />
          </Link>
        )
      )
    },
  }
}

const OTHERS: Column<ShownService>[] = [
  SERVICE_NAME,
  RUNNING,
  VERSION,
  {
    title: 'Deployed',
    kind: 'wide',
    cell: ({ status }) => <span className="muted">{status && <Ago at={status.deployment.at_ms} />}</span>,
    sortBy: ({ status }) => -(status?.deployment.at_ms ?? 0),
  },
  callsColumn(),
  FAILED,
  LATENCY,
]
