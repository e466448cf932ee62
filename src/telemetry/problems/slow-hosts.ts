import type { Clock } from '../../base/time.ts'
import type { DatabaseActivities, DatabaseActivity } from '../../databases/contract/activity.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import type { DominantClient } from '../../gateway/contract/client-traffic.ts'
import { NOTICEABLE_MS } from '../../gateway/contract/route-waits.ts'
import type { SlowRoute } from '../../gateway/contract/slow-routes.ts'
import type { Finding } from '../contract/problem.ts'
import { isDeliberateWait } from './database-problems.ts'
import type { RecentChanges } from './recent-changes.ts'
import { type CpuUse, findSlowCause, type SlowCause, type SlowEvidence } from './slow-causes.ts'
import { changeBehind, mergeSlowRoutes, slowProblem, trialAround } from './slow-problem.ts'

/** It takes two readings to know a query's recent cost, so the second one follows soon. */
const INQUIRY_EVERY_MS = { atFirst: 5_000, later: 15_000 }
const INQUIRIES_MAX = 10
/** An alert should name the cause, so a problem waits this long for its evidence. */
const EVIDENCE_WAIT_MS = 15_000
/** A cause outlives its evidence by this time, since a route needs a while to show that it has recovered. */
const CAUSE_KEPT_MS = 45_000
/** A busy server always has shorter waits. */
const LONG_LOCK_WAIT_MS = 5_000

export interface SlowHostsNeeds {
  clock: Pick<Clock, 'wallMs'>
  dominantClient(host: string): Promise<DominantClient | undefined>
  cpuUse(service: string): readonly CpuUse[]
  activity: Pick<DatabaseActivities, 'supports' | 'read'>
}

/** A host for which a gateway reports slow routes. */
export interface SlowSite {
  host: string
  status: DeploymentStatus
  routes: readonly SlowRoute[]
  /** The host's service, and those of its project that it needs. */
  own: readonly string[]
}

export interface SlowVerdict {
  finding: Finding
  routes: readonly string[]
  hasCause: boolean
  /** When a slow request was last waiting. */
  lastSlowMs: number
}

interface SlowHost {
  sinceMs: number
  noticedMs: number
  /** Earlier costs of queries may be those of another incident. */
  costsFromMs: number
  answers: Omit<SlowEvidence, 'cpu'>
  answeredMs: number
  inquiries: number
  /** Infinity during an inquiry. */
  nextInquiryMs: number
  cause?: SlowCause & { seenMs: number }
  verdict?: SlowVerdict
}

/** The part of the site watch that explains slow routes. Trials never hear of them, so slowness undoes no revision. */
export class SlowHosts {
  readonly #needs: SlowHostsNeeds
  readonly #changes: Pick<RecentChanges, 'of'>
  readonly #hosts = new Map<string, SlowHost>()
  #openInquiries = 0

  constructor(needs: SlowHostsNeeds, changes: Pick<RecentChanges, 'of'>) {
    this.#needs = needs
    this.#changes = changes
  }

  verdictOf(host: string): SlowVerdict | undefined {
    return this.#hosts.get(host)?.verdict
  }

  /** Judges by the evidence at hand, and asks for more in the background. All other hosts have recovered. */
  examine(sites: readonly SlowSite[]): void {
    const slow = new Set(sites.map(({ host }) => host))
    for (const host of this.#hosts.keys()) if (!slow.has(host)) this.#hosts.delete(host)

    const nowMs = this.#needs.clock.wallMs()
    const tracked = sites.map((site) => ({ site, state: this.#hosts.get(site.host) ?? this.#begin(site, nowMs) }))
    for (const { site, state } of tracked) this.#judge(site, state, nowMs)

    const due = tracked.filter(({ state }) => state.nextInquiryMs <= nowMs)
    due.sort((a, b) => a.state.nextInquiryMs - b.state.nextInquiryMs)
    for (const { site, state } of due.slice(0, INQUIRIES_MAX - this.#openInquiries)) void this.#inquire(site, state)
  }

  #begin({ host, routes, own }: SlowSite, nowMs: number): SlowHost {
    const databases = own.filter((service) => this.#needs.activity.supports(service))
    const sinceMs = nowMs - Math.max(0, ...routes.map(({ lasted_ms: lastedMs }) => Math.round(lastedMs)))
    const state: SlowHost = {
      sinceMs,
      costsFromMs: sinceMs,
      noticedMs: nowMs,
      answers: { databases: databases.map((service) => ({ service, activity: undefined })), client: undefined },
      answeredMs: nowMs,
      inquiries: 0,
      nextInquiryMs: nowMs,
    }
    this.#hosts.set(host, state)
    return state
  }

  /** Never rejects: whatever does not respond stays unknown. */
  async #inquire({ host }: SlowSite, state: SlowHost): Promise<void> {
    const needs = this.#needs
    state.nextInquiryMs = Infinity
    this.#openInquiries++

    // A flood makes queries costly. Once it has been denied, what they cost meanwhile must not pass for a second cause.
    if (state.cause?.kind === 'client') state.costsFromMs = state.answeredMs

    const readings = state.answers.databases.map(async ({ service, activity: earlier }) => {
      const activity = await needs.activity.read(service, { queries: true }).catch(() => undefined)
      const nowMs = needs.clock.wallMs()

      // When a query finishes, its wait for a lock is added to its cost.
      if (earlier?.locks.some((lock) => lock.waitingMs >= LONG_LOCK_WAIT_MS && !isDeliberateWait(lock))) {
        state.costsFromMs = nowMs
        return { service, activity: activity && { ...activity, recentSpanMs: undefined } }
      }

      if (!activity || (activity.recentSpanMs ?? 0) <= nowMs - state.costsFromMs) return { service, activity }
      return { service, activity: withCostsSince(activity, earlier, nowMs - state.answeredMs) }
    })
    state.answers.client = await needs.dominantClient(host).catch(() => undefined)
    state.answers.databases = await Promise.all(readings)
    state.answeredMs = needs.clock.wallMs()

    this.#openInquiries--
    state.inquiries++
    state.nextInquiryMs =
      needs.clock.wallMs() + (state.inquiries < 2 ? INQUIRY_EVERY_MS.atFirst : INQUIRY_EVERY_MS.later)
  }

  #judge({ host, status, own, routes: reported }: SlowSite, state: SlowHost, nowMs: number): void {
    const routes = mergeSlowRoutes(reported)
    const [route] = routes
    if (!route || awaitsEvidence(state, nowMs)) return

    const { service, project } = status.deployment
    const subject = { host, service, route, scaleCommand: scaleCommandOf(status) }
    const evidence = { ...state.answers, cpu: own.flatMap((each) => this.#needs.cpuUse(each)) }
    const cause = rememberCause(state, findSlowCause(subject, evidence), nowMs)

    // A cold cache or a busy hour also adds a fraction of a second, and needs nobody's attention.
    const isOfDatabase = cause?.kind === 'query' || cause?.kind === 'database'
    if (route.wait_ms < NOTICEABLE_MS && !isOfDatabase && !state.verdict) return

    const mayBeChange = cause?.kind !== 'client' && cause?.kind !== 'database'
    const changes = mayBeChange ? this.#changes.of(project, own) : []
    const change = changeBehind(route, changes, nowMs)
    const onTrial = (cause ?? change) ? undefined : trialAround(route, changes, nowMs)
    state.verdict = {
      finding: { ...slowProblem(subject, { routes, evidence, cause, change, onTrial }), sinceMs: state.sinceMs },
      routes: routes.map((each) => each.route),
      hasCause: cause !== undefined,
      lastSlowMs: nowMs - Math.min(...reported.map((route) => route.since_slow_ms)),
    }
  }
}

function withCostsSince(
  activity: DatabaseActivity,
  earlier: DatabaseActivity | undefined,
  spanMs: number,
): DatabaseActivity {
  if (!earlier?.queries || !activity.queries) return { ...activity, recentSpanMs: undefined }

  const before = new Map(earlier.queries.map((query) => [query.id, query]))
  const queries = activity.queries.map((query) => {
    const { calls, totalMs } = before.get(query.id) ?? query
    return { ...query, recentCalls: query.calls - calls, recentMs: query.totalMs - totalMs }
  })
  return { ...activity, recentSpanMs: spanMs, queries: queries.sort((a, b) => b.recentMs - a.recentMs) }
}

function awaitsEvidence({ answers, inquiries, noticedMs }: SlowHost, nowMs: number): boolean {
  const needed = answers.databases.length > 0 ? 2 : 1
  return inquiries < needed && nowMs - noticedMs < EVIDENCE_WAIT_MS
}

function rememberCause(state: SlowHost, found: SlowCause | undefined, nowMs: number): SlowCause | undefined {
  if (found) state.cause = { ...found, seenMs: nowMs }
  return state.cause && nowMs - state.cause.seenMs < CAUSE_KEPT_MS ? state.cause : undefined
}

function scaleCommandOf({ deployment, wanted }: DeploymentStatus): string | undefined {
  const { service, volumes = {}, ports = [], usesDataDirectory, isSingleton } = deployment
  const hasData = usesDataDirectory || Object.keys(volumes).length > 0
  if (hasData || isSingleton || ports.length > 0) return undefined
  return `p2p scale ${service} ${2 * wanted}`
}
