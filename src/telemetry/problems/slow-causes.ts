import { cutText } from '../../base/text/cut-text.ts'
import { plural } from '../../base/text/plural.ts'
import type { ActivitySession, DatabaseActivity } from '../../databases/contract/activity.ts'
import type { DominantClient } from '../../gateway/contract/client-traffic.ts'
import type { SlowRoute } from '../../gateway/contract/slow-routes.ts'
import type { MachineMetrics } from '../contract/machine-metrics.ts'
import { floodRemedy, proxyEvidence } from './flood-advice.ts'
import { isDeliberateWait } from './database-problems.ts'
import { waitText } from './wording.ts'

/* Decides what a slow route waits for. Something that is merely busy is no cause: it must be able to explain the wait. */

/** A browser opens six connections, and a lone visitor does not raise the rate of a host. */
export const FLOOD = { concurrencyMin: 10, rateFactorMin: 2 }
/** A query explains a slowdown if it accounts for this share of the slow requests, and of their time. */
const QUERY_SHARE_MIN = 0.3
/** If a query keeps this many sessions busy, the rest of the wait may be the queue for the app's connections. */
const BUSY_SESSIONS = { one: 0.8, several: 3 }
export const QUERY_CHARACTERS_MAX = 200
/** A query in a loop runs at least this often for each slow request. */
const REPEATS_MIN = 10
/** The database does not measure round trips. Repeats can explain a wait if this much time for each of them would fill it. */
const ROUND_TRIP_MS_MAX = 25
/** Use within this range of a ceiling is held back by it. Higher use shows that the ceiling does not apply. */
const CEILING_SHARE = { min: 0.85, max: 1.15 }
export const MACHINE_PERCENT_MIN = 90
/** A service that uses less of a core may be waiting for something else, however busy its machine is. */
const WORKING_PERCENT_MIN = 10

/** What one instance of a service uses on a node, as a percentage of one core. */
export interface CpuUse {
  service: string
  nodeId: string
  percent: number
  limitPercent: number | undefined
  machine: Pick<MachineMetrics, 'cpu_percent' | 'cpu_count' | 'load_average'>
}

export interface SlowEvidence {
  /** A database that has not responded has no activity. */
  databases: readonly { service: string; activity: DatabaseActivity | undefined }[]
  client: DominantClient | undefined
  /** Of the host's service, and of those that it needs. */
  cpu: readonly CpuUse[]
}

export interface SlowSubject {
  host: string
  service: string
  route: SlowRoute
  /** The command that doubles the service's instances. Absent if it cannot simply have more. */
  scaleCommand: string | undefined
}

export interface SlowCause {
  kind: 'database' | 'client' | 'query' | 'repeats' | 'cpu' | 'machine'
  text: string
  remedy: string
}

/** A flood makes queries costly, and those use CPU, so the causes are tried in that order. */
export function findSlowCause(subject: SlowSubject, { databases, client, cpu }: SlowEvidence): SlowCause | undefined {
  const causes = [
    client && floodingClient(subject, client),
    ...databases.map(({ service, activity }) => activity && blockedDatabase(service, activity, subject.route)),
    ...databases.map(({ service, activity }) => activity && costlyQuery(service, activity, subject)),
    ...databases.map(({ service, activity }) => activity && queryInLoop(service, activity, subject.route)),
    ...cpu.map((use) => cpuLimit(subject, use)),
    ...cpu.map((use) => busyCore(subject, use)),
    ...cpu.map(saturatedMachine),
  ]
  return causes.find((cause) => cause !== undefined)
}

/** The database's own problem names the sessions to end, and is shown first. */
function blockedDatabase(
  database: string,
  { locks, connections }: DatabaseActivity,
  route: SlowRoute,
): SlowCause | undefined {
  const remedy = `See which sessions to end: p2p db status ${database}`
  const lock = locks.find((each) => each.waitingMs >= QUERY_SHARE_MIN * route.wait_ms && !isDeliberateWait(each))
  if (lock) {
    const holder = lock.holder ? `session ${lock.holder.id}` : 'a prepared transaction'
    return { kind: 'database', text: `Queries in ${database} wait for a lock that ${holder} holds`, remedy }
  }

  if (connections.used < connections.allowed) return undefined
  return { kind: 'database', text: `All ${connections.allowed} connections of ${database} are in use`, remedy }
}

function floodingClient({ host, route }: SlowSubject, dominant: DominantClient): SlowCause | undefined {
  const { client, requests, allRequests, spanMs, concurrency } = dominant
  const usualRequests = (route.usual_host_requests_per_s * spanMs) / 1_000
  if (concurrency < FLOOD.concurrencyMin || allRequests < FLOOD.rateFactorMin * usualRequests) return undefined

  const flood = `One client, ${client}, sent ${requests} of the last ${allRequests} requests, about ${Math.round(concurrency)} at a time`
  const evidence = proxyEvidence(dominant)
  return {
    kind: 'client',
    text: evidence === undefined ? flood : `${flood}. ${evidence}`,
    remedy: floodRemedy(host, dominant),
  }
}

function costlyQuery(database: string, activity: DatabaseActivity, subject: SlowSubject): SlowCause | undefined {
  const text = finishedQueryText(database, activity, subject.route) ?? runningQueryText(database, activity, subject)
  if (text === undefined) return undefined

  const remedy = `Look for a large table with many sequential scans: p2p db status ${database}. To run EXPLAIN or add an index: p2p db shell ${database}`
  return { kind: 'query', text, remedy }
}

function finishedQueryText(database: string, activity: DatabaseActivity, route: SlowRoute): string | undefined {
  const { query = '', recentCalls = 0, recentMs = 0 } = activity.queries?.[0] ?? {}
  const spanMs = activity.recentSpanMs
  if (spanMs === undefined || recentCalls <= 0) return undefined

  const slowRequests = (route.slow_requests * spanMs) / route.lasted_ms
  const busySessions = recentMs / spanMs
  const runsPerRequest = recentCalls >= QUERY_SHARE_MIN * slowRequests
  const fillsWait = recentMs >= QUERY_SHARE_MIN * slowRequests * route.wait_ms || busySessions >= BUSY_SESSIONS.one
  if (!(runsPerRequest && fillsWait) && busySessions < BUSY_SESSIONS.several) return undefined

  const cost = `${plural(recentCalls, 'time')} in ${waitText(spanMs)}, for ${waitText(recentMs / recentCalls)} each`
  return `The costliest query in ${database} ran ${cost}: ${cutText(query, QUERY_CHARACTERS_MAX)}`
}

function queryInLoop(database: string, activity: DatabaseActivity, route: SlowRoute): SlowCause | undefined {
  const repeated = repeatedQuery(database, activity, route)
  if (!repeated || repeated.perRequest * ROUND_TRIP_MS_MAX < route.wait_ms) return undefined

  const remedy = `If the route runs this query in a loop (N+1), fetch the rows with one query. To see all queries: p2p db status ${database}`
  return { kind: 'repeats', text: repeated.text, remedy }
}

/** Finds a query that runs many times for each slow request. Each call is fast, so its cost does not give it away. */
export function repeatedQuery(
  database: string,
  { queries = [], recentSpanMs: spanMs }: DatabaseActivity,
  route: SlowRoute,
): { text: string; perRequest: number } | undefined {
  const [frequent] = queries.toSorted((a, b) => (b.recentCalls ?? 0) - (a.recentCalls ?? 0))
  if (!frequent || spanMs === undefined) return undefined

  // Every request of the host may run it once, such as to read its session.
  const { query, recentCalls = 0 } = frequent
  const usualCalls = (route.usual_host_requests_per_s * spanMs) / 1_000
  const slowRequests = Math.max(1, (route.slow_requests * spanMs) / route.lasted_ms)
  const perRequest = (recentCalls - usualCalls) / slowRequests
  if (perRequest < REPEATS_MIN || recentCalls < 2 * usualCalls) return undefined

  const count = `${recentCalls} times in ${waitText(spanMs)}, about ${Math.round(perRequest)} times for each slow request`
  return { text: `One query in ${database} ran ${count}: ${cutText(query, QUERY_CHARACTERS_MAX)}`, perRequest }
}

/** PostgreSQL's statistics lack the statements that have not finished. */
export function longRunning({ sessions }: DatabaseActivity, { service, route }: SlowSubject): ActivitySession[] {
  return sessions
    .filter((session) => session.kind === 'client backend' && (session.service ?? service) === service)
    .filter(({ state, blockedBy }) => state === 'active' && blockedBy.length === 0)
    .filter(({ stateMs }) => stateMs >= QUERY_SHARE_MIN * route.wait_ms)
}

function runningQueryText(database: string, activity: DatabaseActivity, subject: SlowSubject): string | undefined {
  const running = longRunning(activity, subject)
  const [same = []] = [...Map.groupBy(running, ({ query }) => query).values()].sort((a, b) => b.length - a.length)
  const query = same[0]?.query
  if (query === undefined || same.length < BUSY_SESSIONS.several) return undefined

  const longest = waitText(Math.max(...same.map(({ stateMs }) => stateMs)))
  return `${same.length} sessions in ${database} have been running one query for up to ${longest}: ${cutText(query, QUERY_CHARACTERS_MAX)}`
}

function cpuLimit(subject: SlowSubject, { service, percent, limitPercent }: CpuUse): SlowCause | undefined {
  if (limitPercent === undefined || !isAtCeiling(percent, limitPercent)) return undefined

  const raise = `Raise limits.cpus of ${service} (cpus in a Compose file), or the limit of its project, and redeploy`
  const canScale = service === subject.service && subject.scaleCommand !== undefined
  return {
    kind: 'cpu',
    text: `${service} is at its CPU limit of ${Math.round(limitPercent)} % of a core`,
    remedy: canScale ? `${raise}. Or add instances: ${subject.scaleCommand}` : raise,
  }
}

function busyCore(subject: SlowSubject, { service, nodeId, percent, machine }: CpuUse): SlowCause | undefined {
  if (service !== subject.service || !isAtCeiling(percent, 100) || machine.cpu_count < 2) return undefined

  return {
    kind: 'cpu',
    text: `${service} keeps one CPU core of ${nodeId} busy, which is all that a single thread can use`,
    remedy: subject.scaleCommand ? `Add instances: ${subject.scaleCommand}` : 'Give the app more worker processes',
  }
}

function saturatedMachine({ service, nodeId, percent, machine }: CpuUse): SlowCause | undefined {
  const { cpu_percent: machinePercent, cpu_count: cores, load_average: loads } = machine
  // A process that always wants to run gets about this much.
  const fairPercent = (100 * cores) / Math.max(cores, loads[0] ?? 0)
  if (machinePercent < MACHINE_PERCENT_MIN || percent < Math.max(WORKING_PERCENT_MIN, fairPercent / 2)) return undefined

  return {
    kind: 'machine',
    text: `The CPUs of ${nodeId} are ${Math.round(machinePercent)} % busy, and ${service} gets ${Math.round(percent)} % of a core`,
    remedy: 'Stop or move what uses them, or add a machine. To see what that is: p2p top',
  }
}

function isAtCeiling(percent: number, ceilingPercent: number): boolean {
  return percent >= CEILING_SHARE.min * ceilingPercent && percent <= CEILING_SHARE.max * ceilingPercent
}
