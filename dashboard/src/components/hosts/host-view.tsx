import { useQueryClient } from '@tanstack/react-query'
import { Link, useNavigate } from '@tanstack/react-router'
import type { ApiHost, ServicePoint } from '../../../../src/api/types.ts'
import { versionText } from '../../../../src/deploy/contract/deployment.ts'
import { commitText } from '../../../../src/deploy/contract/source.ts'
import { call } from '../../api/http.ts'
import { addressOf, hostState, useGateways } from '../../live/use-hosts.ts'
import { useServices } from '../../live/use-services.ts'
import { useWhy } from '../../live/use-why.ts'
import { versionsOf } from '../../live/version-history.ts'
import { useHistory } from '../deploy/roll-back.tsx'
import { PageHeader } from '../page-header.tsx'
import { ConfirmButton } from '../confirm-button.tsx'
import { formatAmount, milliseconds } from '../format.ts'
import { type GraphGroup, GraphLanes, useMetricsHistory } from '../graphs/graph-lanes.tsx'
import { HostButton } from './host-form.tsx'
import { SiteLink } from './host-links.tsx'
import { HostRoutes } from './host-routes.tsx'
import { RemoveHostButton } from './remove-host.tsx'
import { Facts, Section } from '../section.tsx'
import { Ago } from '../time.tsx'
import { actorName, escapeInvisible } from '../visible-text.ts'
import { WhyButton } from '../alerts/why.tsx'
import { useMayOperate } from '../../live/use-rights.ts'
import { partsOf } from '../../../../src/telemetry/contract/problem-parts.ts'
import { ProblemParts } from '../alerts/problem-parts.tsx'
import { Advice } from '../alerts/advice.tsx'
import { appliedClientRules } from '../../../../src/gateway/contract/host-lines.ts'

/** Details of a host: its state, any problem, request graphs and settings. */
export function HostView({ host }: { host: ApiHost }) {
  const { tone, word } = hostState(host)
  const why = useWhy({ host: host.host })
  const navigate = useNavigate()
  const { trouble, service } = host
  return (
    <>
      <PageHeader
        title={escapeInvisible(host.host)}
        tone={tone}
        since={word}
        crumb={{ to: '/hosts', text: 'Hosts' }}
        {...(host.dns?.problem !== undefined && { lead: <Advice text={host.dns.problem} /> })}
        {...(trouble && {
          lead:
            trouble.what === 'instance' ? (
              escapeInvisible(trouble.text)
            ) : (
              <ProblemParts parts={partsOf({ ...trouble, detail: trouble.text })} />
            ),
        })}
        actions={
          <>
            {service !== undefined && trouble?.what === 'instance' && (
              <Link className="button button-main" to="/services/$service" params={{ service }}>
                View {escapeInvisible(service)}
              </Link>
            )}
            {addressOf(host) !== undefined && (
              <SiteLink host={host} className={trouble ? 'button' : 'button button-main'}>
                Open site
              </SiteLink>
            )}
            <HostButton host={host} />
            <PauseButton host={host} />
            <Link className="button" to="/logs" search={{ host: host.host }}>
              Logs
            </Link>
            <WhyButton why={why} />
          </>
        }
        apart={<RemoveHostButton host={host} appearance="harm" onDone={() => void navigate({ to: '/hosts' })} />}
      />
      <div className="page">
        <HostGraphs host={host} />
        <HostRoutes key={host.host} host={host.host} />
        <Settings host={host} />
      </div>
    </>
  )
}

export function HostGraphs({ host: { host, service = '' } }: { host: ApiHost }) {
  const isDeployed = useServices().some(({ name, status }) => name === service && status)
  const marks = versionsOf(useHistory(service, isDeployed).data ?? []).map(({ entry: { deployment }, fromMs }) => ({
    atMs: fromMs,
    text: commitText(deployment.source) ?? versionText(deployment.version),
  }))
  const { data, error } = useMetricsHistory('host', host)
  const requests: GraphGroup<ServicePoint> = {
    points: data?.history ?? [],
    graphs: [
      {
        title: 'Requests/s',
        lines: [
          { name: 'all', field: 'calls_per_s' },
          { name: 'failed', field: 'errors_per_s', isFailure: true },
        ],
        format: formatAmount,
      },
      {
        title: 'Response time',
        lines: [
          { name: 'p99', field: 'p99_ms' },
          { name: 'p50', field: 'p50_ms' },
        ],
        format: milliseconds,
      },
    ],
  }
  return (
    <GraphLanes
      groups={[requests]}
      log={{ host }}
      marks={marks}
      error={error}
      empty="Gateways report metrics every few seconds."
    />
  )
}

const LOGINS = { viewer: 'signed-in users', operator: 'operators and admins', admin: 'admins' } as const

function Settings({ host }: { host: ApiHost }) {
  const gateways = useGateways().data ?? []
  const { certificate, login, has_password: hasPassword } = host
  const guestAccess = hasPassword ? 'anyone with the password' : undefined
  const inherited = (rule: string): string[] =>
    (host.inherits ?? []).filter((each) => each.rule === rule).map(({ from }) => escapeInvisible(from))
  const guardedBy = [
    ...inherited('login').map((from) => `users who can sign in to ${from}`),
    ...inherited('password').map((from) => `anyone with the password for ${from}`),
  ]
  const { rateLimits, denyLists } = appliedClientRules(host)
  const limitedBy = inherited('allow').map((from) => `only addresses allowed by ${from}`)
  return (
    <Section title="Settings">
      <Facts
        facts={[
          ['Routes to', <HostTarget host={host} />],
          [
            'Gateways',
            gateways.length === 0
              ? 'none'
              : gateways.map(({ node_id: node }, index) => (
                  <span key={node}>
                    {index > 0 && ', '}
                    <Link to="/nodes/$nodeId" params={{ nodeId: node }}>
                      {escapeInvisible(node)}
                    </Link>
                  </span>
                )),
          ],
          ['Certificate', <CertificateText certificate={certificate} />],
          ['Access', [login && LOGINS[login], guestAccess, ...guardedBy].filter(Boolean).join(', or ') || 'public'],
          ['Allowed addresses', [host.allow?.join(', '), ...limitedBy].filter(Boolean).join('; ') || 'any'],
          ['Denied addresses', escapeInvisible(denyLists.join('; ') || 'none')],
          ['Rate limit per client', escapeInvisible(rateLimits.join('; ') || 'none')],
          ['Options', optionsText(host)],
          [
            'Response headers',
            escapeInvisible(
              host.headers?.map(({ name, value }) => `${name}: ${value || '(removed)'}`).join('; ') ?? 'unchanged',
            ),
          ],
          ['Response timeout', `${(host.timeout_ms ?? 60_000) / 1_000} s`],
          ['Max upload size', host.body_bytes_max === undefined ? 'unlimited' : `${host.body_bytes_max / 1e6} MB`],
          [
            'Updated',
            <>
              <Ago at={host.set_at_ms} /> by {actorName(host.by)}
            </>,
          ],
        ]}
      />
    </Section>
  )
}

function optionsText({ port, strip_prefix: stripsPrefix, sticky, compress, grpc, inherits = [] }: ApiHost): string {
  const options = [
    port !== undefined && `port ${port}`,
    stripsPrefix && 'strip prefix',
    sticky && 'sticky sessions',
    compress && 'compression',
    grpc && 'gRPC',
    ...inherits.map(({ rule, from }) => rule === 'pause' && `paused with ${from}`),
  ]
  return escapeInvisible(options.filter(Boolean).join(', ') || 'none')
}

/** The service or URL that a host routes to. */
export function HostTarget({ host: { service, redirect, is_dashboard: isDashboard } }: { host: ApiHost }) {
  if (isDashboard) return 'this dashboard'
  return service === undefined ? escapeInvisible(redirect ?? '–') : <ServiceLink service={service} />
}

function ServiceLink({ service }: { service: string }) {
  return (
    <Link to="/services/$service" params={{ service }}>
      {escapeInvisible(service)}
    </Link>
  )
}

/** Shows when the certificate expires, or why browsers do not trust it. */
export function CertificateText({
  certificate,
  isShort = false,
}: Pick<ApiHost, 'certificate'> & { isShort?: boolean }) {
  if (!certificate) return isShort ? '–' : 'none (IP addresses are served over HTTP only)'
  const { is_public: isPublic, ends_at_ms: endsMs, problem } = certificate
  if (!isPublic && isShort) return <span className="muted">cluster CA</span>
  if (!isPublic) return escapeInvisible(problem ?? 'issued by the cluster CA; browsers show a warning')
  return endsMs === undefined ? (
    '–'
  ) : (
    <span className={problem === undefined ? '' : 'warn'}>
      expires <Ago at={endsMs} />
    </span>
  )
}

function PauseButton({ host }: { host: ApiHost }) {
  const queries = useQueryClient()
  if (!useMayOperate(host) || host.service === undefined) return null
  const isPaused = host.is_paused === true
  const name = escapeInvisible(host.host)
  return (
    <ConfirmButton
      text={isPaused ? 'Resume' : 'Pause…'}
      title={isPaused ? `Resume ${name}` : `Show a maintenance page at ${name}`}
      perform={() => call('PUT /api/hosts', { body: { host: host.host, pause: isPaused ? null : {} } })}
      onDone={() => void queries.invalidateQueries({ queryKey: ['hosts'] })}
    >
      {isPaused
        ? 'Requests are routed to the service again.'
        : 'Clients see a maintenance page until you resume the host.'}
    </ConfirmButton>
  )
}
