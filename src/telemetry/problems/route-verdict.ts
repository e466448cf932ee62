import { MINUTE_MS } from '../../base/time.ts'
import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import { isRecovery, type RequestCounts, totalOf } from '../metrics/recent-requests.ts'

/* Decides from a route's counts whether it is failing, and whether that began with a deploy. */

const FAILURES_MIN = 5
/** A path that has never worked may be one that only a scanner asks for. */
const UNKNOWN_ROUTE_FAILURES_MIN = 20
const SHARE_MIN = { regressed: 0.2, failing: 0.5 }
/** A route is reported only once its errors have lasted this long. */
const LASTED_MS_MIN = 10_000
/** A deploy is blamed only for failures that continue after this long. */
const BURST_MS_MAX = 40_000
/** An outage may have begun at any time while the route had no requests, so the failures must outlast that time by this factor. */
const UNOBSERVED_FACTOR = 4
/** By then, a suspected route is reported with or without blame. */
const SUSPECTED_MS_MAX = 60_000
const RECENT_MS = 5 * MINUTE_MS
/** How much likelier than chance a rise must be, as a natural logarithm. Five failures after five successes suffice. */
const EVIDENCE_MIN = 6.9
/** A streak that is less likely than this does not belong to the period around it. */
const STREAK_PROBABILITY = 0.02
/** The counts of the slot in which a rollout ends are nearly all the new version's. */
const OVERLAP_MS = 5_000
/** However quick a rollout is, a slot that begins this soon after its start may hold only the old version's counts. */
const TAKEOVER_MS_MIN = 1_000

export interface RouteCircumstances {
  nowMs: number
  /** The last rollout that replaced the processes. */
  change?: { startedAtMs: number; endedAtMs: number } | undefined
  /** When the service, or one that it needs, was last seen down. That explains the failures until then. */
  outageMs: number
}

export interface RouteVerdict extends RequestCounts {
  /** `suspected` becomes `regressed` if the failures last. */
  kind: 'failing' | 'suspected' | 'regressed'
  sinceMs: number
  /** The share of failures in the previous version. */
  shareBefore?: number
}

/** @param slots oldest first, without empty ones. @returns undefined if the route works */
export function judgeRoute(
  route: string,
  slots: readonly RouteSlot[],
  context: RouteCircumstances,
): RouteVerdict | undefined {
  const { nowMs, change, outageMs } = context
  const changedMs = change ? Math.max(change.endedAtMs - OVERLAP_MS, change.startedAtMs + TAKEOVER_MS_MIN) : 0
  const after = slots.filter(({ fromMs }) => fromMs >= Math.max(changedMs, outageMs))
  const regression = change && outageMs < change.startedAtMs && regressionOf(slots, after, change, nowMs)
  if (regression) return regression
  const { requests, failures } = totalOf(slots)
  const failuresMin = route === 'GET /' ? 3 : requests > failures ? FAILURES_MIN : UNKNOWN_ROUTE_FAILURES_MIN
  const recent = after.filter(({ toMs }) => nowMs - toMs < RECENT_MS)
  for (const [index, first] of recent.entries()) {
    if (shareOf(first) < SHARE_MIN.failing || nowMs - first.fromMs < LASTED_MS_MIN) continue
    const since = totalOf(recent.slice(index))
    if (since.failures >= failuresMin && shareOf(since) >= SHARE_MIN.failing && !hasRecovered(recent.slice(index)))
      return { kind: 'failing', sinceMs: first.fromMs, ...since }
  }
  return undefined
}

/** A broken version fails from its first requests on, whereas an outage begins at any other time. */
function regressionOf(
  slots: readonly RouteSlot[],
  after: readonly RouteSlot[],
  { startedAtMs, endedAtMs }: NonNullable<RouteCircumstances['change']>,
  nowMs: number,
): RouteVerdict | undefined {
  const earlier = slots.filter(({ toMs }) => toMs <= startedAtMs)
  const before = totalOf(earlier)
  const since = totalOf(after)
  if (before.requests === 0 || since.failures < FAILURES_MIN || hasRecovered(after)) return undefined
  const shareBefore = shareOf(before)
  const share = shareOf(since)
  if (share < SHARE_MIN.regressed || share < 2 * shareBefore) return undefined
  if (!differSignificantly(before, since) || hasWorkedBeforeFailing(after)) return undefined
  const first = after.findIndex(({ failures }) => failures > 0)
  const ongoing = shareOf(totalOf(after.slice(first)))
  if ((1 - ongoing) ** totalOf(after.slice(0, first)).requests < STREAK_PROBABILITY) return undefined
  const last = earlier.at(-1) as RouteSlot
  if (shareOf(last) >= share / 2) return undefined
  const sinceMs = (after[first] as RouteSlot).fromMs
  const unobservedMs = sinceMs - endedAtMs + (startedAtMs - last.toMs)
  const dueMs = sinceMs + Math.max(BURST_MS_MAX, UNOBSERVED_FACTOR * unobservedMs)
  const later = totalOf(after.filter(({ fromMs }) => fromMs >= dueMs))
  const isWaiting = nowMs - sinceMs < SUSPECTED_MS_MAX
  const hasLasted =
    later.requests > 0
      ? later.failures >= FAILURES_MIN && shareOf(later) >= Math.max(SHARE_MIN.regressed, share / 2)
      : !isWaiting && nowMs >= dueMs && since.failures >= UNKNOWN_ROUTE_FAILURES_MIN
  if (hasLasted) return { kind: 'regressed', sinceMs, shareBefore, ...since }
  return isWaiting ? { kind: 'suspected', sinceMs, ...since } : undefined
}

/** Whether the route worked for a period, and has mostly failed since. Errors before or within that period do not make the deploy the cause. */
function hasWorkedBeforeFailing(slots: readonly RouteSlot[]): boolean {
  let period = totalOf([])
  let rest = totalOf(slots)
  for (const slot of slots.slice(0, -1)) {
    period = totalOf([period, slot])
    rest = { requests: rest.requests - slot.requests, failures: rest.failures - slot.failures }
    if (shareOf(period) >= SHARE_MIN.regressed) period = totalOf([])
    else if (shareOf(rest) >= SHARE_MIN.failing && differSignificantly(period, rest)) return true
  }
  return false
}

/** Whether the latest requests are too good for the failures before them. A few may fail, as some always do. */
export function hasRecovered(slots: readonly RouteSlot[]): boolean {
  const last = slots.findLastIndex((slot) => shareOf(slot) >= SHARE_MIN.regressed / 2)
  const { requests, failures } = totalOf(slots.slice(last + 1))
  return last === -1 || isRecovery(shareOf(totalOf(slots.slice(0, last + 1))), requests - failures)
}

/** Whether two shares of failures are too far apart to be chance. */
function differSignificantly(first: RequestCounts, second: RequestCounts): boolean {
  return fitOf(first) + fitOf(second) - fitOf(totalOf([first, second])) >= EVIDENCE_MIN
}

/** The log-likelihood of counts under their own share of failures. */
function fitOf({ requests, failures }: RequestCounts): number {
  return [failures, requests - failures].reduce((sum, count) => sum + (count && count * Math.log(count / requests)), 0)
}

function shareOf({ requests, failures }: RequestCounts): number {
  return failures / requests
}
