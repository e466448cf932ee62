import { useQuery } from '@tanstack/react-query'
import { getRouteApi, Link } from '@tanstack/react-router'
import type { Trace } from '../../../src/telemetry/contract/trace-schemas.ts'
import { call, messageOf } from '../api/http.ts'
import { retryAfterFailure } from '../api/polling.ts'
import { dateTime, formatCount, milliseconds } from '../components/format.ts'
import { PageLoading } from '../components/loading.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { Section } from '../components/section.tsx'
import { StepLines, Waterfall } from '../components/traces/waterfall.tsx'
import { escapeInvisible } from '../components/visible-text.ts'

const route = getRouteApi('/traces/$traceId')
const TRACES = { to: '/traces', text: 'Traces' } as const
/** The log lines and tasks of a recent trace are still arriving. */
const GROWING_MS = 120_000
const EVERY_MS = 3_000
const NOT_KEPT = 'This trace is not stored, so the nodes forget its calls within minutes.'

export function TracePage() {
  const { traceId } = route.useParams()
  const { data: trace, error } = useQuery({
    queryKey: ['trace', traceId],
    queryFn: ({ signal }) => call('GET /api/traces/{id}', { params: { id: traceId }, signal }),
    refetchInterval: (query) => (isGrowing(query.state.data) ? EVERY_MS : retryAfterFailure(query)),
  })
  if (!trace && error)
    return (
      <PageHeader
        title="Trace is unavailable"
        crumb={TRACES}
        lead={messageOf(error, { 'params/id': `"${traceId}" is mistyped` })}
      />
    )
  if (!trace) return <PageLoading />

  const { steps, logs, notes } = trace
  const cause = steps[trace.cause ?? -1]
  return (
    <>
      <PageHeader title={escapeInvisible(steps[0]?.name ?? 'Trace')} crumb={TRACES} tone={cause ? 'bad' : 'ok'} isQuiet>
        <p className="subline addresses muted">
          <span>{dateTime(trace.timestamp)}</span>
          <span>{milliseconds(trace.duration_ms)}</span>
          <span>{formatCount(steps.length, 'step')}</span>
          <code className="wrap">{trace.trace_id}</code>
        </p>
      </PageHeader>
      <div className="page">
        {cause?.error && (
          <p className="note note-bad wrap" role="status">
            Failed in <b>{escapeInvisible(cause.name)}</b>
            {cause.error.location && (
              <>
                {' at '}
                <code>{escapeInvisible(cause.error.location)}</code>
              </>
            )}
            : {escapeInvisible(cause.error.message)}
          </p>
        )}
        <Section
          title="Steps"
          actions={
            <Link className="link" to="/logs" search={{ trace: traceId }}>
              View in the log
            </Link>
          }
        >
          <Waterfall trace={trace} />
          {[...notes, ...(trace.is_kept ? [] : [NOT_KEPT])].map((note) => (
            <p key={note} className="trace-note muted small">
              {escapeInvisible(note)}
            </p>
          ))}
        </Section>
        {logs.length > 0 && (
          <Section title="Other log lines">
            <StepLines lines={logs} />
          </Section>
        )}
      </div>
    </>
  )
}

function isGrowing(trace: Trace | undefined): boolean {
  return trace !== undefined && Date.now() - Date.parse(trace.timestamp) < GROWING_MS
}
