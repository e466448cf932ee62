import { useQuery, useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { toCamelCase } from '../../../../src/base/json/field-names.ts'
import { spanText } from '../../../../src/base/text/relative-time.ts'
import {
  costText,
  holdersText,
  invalidIndexText,
  lockText,
  ownerText,
  sessionText,
  stateText,
} from '../../../../src/databases/contract/activity-text.ts'
import type { ActivitySession, DatabaseActivity } from '../../../../src/databases/contract/activity.ts'
import { call, messageOf } from '../../api/http.ts'
import { useMayOperate } from '../../live/use-rights.ts'
import { ConfirmButton, StyledButton } from '../confirm-button.tsx'
import { type Column, DataTable } from '../data-table.tsx'
import { bytes } from '../format.ts'
import { Section } from '../section.tsx'
import { State } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { escapeInvisible } from '../visible-text.ts'

const EVERY_MS = 10_000
const SESSIONS_SHOWN_MAX = 8

interface PartProps {
  service: string
  activity: DatabaseActivity
}

/** The locks, sessions, costliest queries and largest tables of PostgreSQL. Renders nothing for other services. */
export function ActivitySections({ status }: { status: ApiDeploymentStatus }) {
  const { service } = status.deployment
  const isReadable = status.has_activity === true && status.running > 0
  const { data: activity, error } = useQuery({
    queryKey: ['database', service, 'activity'],
    queryFn: async ({ signal }) =>
      toCamelCase(await call('GET /api/databases/{service}/activity', { params: { service }, signal })),
    enabled: isReadable,
    refetchInterval: EVERY_MS,
  })
  if (!isReadable) return null

  if (error || !activity)
    return (
      <Section title={`Sessions of ${service}`}>
        <p className={error ? 'warn wrap' : 'muted'}>{error ? escapeInvisible(messageOf(error)) : 'loading…'}</p>
      </Section>
    )

  return (
    <>
      <Sessions service={service} activity={activity} />
      <Queries service={service} activity={activity} />
      <Tables service={service} activity={activity} />
    </>
  )
}

function Sessions({ service, activity: { sessions, locks, connections } }: PartProps) {
  const [showsAll, setShowsAll] = useState(false)
  const title = `Sessions of ${service}`
  const queues = locks.filter(({ waiting }) => waiting.length > 0)

  const toneOf = ({ id, state, blockedBy }: ActivitySession): Tone => {
    if (queues.some(({ holder }) => holder?.id === id)) return 'bad'
    if (blockedBy.length > 0) return 'warn'
    return state === 'idle' ? 'off' : 'ok'
  }

  // A pool's idle connections would push the queries off the screen. One that holds a lock still matters.
  const notable = sessions
    .filter(({ id, state }) => state !== 'idle' || locks.some(({ holder }) => holder?.id === id))
    .slice(0, SESSIONS_SHOWN_MAX)
  const toggle = sessions.length > notable.length && (
    <StyledButton appearance="link" onClick={() => setShowsAll(!showsAll)}>
      {showsAll ? 'Show fewer' : `Show all ${sessions.length}`}
    </StyledButton>
  )

  return (
    <Section title={title} actions={toggle}>
      <div className="activity-notes">
        {locks.map((lock) => (
          <p key={lock.holder?.id ?? ''} className={lock.waiting.length > 0 ? 'warn wrap' : 'wrap'}>
            {escapeInvisible(lockText(lock))}.
          </p>
        ))}
        <p className={connections.used >= connections.allowed ? 'warn wrap' : 'muted wrap'}>
          Apps may open {connections.allowed} connections. {escapeInvisible(holdersText(connections)) || 'None is open'}
          .
        </p>
      </div>
      <DataTable
        label={title}
        className="activity"
        rows={showsAll ? sessions : notable}
        keyOf={({ id }) => id}
        empty={null}
        columns={[
          { title: 'ID', kind: 'wide', cell: ({ id }) => <span className="mono">{id}</span> },
          {
            title: 'Client, state and statement',
            kind: 'grow fits',
            cell: (session) => (
              <>
                <div className="session-state">
                  {escapeInvisible(ownerText(session))}
                  <State word={`${stateText(session)}, ${spanText(session.stateMs)}`} tone={toneOf(session)} />
                </div>
                <div className="mono muted">{escapeInvisible(session.query ?? '')}</div>
              </>
            ),
          },
          { title: '', cell: (session) => <EndButton service={service} session={session} /> },
        ]}
      />
    </Section>
  )
}

function EndButton({ service, session }: { service: string; session: ActivitySession }) {
  const queries = useQueryClient()
  const isOperator = useMayOperate({ service })
  if (!isOperator || !session.canEnd) return null

  const params = { service, session: session.id }
  return (
    <ConfirmButton
      text="End…"
      title="End this session?"
      confirm="End session"
      appearance="link"
      isDangerous
      perform={() => call('DELETE /api/databases/{service}/sessions/{session}', { params })}
      onDone={() => void queries.invalidateQueries({ queryKey: ['database', service] })}
    >
      This disconnects {escapeInvisible(sessionText(session))}. Its uncommitted changes are rolled back.
    </ConfirmButton>
  )
}

function Queries({ service, activity: { queries = [], queriesUnavailable, recentSpanMs } }: PartProps) {
  const title = `Costliest queries of ${service}`
  const recent: Column<(typeof queries)[number]> = {
    title: `Last ${spanText(recentSpanMs ?? 0)}`,
    kind: 'num',
    cell: ({ recentMs = 0 }) => costText(recentMs),
  }

  return (
    <Section title={title}>
      <DataTable
        label={title}
        className="activity"
        rows={queries}
        keyOf={({ id }) => id}
        empty={<p className="muted wrap">{queriesUnavailable ?? 'None yet'}.</p>}
        columns={[
          {
            title: 'Query',
            kind: 'grow fits',
            cell: ({ query }) => <span className="mono">{escapeInvisible(query)}</span>,
          },
          ...(recentSpanMs === undefined ? [] : [recent]),
          { title: 'Total', kind: 'num wide', cell: ({ totalMs }) => costText(totalMs) },
          { title: 'Calls', kind: 'num wide', cell: ({ calls }) => calls.toLocaleString('en') },
          { title: 'Mean', kind: 'num', cell: ({ totalMs, calls }) => costText(totalMs / calls) },
        ]}
      />
    </Section>
  )
}

function Tables({ service, activity: { tables = [], tablesUnavailable, invalidIndexes = [] } }: PartProps) {
  const title = `Largest tables of ${service}`
  return (
    <Section title={title}>
      <DataTable
        label={title}
        rows={tables}
        keyOf={({ name }) => name}
        empty={<p className="muted wrap">{tablesUnavailable ?? 'None yet'}.</p>}
        columns={[
          { title: 'Table', kind: 'grow', cell: ({ name }) => escapeInvisible(name) },
          { title: 'Size', kind: 'num', cell: ({ totalBytes }) => bytes(totalBytes) },
          { title: 'Indexes', kind: 'num wide', cell: ({ indexBytes }) => bytes(indexBytes) },
          { title: 'Rows', kind: 'num', cell: ({ rows }) => rows.toLocaleString('en') },
          {
            title: 'Full scans',
            kind: 'num wide',
            cell: ({ sequentialScans }) => sequentialScans.toLocaleString('en'),
          },
        ]}
      />
      {invalidIndexes.map((name) => (
        <p key={name} className="wrap">
          {escapeInvisible(invalidIndexText(name))}
        </p>
      ))}
    </Section>
  )
}
