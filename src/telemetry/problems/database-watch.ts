import { messageOf } from '../../base/errors.ts'
import { parseUse } from '../../base/services/uses.ts'
import { type Clock, MINUTE_MS, withDeadline } from '../../base/time.ts'
import {
  type DatabaseActivities,
  type DatabaseActivity,
  NO_FREE_CONNECTION,
} from '../../databases/contract/activity.ts'
import type { Finding } from '../contract/problem.ts'
import type { DeployedService } from '../timeline/deployment-events.ts'
import { type DatabaseCircumstances, databaseProblems, unreadableProblem } from './database-problems.ts'

/** How often a database is read: with a lock or a problem, with visitors or a deploy, and with only workers. */
const EVERY_MS = { strained: 5_000, visited: 20_000, background: MINUTE_MS }
/** `p2p why` of a project asks about each service in turn, and must not wait long for a silent database. */
const ON_DEMAND_MS = { fresh: 2_000, waitMax: 3_000 }
/** A problem outlasts failed readings for this long. */
const STALE_MS = 30_000
/** A busy server always has shorter waits. */
const QUEUE_MS_MIN = 500
const SURVEY_EVERY_MS = 1_000
/** A new leader is often in the middle of a failover, which reading every database would delay. */
const FIRST_READING_MS = 15_000
const READINGS_AT_ONCE_MAX = 8

/** The problems of an app that its database can cause. */
const SYMPTOMS: ReadonlySet<string> = new Set([
  'slow',
  'hung',
  'requests-failing',
  'calls-failing',
  'page-failing',
  'route-failing',
  'route-regressed',
  'health-check',
  'job-stuck',
])

interface DatabaseWatchNeeds {
  clock: Clock
  activity: Pick<DatabaseActivities, 'read'>
  /** For each service that has a host, whether it has had requests in the last few minutes. */
  visits(): ReadonlyMap<string, boolean>
  /** Called while these services wait for a lock whose holder is not known to be one of the project's services. */
  onForeignLock(clients: readonly string[]): void
}

interface Watched {
  database: string
  clients: readonly string[]
  /** Infinite while nothing uses the database. */
  everyMs: number
  troubledSinceMs?: number | undefined
  askedMs: number
  answeredMs: number
  /** Kept only if it shows a lock. */
  activity?: DatabaseActivity | undefined
  findings: readonly Finding[]
}

/** Reads the databases that are in use, and explains their apps' problems with a lock or a lack of connections. */
export class DatabaseWatch {
  readonly #needs: DatabaseWatchNeeds
  readonly #readings = new Map<string, Promise<void>>()
  readonly #createdMs: number
  #watched = new Map<string, Watched>()
  #surveyedMs = Number.NEGATIVE_INFINITY

  constructor(needs: DatabaseWatchNeeds) {
    this.#needs = needs
    this.#createdMs = needs.clock.nowMs()
  }

  /** Adds the databases' problems to the others, and starts the readings that are due. The alerts call this often. */
  explain(findings: readonly Finding[], deployed: ReadonlyMap<string, DeployedService>): Finding[] {
    const nowMs = this.#needs.clock.nowMs()
    if (nowMs - this.#surveyedMs >= SURVEY_EVERY_MS) {
      this.#surveyedMs = nowMs
      this.#survey(findings, [...deployed.values()], nowMs)
      if (nowMs - this.#createdMs >= FIRST_READING_MS) this.#readDue()
    }

    const own = [...this.#watched.values()].flatMap((watched) => watched.findings)
    const explained = findings.map((finding) => {
      const { service = '', causedBy = [] } = finding
      const causes = isSymptom(finding) ? own.filter(({ effects }) => effects?.[0]?.services.includes(service)) : []
      return causes.length > 0 ? { ...finding, causedBy: [...causes.map(({ id }) => id), ...causedBy] } : finding
    })
    return [...own, ...explained]
  }

  /** Reads a database, or the databases of an app, even if they seem idle. Never rejects. */
  async refresh(service: string): Promise<void> {
    const { clock } = this.#needs
    const readings = [...this.#watched.values()]
      .filter(({ database, clients }) => database === service || clients.includes(service))
      .filter(({ askedMs }) => clock.nowMs() - askedMs >= ON_DEMAND_MS.fresh)
      .map((watched) => this.#read(watched))

    const late = (): Error => new Error('The database did not respond in time')
    await withDeadline(clock, ON_DEMAND_MS.waitMax, { late }, () => Promise.all(readings)).catch(() => {})
  }

  /** Notes which databases run, who uses them, and how often they should be read. */
  #survey(findings: readonly Finding[], services: readonly DeployedService[], nowMs: number): void {
    const running = services.filter((status) => (status.running ?? 0) > 0 || status.rollout?.state === 'running')
    const databases = running.filter(({ hasActivity }) => hasActivity)
    const previous = this.#watched
    this.#watched = new Map()
    if (databases.length === 0) return

    const byProject = Map.groupBy(running, ({ deployment }) => deployment.project)
    const troubled = new Set(findings.filter(isSymptom).map(({ service }) => service))
    const visits = this.#needs.visits()

    for (const status of databases) {
      const { service: database, project } = status.deployment
      const beside = byProject.get(project) ?? []
      const users = beside.filter((other) => isClient(other, status, visits.has(other.deployment.service)))
      const watched = previous.get(database) ?? unread(database)

      watched.clients = users.map(({ deployment }) => deployment.service)
      watched.everyMs = Math.min(...users.map((user) => intervalFor(user, visits)))
      const isTroubled = watched.clients.some((client) => troubled.has(client))
      watched.troubledSinceMs = isTroubled ? (watched.troubledSinceMs ?? nowMs) : undefined
      this.#watched.set(database, watched)
    }
  }

  /** Starts the readings that were due at the last survey, so that none follow once the surveys have ended. */
  #readDue(): void {
    const due = [...this.#watched.values()]
      .filter((watched) => !this.#readings.has(watched.database))
      .filter((watched) => this.#surveyedMs - watched.askedMs >= currentInterval(watched))
      .sort((a, b) => a.askedMs - b.askedMs)

    const free = Math.max(0, READINGS_AT_ONCE_MAX - this.#readings.size)
    for (const watched of due.slice(0, free)) void this.#read(watched).then(() => this.#readDue())
  }

  #read(watched: Watched): Promise<void> {
    const { database } = watched
    const reading = this.#readings.get(database) ?? this.#judge(watched).finally(() => this.#readings.delete(database))
    this.#readings.set(database, reading)
    return reading
  }

  async #judge(watched: Watched): Promise<void> {
    const { clock } = this.#needs
    const { database, clients, troubledSinceMs, activity, findings } = watched
    const troubledMs = troubledSinceMs === undefined ? undefined : clock.nowMs() - troubledSinceMs
    const circumstances: DatabaseCircumstances = { database, clients, troubledMs, earlier: { activity, findings } }

    try {
      const current = await this.#needs.activity.read(database)
      watched.activity = current.locks.length > 0 ? current : undefined
      watched.findings = databaseProblems(current, circumstances)
      watched.answeredMs = clock.nowMs()

      const isLocked = watched.findings.some(({ cause }) => cause === 'database-lock')
      if (isLocked && current.locks[0]?.holder?.service === undefined) this.#needs.onForeignLock(clients)
    } catch (error) {
      // A server that is down has a problem of its own.
      watched.activity = undefined
      if (messageOf(error).includes(NO_FREE_CONNECTION)) watched.findings = [unreadableProblem(circumstances)]
      else if (clock.nowMs() - watched.answeredMs > STALE_MS) watched.findings = []
    }
    watched.askedMs = clock.nowMs()
  }
}

function unread(database: string): Watched {
  const never = Number.MIN_SAFE_INTEGER
  return { database, clients: [], everyMs: 0, askedMs: never, answeredMs: never, findings: [] }
}

function isSymptom({ cause, severity }: Finding): boolean {
  return severity !== 'info' && SYMPTOMS.has(cause)
}

function isClient({ deployment }: DeployedService, database: DeployedService, hasHost: boolean): boolean {
  const { service, network } = database.deployment
  const { uses = {}, dependsOn = [] } = deployment
  if (deployment.service === service) return false

  const needed = [...dependsOn, ...Object.values(uses).map(parseUse)]
  // The containers of a Compose project share a network, so a site may use its database without declaring that.
  const isSiteBeside = hasHost && network !== undefined && deployment.network === network
  return isSiteBeside || needed.some((each) => each.service === service)
}

/** Nothing shows whether a worker is busy, so its database never counts as idle. */
function intervalFor({ deployment, rollout }: DeployedService, visits: ReadonlyMap<string, boolean>): number {
  const isVisited = visits.get(deployment.service)
  if (isVisited || rollout?.state === 'running') return EVERY_MS.visited
  return isVisited === undefined ? EVERY_MS.background : Number.POSITIVE_INFINITY
}

function currentInterval({ findings, activity, troubledSinceMs, everyMs }: Watched): number {
  const hasQueue = activity?.locks.some(({ kind, waitingMs }) => kind !== 'advisory' && waitingMs >= QUEUE_MS_MIN)
  return findings.length > 0 || hasQueue || troubledSinceMs !== undefined ? EVERY_MS.strained : everyMs
}
