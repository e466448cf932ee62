import { MINUTE_MS } from '../../base/time.ts'
import type { TrialRevision } from '../../deploy/contract/trial.ts'
import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import { isRecovery, type RequestCounts, totalOf } from '../metrics/recent-requests.ts'
import { shareOf } from './comparison.ts'
import {
  type Circumstances,
  expectedSuccessesOf,
  findRegression,
  hasStoppedSucceeding,
  isPartOfOutage,
  isTotal,
  lastingRegression,
  ODDS,
  oddsAmongOthers,
  OWN_COUNTS_AFTER_MS,
  PARTIAL_FAILURES_MIN,
  type Regression,
  type Strength,
  SUSPECT_CLIENTS_MAX,
} from './regression.ts'

/* Decides from a route's counts whether it is failing, and whether a change is to blame. */

const FAILURES_MIN = 5
/** A path that has never worked may be one that only a scanner asks for. */
const UNKNOWN_ROUTE_FAILURES_MIN = 20
const FAILING_SHARE = 0.5
/** A slot with a smaller share of failures counts towards a recovery. */
const WORKING_SHARE = 0.1
/** A route is reported only once its errors have lasted this long. */
const LASTED_MS_MIN = 10_000
/** By then, a suspected route is reported with or without blame. */
const SUSPECTED_MS_MAX = 60_000
const RECENT_MS = 5 * MINUTE_MS
/** One client fails a trial only if it seems to be all of a route's usual traffic, as a proxy or a monitor is. */
const ONLY_CLIENT = { shareMin: 0.95, trafficFactorMax: 2.5 }

export interface RouteCircumstances extends Circumstances {
  /** The counts of all failing routes of the host. */
  siblings?: readonly (readonly RouteSlot[])[]
  /** The revision that has been blamed for this route, if the route has not recovered since. */
  blamed?: TrialRevision | undefined
}

export interface RouteVerdict extends RequestCounts {
  sinceMs: number
  /** Set if the failures began with a change. */
  blame?: { regression: Regression; strength: Strength }
  /** Set if nothing would be suspected without the client that failed most. */
  isOneClient?: true
}

/**
 * @param slots oldest first, without empty ones
 * @returns undefined if the route works
 */
export function judgeRoute(
  route: string,
  slots: readonly RouteSlot[],
  circumstances: RouteCircumstances,
): RouteVerdict | undefined {
  const { nowMs, siblings = [], blamed } = circumstances
  const found = findRegression(slots, circumstances)
  const strength = found?.isPending === false && !isPartOfOutage(slots, found, siblings) && strengthOf(slots, found)
  if (found && strength) {
    const isOneClient = strength === 'weak' && oddsAmongOthers(slots, found, 1) < ODDS.weak
    return { ...verdictOf(found, strength), ...(isOneClient && { isOneClient }) }
  }

  const lasting = lastingRegression(slots, blamed, nowMs)
  if (lasting) return verdictOf(lasting, 'weak')

  const isSuspected = found?.isPending && nowMs - found.sinceMs < SUSPECTED_MS_MAX
  return isSuspected ? undefined : failureWithoutBlame(route, slots, circumstances)
}

function verdictOf(regression: Regression, strength: Strength): RouteVerdict {
  const { requests, failures, sinceMs } = regression
  return { requests, failures, sinceMs, blame: { regression, strength } }
}

/** @returns undefined if a few failures of one client are all there is */
function strengthOf(slots: readonly RouteSlot[], regression: Regression): Strength | undefined {
  const isStrong = regression.odds >= ODDS.strong
  if (isStrong && oddsAmongOthers(slots, regression, SUSPECT_CLIENTS_MAX) >= ODDS.strong) return 'confirmed'

  const affectsOthers = oddsAmongOthers(slots, regression, 1) >= ODDS.weak
  const hasStopped = isStrong && hasStoppedSucceeding(regression)
  if (hasStopped && affectsOthers) return 'confirmed'

  const isUsualTraffic = regression.requests <= ONLY_CLIENT.trafficFactorMax * expectedSuccessesOf(regression)
  if (hasStopped && isUsualTraffic && shareOf(regression) >= ONLY_CLIENT.shareMin) return 'unconfirmed'

  const isMany = isTotal(regression) || (isStrong && regression.failures >= PARTIAL_FAILURES_MIN)
  return affectsOthers || isMany ? 'weak' : undefined
}

function failureWithoutBlame(
  route: string,
  slots: readonly RouteSlot[],
  { nowMs, changes, outageMs }: Circumstances,
): RouteVerdict | undefined {
  const { requests, failures } = totalOf(slots)
  const failuresMin = route === 'GET /' ? 3 : requests > failures ? FAILURES_MIN : UNKNOWN_ROUTE_FAILURES_MIN
  const changedMs = changes.at(-1)?.endedAtMs ?? 0
  // The last failures from before a fix or a rollback are reported after it.
  const wasFailing = (slots.findLast(({ toMs }) => toMs <= changedMs)?.failures ?? 0) > 0
  const explainedMs = Math.max(outageMs, changedMs + (wasFailing ? OWN_COUNTS_AFTER_MS : 0))
  const recent = slots.filter(({ toMs }) => toMs > explainedMs && nowMs - toMs < RECENT_MS)

  for (const [index, first] of recent.entries()) {
    if (shareOf(first) < FAILING_SHARE || first.fromMs < outageMs || nowMs - first.fromMs < LASTED_MS_MIN) continue
    const since = totalOf(recent.slice(index))
    if (since.failures >= failuresMin && shareOf(since) >= FAILING_SHARE && !hasRecovered(recent.slice(index)))
      return { sinceMs: first.fromMs, ...since }
  }
  return undefined
}

/** Whether the latest requests are too good for the failures before them. A few may fail, as some always do. */
function hasRecovered(slots: readonly RouteSlot[]): boolean {
  const last = slots.findLastIndex((slot) => shareOf(slot) >= WORKING_SHARE)
  const { requests, failures } = totalOf(slots.slice(last + 1))
  return last === -1 || isRecovery(shareOf(totalOf(slots.slice(0, last + 1))), requests - failures)
}
