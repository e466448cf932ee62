/* Decides whether a reading of a database's activity shows a problem. */
import { cutText } from '../../base/text/cut-text.ts'
import { holdersText, killCommand, lockName, lockText, ownerText } from '../../databases/contract/activity-text.ts'
import {
  type ActivityLock,
  type ActivitySession,
  type DatabaseActivity,
  NO_FREE_CONNECTION,
} from '../../databases/contract/activity.ts'
import type { Finding } from '../contract/problem.ts'
import { sentence } from './wording.ts'

const HELD_MS_MIN = 5_000
/** One job may well wait for another for a while. */
const LONE_WAIT_MS_MIN = 30_000
/** Apps wait for advisory locks on purpose, for example to elect a leader. So does CREATE INDEX CONCURRENTLY. */
const DELIBERATE_WAITERS_MAX = 2
/** Connections come and go, so a server that refuses some is not full at every instant. */
const NEARLY_FULL = 0.96
const SESSIONS_NAMED_MAX = 20
const QUERY_CHARACTERS_MAX = 160

export interface DatabaseCircumstances {
  database: string
  /** The running services that use it. */
  clients: readonly string[]
  /** How long one of them has been slow or failing. */
  troubledMs: number | undefined
  /** The reading before this one, and its problems. */
  earlier?: { activity: DatabaseActivity | undefined; findings: readonly Finding[] }
}

export function databaseProblems(activity: DatabaseActivity, circumstances: DatabaseCircumstances): Finding[] {
  const found = [lockProblem(activity, circumstances), connectionsProblem(activity, circumstances)]
  return found.filter((finding) => finding !== undefined)
}

/** For a server whose apps sign in as its admin, and have therefore taken the reserved connections too. */
export function unreadableProblem({ database, clients }: DatabaseCircumstances): Finding {
  return {
    ...aboutConnections(database, clients),
    detail: sentence(NO_FREE_CONNECTION),
    remedy: `Make the apps' connection pools smaller, or raise max_connections. To close all connections now: p2p restart ${database}`,
  }
}

export function isDeliberateWait({ kind, waiting }: ActivityLock): boolean {
  return (kind === 'advisory' || kind === 'other') && waiting.length <= DELIBERATE_WAITERS_MAX
}

function lockProblem(activity: DatabaseActivity, circumstances: DatabaseCircumstances): Finding | undefined {
  const { database, clients, troubledMs } = circumstances
  const locks = activity.locks.filter((lock) => isHarmful(lock, circumstances))
  const [worst] = locks
  if (!worst) return undefined

  const byId = new Map(activity.sessions.map((session) => [session.id, session]))
  const waiters = locks.flatMap(({ waiting }) => waiting.flatMap((id) => byId.get(id) ?? []))
  const owners = new Set(waiters.map(({ service }) => service))
  const isAnyonePossible = owners.size === 0 || owners.has(undefined)

  // Several sessions can share the lock that one queue waits for.
  const sharing = locks.filter((lock) => lock === worst || lock.waiting.some((id) => worst.waiting.includes(id)))
  const brief = `is blocked by ${lockName(worst)}`
  return {
    id: `database/${database}/lock`,
    cause: 'database-lock',
    service: database,
    severity: troubledMs === undefined ? 'warning' : 'error',
    title: `Database ${database} ${brief}`,
    brief,
    detail: lockDetail(worst, waiters[0], sharing.length - 1),
    remedy: lockRemedy(database, sharing, waiters[0]),
    effects: [{ services: clients.filter((client) => isAnyonePossible || owners.has(client)) }],
  }
}

function isHarmful(lock: ActivityLock, { troubledMs, earlier }: DatabaseCircumstances): boolean {
  const { holder, kind, waiting, waitingMs } = lock
  const heldMs = holder ? (holder.transactionMs ?? waitingMs) : Number.POSITIVE_INFINITY
  const isTroubled = troubledMs !== undefined
  if (heldMs < HELD_MS_MIN) return false

  // An app with a short timeout fails without forming a queue. The lock explains that only if it came first.
  if (waiting.length === 0) return isTroubled && heldMs >= troubledMs
  if (kind === 'advisory' || kind === 'other') return isTroubled && !isDeliberateWait(lock)
  if (isTroubled) return true
  if (waiting.length === 1) return waitingMs >= LONE_WAIT_MS_MIN

  const hadQueue = earlier?.activity?.locks.some((each) => each.holder?.id === holder?.id && each.waiting.length > 0)
  return waitingMs >= HELD_MS_MIN || hadQueue === true
}

function lockDetail(lock: ActivityLock, first: ActivitySession | undefined, otherHolders: number): string {
  const { query, state } = lock.holder ?? {}
  const quote = (text: string): string => `“${cutText(text, QUERY_CHARACTERS_MAX)}”`

  const sentences = [lockText(lock) + (otherHolders > 0 ? `, and by ${otherHolders} more` : '')]
  if (query) sentences.push(`${state === 'active' ? 'It is running' : 'Its last statement was'} ${quote(query)}`)
  if (first?.query) sentences.push(`First in the queue is ${ownerText(first)}, with ${quote(first.query)}`)
  return sentences.map(sentence).join(' ')
}

function lockRemedy(database: string, locks: readonly ActivityLock[], first: ActivitySession | undefined): string {
  const holders = locks.flatMap(({ holder }) => holder ?? [])
  if (holders.length < locks.length)
    return `Find the transaction in pg_prepared_xacts, and end it with COMMIT PREPARED or ROLLBACK PREPARED: p2p db shell ${database} --admin`

  if (holders.every(({ canEnd }) => canEnd)) {
    const ids = holders.slice(0, SESSIONS_NAMED_MAX).map(({ id }) => id)
    const action =
      ids.length > 1 ? 'those sessions, which rolls their transactions' : 'that session, which rolls its transaction'
    return `End ${action} back: ${killCommand(database, ids)}`
  }

  const wait = "Wait for the server's own process to finish"
  return first?.canEnd ? `${wait}, or end the first session in the queue: ${killCommand(database, [first.id])}` : wait
}

function connectionsProblem(activity: DatabaseActivity, circumstances: DatabaseCircumstances): Finding | undefined {
  const { database, clients, troubledMs, earlier } = circumstances
  const { connections, locks } = activity
  const { used, allowed } = connections
  const about = aboutConnections(database, clients)

  const isSuspected = troubledMs !== undefined || earlier?.findings.some(({ id }) => id === about.id)
  if (used < (isSuspected ? Math.floor(allowed * NEARLY_FULL) : allowed)) return undefined

  const isMostlyQueued = locks.some(({ waiting }) => 2 * waiting.length >= Math.min(used, activity.sessions.length))
  return {
    ...about,
    severity: troubledMs === undefined ? 'warning' : 'error',
    detail: `${used} connections are in use, and apps may open ${allowed}: ${holdersText(connections)}.`,
    remedy: connectionsRemedy(connections, circumstances),
    causedBy: isMostlyQueued ? [`database/${database}/lock`] : [],
  }
}

function connectionsRemedy(
  { holders: [largest], allowed }: DatabaseActivity['connections'],
  { database, clients }: DatabaseCircumstances,
): string {
  const service = largest?.service
  const limit = `under ${Math.floor(allowed / 2)} connections in total, which leaves enough for a deploy, or raise max_connections`
  // A service that is not running holds connections only through `p2p exec`, which a restart does not end.
  if (service === undefined || !clients.includes(service))
    return `Keep the apps' pools ${limit}. To close all connections now: p2p restart ${database}`
  return `Keep the pools of ${service} ${limit}. To close its connections now: p2p restart ${service}`
}

function aboutConnections(database: string, clients: readonly string[]): Omit<Finding, 'detail'> {
  const brief = 'has run out of connections'
  return {
    id: `database/${database}/connections`,
    cause: 'database-connections',
    service: database,
    severity: 'error',
    title: `Database ${database} ${brief}`,
    brief,
    effects: [{ services: clients }],
  }
}
