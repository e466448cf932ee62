import { TRIAL_MS } from '../../deploy/contract/trial.ts'
import { slowestFirst, SLOW_ROUTES_MAX, type SlowRoute } from '../../gateway/contract/slow-routes.ts'
import type { Finding } from '../contract/problem.ts'
import { remedyOf } from './causes.ts'
import type { RecentChange } from './recent-changes.ts'
import type { SlowCause, SlowEvidence, SlowSubject } from './slow-causes.ts'
import { describeChecks } from './slow-checks.ts'
import { sentence, waitText } from './wording.ts'

/** Most visitors give up by then. */
const ERROR_WAIT_MS = 10_000
/** The times of a route reach the leader up to this much later than those of a change. */
const REPORT_DELAY_MS = 10_000

interface Diagnosis {
  /** Slowest first. */
  routes: readonly SlowRoute[]
  evidence: SlowEvidence
  cause: SlowCause | undefined
  change: RecentChange | undefined
  /** The revision that was on trial when it began, although the route was fast under it at first. */
  onTrial?: RecentChange | undefined
}

export function slowProblem(subject: SlowSubject, { routes, evidence, cause, change, onTrial }: Diagnosis): Finding {
  const { host, service, route } = subject
  const checks = cause ? [] : describeChecks(subject, evidence)
  const onset = change && `It began with ${change.label}`
  const others = routes.slice(1, SLOW_ROUTES_MAX).map((other) => other.route)

  const facts = checks.map(({ text }) => text)
  if (cause && onset) facts.push(onset)
  if (onTrial) facts.push(`It began during the trial of ${onTrial.label}, but not at once`)
  if (others.length > 0) facts.push(`Also slow: ${others.join(', ')}`)

  const remedies = [cause?.remedy, change?.remedy].filter((remedy) => remedy !== undefined)
  if (remedies.length === 0)
    remedies.push(...checks.flatMap(({ remedy }) => remedy ?? []), remedyOf({ cause: 'slow', host, service }))
  if (onTrial) remedies.push(`If ${onTrial.label} may be the cause: ${onTrial.remedy}`)

  return {
    id: `slow/${host}`,
    cause: 'slow',
    route: route.route,
    severity: route.wait_ms >= ERROR_WAIT_MS ? 'error' : 'warning',
    impact: 'site-degraded',
    host,
    service,
    title: `${route.route} is slow on ${host}`,
    brief: 'is slow',
    detail: sentence(symptomOf(route)),
    reason: cause?.text ?? onset ?? 'The cause is unknown',
    evidence: facts,
    remedy: remedies.join('. '),
  }
}

/** Returns the change before which the route was fast, and since which it has never been. */
export function changeBehind(
  route: SlowRoute,
  changes: readonly RecentChange[],
  nowMs: number,
): RecentChange | undefined {
  const change = changes.findLast(({ startedAtMs }) => startedAtMs <= nowMs - route.lasted_ms)
  if (!change || change.revision?.isWithdrawn) return undefined

  const wasKnownBefore = nowMs - route.watched_ms < change.startedAtMs
  const wasFastAfter = nowMs - route.since_normal_ms > change.endedAtMs + REPORT_DELAY_MS
  return wasKnownBefore && !wasFastAfter ? change : undefined
}

/** Returns the revision, other than a project's first, whose trial was running when a route became slow. A leak takes a while to show. */
export function trialAround(
  route: SlowRoute,
  changes: readonly RecentChange[],
  nowMs: number,
): RecentChange | undefined {
  const onsetMs = nowMs - route.lasted_ms
  const change = changes.findLast(({ endedAtMs }) => endedAtMs <= onsetMs)
  const { number = 1, isWithdrawn } = change?.revision ?? {}
  return change && number > 1 && !isWithdrawn && onsetMs - change.endedAtMs < TRIAL_MS ? change : undefined
}

/** Adds up what several gateways report about the same route. The times are those of the worst. */
export function mergeSlowRoutes(reported: readonly SlowRoute[]): SlowRoute[] {
  const byRoute = Map.groupBy(reported.toSorted(slowestFirst), ({ route }) => route)
  const add = (sum: SlowRoute, other: SlowRoute): SlowRoute => ({
    ...sum,
    requests: sum.requests + other.requests,
    slow_requests: sum.slow_requests + other.slow_requests,
    unanswered: sum.unanswered + other.unanswered,
    usual_host_requests_per_s: sum.usual_host_requests_per_s + other.usual_host_requests_per_s,
  })
  return [...byRoute.values()].map((same) => same.reduce(add)).sort(slowestFirst)
}

function symptomOf({ route, wait_ms, usual_ms, requests, slow_requests, unanswered }: SlowRoute): string {
  const counts = `${slow_requests} of ${requests} requests${unanswered > 0 ? `, ${unanswered} still waiting` : ''}`
  return `${route} keeps visitors waiting for ${waitText(wait_ms)} instead of the usual ${waitText(usual_ms)} (${counts})`
}
