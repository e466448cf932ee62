/* Describes a database's activity in the same words in problems, the CLI and the dashboard. */
import { plural } from '../../base/text/plural.ts'
import { spanText } from '../../base/text/relative-time.ts'
import type { ActivityLock, ActivitySession, DatabaseActivity } from './activity.ts'

const HOLDERS_NAMED_MAX = 3

type Owner = Partial<Pick<ActivitySession, 'service' | 'application' | 'user' | 'kind'>>

/** Names whoever opened a session, as exactly as that is known. */
export function ownerText({ service, application, user, kind = 'client backend' }: Owner): string {
  if (kind !== 'client backend') return kind
  if (service !== undefined) return application === undefined ? service : `${service} (${application})`

  const account = `account ${user ?? 'unknown'}`
  return application === undefined ? account : `${application} (${account})`
}

export function stateText({ state, blockedBy }: ActivitySession): string {
  if (blockedBy.length > 0) return 'waiting for a lock'
  return state === 'disabled' ? 'not tracked' : state
}

/** For example, `session 4711-9f3a1c of shop-web, idle in transaction for 40 s`. */
export function sessionText(session: ActivitySession): string {
  return `session ${session.id} of ${ownerText(session)}, ${stateText(session)} for ${spanText(session.stateMs)}`
}

/** For example, `shop-web holds 95 (2 active, 90 idle in transaction)`. */
export function holdersText({ holders }: DatabaseActivity['connections']): string {
  const texts = holders.slice(0, HOLDERS_NAMED_MAX).map((holder) => {
    const inTransaction = holder.idleInTransaction > 0 ? `, ${holder.idleInTransaction} idle in transaction` : ''
    return `${ownerText(holder)} holds ${holder.count} (${holder.active} active${inTransaction})`
  })
  return texts.join(', ')
}

export function lockName({ kind, table }: ActivityLock): string {
  if (kind === 'advisory') return 'an advisory lock'
  if (kind === 'row') return table === undefined ? 'a row lock' : `a row lock in ${table}`
  return table === undefined ? 'a lock' : `a lock on ${table}`
}

/** Says who holds a lock, and how many wait for it. */
export function lockText(lock: ActivityLock): string {
  const { holder, waiting, waitingMs, table } = lock
  const who = holder ? sessionText(holder) : 'a prepared transaction'
  if (waiting.length === 0) return `The table ${table} is locked exclusively by ${who}`

  const queue = plural(waiting.length, 'session has waited', 'sessions have waited up to')
  return `${queue} ${spanText(waitingMs)} for ${lockName(lock)}, held by ${who}`
}

export function invalidIndexText(name: string): string {
  return `The index ${name} is invalid, because its build was interrupted, and no query uses it. Drop it, or run: REINDEX INDEX CONCURRENTLY ${name}`
}

export function killCommand(database: string, ids: readonly string[]): string {
  return `p2p db kill ${database} ${ids.join(' ')}`
}

/** Formats the time that queries took, which ranges from microseconds to days. */
export function costText(ms: number): string {
  if (ms >= 100_000) return spanText(ms)
  return ms >= 1_000 ? `${(ms / 1_000).toFixed(1)} s` : `${Number(ms.toFixed(ms < 10 ? 2 : 0))} ms`
}
