import { versionText } from '../../../../src/deploy/contract/deployment.ts'
import { Link, useNavigate } from '@tanstack/react-router'
import type { ApiAlerts, ApiLiveNode, ApiPendingNode } from '../../../../src/api/types.ts'
import type { ShownService } from '../../live/shown-service.ts'
import { isQuiet, type Problem } from '../../live/problems.ts'
import { useCluster } from '../../live/use-live.ts'
import { alertNotes } from '../alerts/alert-buttons.tsx'
import { formatCount, duration, toUnixMs, shortTime } from '../format.ts'
import { Flag, Lane, Lanes, Span } from './lanes.tsx'
import { ApproveButton } from '../nodes/pending.tsx'
import { Mark } from '../state.tsx'
import { useNow } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const LANES_MAX = 6
const PIPS_MAX = 12

type PastProblem = NonNullable<ApiAlerts['past_problems']>[number]

/** Current problems and running deployments, with the events that preceded them. */
export function LastHour(props: {
  troubles: readonly Problem[]
  past: readonly PastProblem[]
  pending: readonly ApiPendingNode[]
  services: readonly ShownService[]
}) {
  const { troubles, past, pending, services } = props
  const now = useNow()
  const deploying = services.filter(
    ({ name, status }) => status?.rollout?.state === 'running' && !troubles.some(({ service }) => service === name),
  )
  const urgent = troubles.filter((trouble) => !isQuiet(trouble))
  const lanes = [
    ...urgent.map((trouble) => <ProblemLane key={trouble.id} trouble={trouble} services={services} />),
    ...pending.map((node) => <PendingNodeLane key={node.request_id} node={node} />),
    ...deploying.map((service) => <DeployLane key={service.name} service={service} />),
    ...troubles
      .filter(isQuiet)
      .map((trouble) => <ProblemLane key={trouble.id} trouble={trouble} services={services} />),
    ...pastLanes(past, now - HOUR_MS),
  ]
  return (
    <Lanes label="Last hour" head={<h2>Last hour</h2>} axis={{ fromMs: now - HOUR_MS, toMs: now }}>
      {lanes.slice(0, LANES_MAX)}
      {lanes.length > LANES_MAX && (
        <p className="muted">
          {lanes.length - LANES_MAX} more: see{' '}
          <Link className="link" to="/services">
            services
          </Link>{' '}
          and{' '}
          <Link className="link" to="/nodes">
            nodes
          </Link>
          .
        </p>
      )}
    </Lanes>
  )
}

/** Returns a function that opens the logs of a service or node at a given time. */
function useLogAt(of: { service?: string | undefined; node?: string | undefined }): (timeMs: number) => void {
  const navigate = useNavigate()
  return (timeMs) => void navigate({ to: '/logs', search: { ...of, at: new Date(timeMs).toISOString() } })
}

function ProblemLane({ trouble, services }: { trouble: Problem; services: readonly ShownService[] }) {
  const { name, note, service, node, since, tone, alert } = trouble
  const now = useNow()
  const toLog = useLogAt(service === undefined ? { node } : { service })
  const restarts = useCluster(({ nodeServices }) =>
    Object.values(nodeServices).reduce((sum, all) => sum + (all[service ?? '']?.restarts ?? 0), 0),
  )
  const shown = services.find((one) => one.name === service)
  const sinceMs = since === undefined ? now : toUnixMs(since)
  const isQuietProblem = isQuiet(trouble)
  const notes = alert ? alertNotes({ ...alert, is_flapping: false }, now) : []
  const deployedMs = shown?.status?.rollout?.started_at_ms
  return (
    <Lane
      chooses={`Open the logs of ${name} at a point in the last hour`}
      defaultMs={sinceMs}
      onChoose={toLog}
      name={
        <>
          <span className="state">
            <Mark tone={isQuietProblem ? 'off' : tone} />
            <SubjectLink trouble={trouble} />
          </span>
          <p className="muted small">
            {escapeInvisible(
              [
                ...(note === name || (restarts > 0 && trouble.is_restarting) ? [] : [note.replace(/^is /, '')]),
                ...(restarts > 0 ? [`restarted ${formatCount(restarts, 'time')}`] : []),
                ...notes,
              ].join(', '),
            )}
          </p>
        </>
      }
      end={
        shown && (shown.status?.job || shown.wanted === 0) ? (
          <span className="muted small">{shown.word}</span>
        ) : shown ? (
          <Pips running={shown.healthy} wanted={shown.wanted} />
        ) : (
          node !== undefined && (
            <Link className="button" to="/nodes/$nodeId" params={{ nodeId: node }}>
              {trouble.cause === 'disk' ? 'View disk usage' : 'View node'}
            </Link>
          )
        )
      }
    >
      <Span tone={isQuietProblem ? 'off' : tone} fromMs={sinceMs} />
      {deployedMs !== undefined && (
        <Flag atMs={deployedMs} text={versionText(shown?.status?.deployment.version ?? '')} />
      )}
    </Lane>
  )
}

/** Returns a lane for each problem that has ended since a time, with all of its occurrences. */
function pastLanes(past: readonly PastProblem[], sinceMs: number) {
  const recent = past.filter(({ until }) => toUnixMs(until) >= sinceMs)
  return [...Map.groupBy(recent, ({ id }) => id)].map(([id, periods]) => (
    <PastLane key={`past ${id}`} periods={periods} />
  ))
}

/** @param periods the latest first */
function PastLane({ periods }: { periods: readonly PastProblem[] }) {
  const { title, since, until, service, node_id: node } = periods[0] as PastProblem
  const now = useNow()
  const totalMs = periods.reduce((sum, period) => sum + toUnixMs(period.until) - toUnixMs(period.since), 0)
  const times = periods.length > 1 ? `${periods.length} times, ` : ''

  return (
    <Lane
      chooses={`Open the logs at a point in time: ${title}`}
      defaultMs={toUnixMs(since)}
      onChoose={useLogAt(service === undefined ? { node } : { service })}
      name={
        <>
          <span className="state">
            <Mark tone="off" />
            <SubjectLink trouble={{ name: service ?? node ?? 'cluster', service, node }} />
          </span>
          <p className="muted small">Resolved: {escapeInvisible(title)}</p>
        </>
      }
      end={<span className="muted small">{`${times}${duration(totalMs)}, until ${shortTime(until, now)}`}</span>}
    >
      {periods.map((period) => (
        <Span
          key={period.since}
          tone={period.severity === 'error' ? 'bad' : 'warn'}
          fromMs={toUnixMs(period.since)}
          toMs={toUnixMs(period.until)}
        />
      ))}
    </Lane>
  )
}

function SubjectLink({ trouble: { name, service, node } }: { trouble: Pick<Problem, 'name' | 'service' | 'node'> }) {
  if (service !== undefined) {
    return (
      <Link className="name" to="/services/$service" params={{ service }} title={service}>
        {escapeInvisible(name)}
      </Link>
    )
  }
  if (node === undefined) return <b>{escapeInvisible(name)}</b>
  return (
    <Link className="name" to="/nodes/$nodeId" params={{ nodeId: node }}>
      {escapeInvisible(name)}
    </Link>
  )
}

/** Shows how many of the desired instances are running. */
function Pips({ running, wanted }: { running: number; wanted: number }) {
  return (
    <>
      {wanted <= PIPS_MAX && (
        <span className="pips" aria-hidden>
          {Array.from({ length: wanted }, (_, index) => (
            <i key={index} {...(index >= running && { className: 'none' })} />
          ))}
        </span>
      )}
      {running} of {wanted}
    </>
  )
}

function PendingNodeLane({ node }: { node: ApiPendingNode }) {
  const now = useNow()
  const { node_id: name, requested_at_ms: sinceMs } = node
  return (
    <Lane
      name={
        <>
          <span className="state">
            <Mark tone="off" />
            <b className="name">{escapeInvisible(name)}</b>
          </span>
          <p className="muted small">new node, awaiting approval for {duration(now - sinceMs)}</p>
        </>
      }
      end={<ApproveButton node={node} />}
    >
      <Span tone="off" fromMs={sinceMs} />
    </Lane>
  )
}

function DeployLane({ service }: { service: ShownService }) {
  const { name, status, healthy, wanted } = service
  const toLog = useLogAt({ service: name })
  const { started_at_ms: startedMs = 0, to_version: version, done = 0 } = status?.rollout ?? {}
  return (
    <Lane
      chooses={`Open the logs of ${name} at a point in the last hour`}
      defaultMs={startedMs}
      onChoose={toLog}
      name={
        <>
          <span className="state">
            <Mark tone="busy" />
            <Link className="name" to="/services/$service" params={{ service: name }}>
              {escapeInvisible(name)}
            </Link>
          </span>
          <p className="muted small">{escapeInvisible(versionText(version ?? ''))} is being deployed</p>
        </>
      }
      end={<Pips running={Math.min(done, healthy)} wanted={wanted} />}
    >
      <Span tone="busy" fromMs={startedMs} />
      <Flag atMs={startedMs} text={versionText(version ?? '')} />
    </Lane>
  )
}

/** Problems, deployments, job runs and node starts in the last 24 hours. */
export function LastDay(props: {
  past: readonly PastProblem[]
  services: readonly ShownService[]
  nodes: readonly ApiLiveNode[]
}) {
  const { past, services, nodes } = props
  const now = useNow()
  const isRecent = (atMs: number | undefined): boolean => atMs !== undefined && now - atMs < DAY_MS
  const deployed = services.filter(({ status }) => status && !status.job && isRecent(status.deployment.at_ms))
  const jobs = services.filter(({ status }) => status?.job && isRecent(status.job.runs[0]?.at_ms))
  const started = nodes.filter(({ metadata }) => isRecent(toUnixMs(metadata.started_at)))
  // If every node started in this period, the whole cluster has just started, so do not list the nodes individually.
  const restarted = started.length < nodes.length ? started : []
  const lanes = [
    ...pastLanes(past, now - DAY_MS),
    ...deployed.map(({ name, status }) => (
      <ActivityLane key={name} service={name} note="deployed" end={escapeInvisible(status?.deployment.reason ?? '')}>
        <Flag atMs={status?.deployment.at_ms ?? 0} text={versionText(status?.deployment.version ?? '')} />
      </ActivityLane>
    )),
    ...jobs.map(({ name, status, word }) => (
      <ActivityLane
        key={name}
        service={name}
        note={formatCount(status?.job?.runs.filter((run) => isRecent(run.at_ms)).length ?? 0, 'run')}
        end={word}
      >
        {status?.job?.runs.map((run) => (
          <Span
            key={run.at_ms}
            tone={run.state === 'running' ? 'busy' : 'ok'}
            fromMs={run.at_ms}
            toMs={run.state === 'running' ? now : run.at_ms}
          />
        ))}
      </ActivityLane>
    )),
    ...restarted.map(({ node_id: nodeId, metadata }) => (
      <ActivityLane key={nodeId} node={nodeId} note="started" end={shortTime(metadata.started_at, now)}>
        <Span tone="ok" fromMs={toUnixMs(metadata.started_at)} toMs={toUnixMs(metadata.started_at)} />
      </ActivityLane>
    )),
  ]
  if (lanes.length === 0) return null
  return (
    <Lanes label="Last 24 hours" head={<h2>Last 24 hours</h2>} axis={{ fromMs: now - DAY_MS, toMs: now }}>
      {lanes.slice(0, LANES_MAX)}
      {lanes.length > LANES_MAX && (
        <p className="muted">
          {lanes.length - LANES_MAX} more under{' '}
          <Link className="link" to="/events">
            events
          </Link>
          .
        </p>
      )}
    </Lanes>
  )
}

function ActivityLane(props: {
  service?: string
  node?: string
  note: string
  end: string
  children: React.ReactNode
}) {
  const { service, node, note, end, children } = props
  const toLog = useLogAt(service === undefined ? { node } : { service })
  return (
    <Lane
      className="lane-low"
      chooses={`Open the logs of ${service ?? node} at a point in the last 24 hours`}
      onChoose={toLog}
      name={
        <>
          {service !== undefined ? (
            <Link className="name" to="/services/$service" params={{ service }}>
              {escapeInvisible(service)}
            </Link>
          ) : (
            <Link className="name" to="/nodes/$nodeId" params={{ nodeId: node ?? '' }}>
              {node}
            </Link>
          )}{' '}
          <span className="muted small">{note}</span>
        </>
      }
      end={<span className="muted small">{end}</span>}
    >
      {children}
    </Lane>
  )
}
