import { useQuery } from '@tanstack/react-query'
import type { ReactNode } from 'react'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import { call, messageOf } from '../../api/http.ts'
import { useBackups } from '../../live/use-backups.ts'
import { bytes, dateTime } from '../format.ts'
import { Facts, Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { ActivitySections } from './database-activity.tsx'
import { DatabaseCopies } from './database-copies.tsx'

/** Each request signs in to the server. One that it refuses is repeated too, because the server may be starting. */
const EVERY_MS = 30_000

/** What a database's server reports, and how far it can be restored. Renders nothing for other services. */
export function DatabaseFacts({ status, actions }: { status: ApiDeploymentStatus; actions?: ReactNode }) {
  const { deployment, running } = status
  const { service, database } = deployment
  const { data, error } = useQuery({
    queryKey: ['database', service],
    queryFn: ({ signal }) => call('GET /api/databases/{service}', { params: { service }, signal }),
    enabled: database !== undefined && running > 0,
    refetchInterval: EVERY_MS,
  })
  if (!database) return <ActivitySections status={status} />
  const current = running > 0 && !error ? data : undefined
  const missing = <span className="muted">{running > 0 && !error ? 'loading…' : 'unknown'}</span>
  const limit = current?.connections_max === undefined ? '' : ` of ${current.connections_max}`
  const facts: [string, ReactNode][] = [
    ['Version', escapeInvisible(`${database.kind} ${current?.version ?? database.version}`)],
    ['Size', current ? bytes(current.size_bytes) : missing],
    ['Connections', current ? `${current.connections}${limit}` : missing],
    ['Can be restored to', <Recoverable service={service} />],
  ]
  return (
    <>
      <DatabaseCopies status={status} />
      <Section title={`Database ${escapeInvisible(service)}`} actions={actions}>
        <div className="form">
          <Facts facts={facts} isRow />
          {running > 0 && error && <p className="warn wrap">{escapeInvisible(messageOf(error))}</p>}
        </div>
      </Section>
      <ActivitySections status={status} />
    </>
  )
}

export function Recoverable({ service }: { service: string }) {
  const { data, error } = useBackups()
  if (!data) return <span className="muted">{error ? 'unknown' : 'loading…'}</span>
  const { recoverable = [], latest_recoverable: latest } = data.find(({ name }) => name === service) ?? {}
  if (recoverable.length > 0)
    return recoverable.map(({ from, to }) => (
      <div key={from}>
        any time from {dateTime(from)} to {dateTime(to)}
      </div>
    ))
  if (latest === undefined) return <span className="warn">nothing: it has no backup</span>
  return `a backup, the newest from ${dateTime(latest)}`
}
