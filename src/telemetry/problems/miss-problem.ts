import { TRIAL_MS } from '../../deploy/contract/trial.ts'
import {
  ALL_PAGES,
  CLIENT_LEFT,
  type MissKind,
  type MissSeries,
  missKey,
  type RouteSlot,
} from '../../gateway/contract/route-traffic.ts'
import type { Finding } from '../contract/problem.ts'
import { totalOf } from '../metrics/recent-requests.ts'
import { oddsOfRecovery, shareOf } from './comparison.ts'
import {
  type Circumstances,
  countsText,
  findRegression,
  hasStoppedSucceeding,
  isTotal,
  ODDS,
  oddsAmongOthers,
  RECOVERY_ODDS,
  type Regression,
  SUSPECT_CLIENTS_MAX,
} from './regression.ts'

/*
 * Decides whether a revision has left routes hanging, refusing requests, redirecting elsewhere or missing, or pages blank.
 * None of that fails its trial: clients can cause it at will, and a login, a removed route or a page without scripts may be intended.
 */

const CLIENTS_MIN = 3
/** A fault that begins later in a trial, as when a pool has leaked, is reported if it affects this share of a route. */
const LATE_SHARE_MIN = 0.9
/** Misses in a slot that ends this soon after a change may be those of the version before it. */
const REPORT_DELAY_MS = 10_000
const ROUTES_NAMED_MAX = 3
const WORKED_AT_FIRST = 'That revision worked at first, so the cause may be elsewhere'
const IF_INTENDED = "If that is intended, ignore this warning, which ends with the revision's trial"

export type Miss = MissKind & { regression: Regression }

/** @param known the result of the previous call. @returns the worst first */
export function findMisses(
  series: readonly MissSeries[],
  circumstances: Circumstances,
  known: readonly Miss[],
): Miss[] {
  const misses = series.flatMap((each): Miss[] => {
    const { slots, ...kind } = each
    const earlier = known.find((miss) => missKey(miss) === missKey(kind))
    const regression = regressionOf(each, circumstances) ?? (earlier && stillHanging(earlier, slots, circumstances))
    return regression ? [{ ...kind, regression }] : []
  })
  return misses.sort((a, b) => rankOf(a) - rankOf(b) || a.route.localeCompare(b.route))
}

/** @param misses worst first */
export function missProblem(host: string, misses: readonly Miss[]): Finding | undefined {
  const [worst] = misses
  if (!worst) return undefined

  const { route, status, regression } = worst
  const { change, sinceMs } = regression
  const others = new Set(misses.map((each) => each.route).filter((each) => each !== route && each !== ALL_PAGES))
  const evidence = [`That affects ${countsText(regression, worst.isUnfollowed ? 'page views' : 'requests')}`]
  if (regression.isLate) evidence.push(WORKED_AT_FIRST)
  if (others.size > 0) evidence.push(`Also affected: ${[...others].slice(0, ROUTES_NAMED_MAX - 1).join(', ')}`)
  const common = { detail: `Since ${change.label}, ${symptomOf(worst)}.`, remedy: change.remedy, sinceMs }

  if (status === CLIENT_LEFT)
    return {
      ...common,
      id: `hanging/${host}`,
      cause: 'route-regressed',
      severity: 'error',
      impact: route === 'GET /' ? 'site-down' : 'site-degraded',
      title: `${route} hangs on ${host}`,
      brief: 'leaves requests unanswered',
      evidence,
    }

  const action = worst.target === undefined ? `returns ${status}` : `redirects to ${worst.target}`
  const words = worst.isUnfollowed
    ? {
        id: `blank/${host}`,
        title: `${route === ALL_PAGES ? 'Pages' : route} may be blank on ${host}`,
        brief: 'may be showing a blank page',
        reason: "A script may fail in the browser. Open the page, and read the browser's console",
      }
    : {
        id: `refusing/${host}`,
        title: `${route} now ${action} on ${host}`,
        brief: `now ${action} for ${route}`,
      }
  return {
    ...common,
    ...words,
    cause: 'route-failing',
    severity: 'warning',
    impact: 'site-degraded',
    evidence: [...evidence, IF_INTENDED],
  }
}

/** Causes come before their effects: a page whose script is missing is also blank. */
function rankOf({ route, status, isUnfollowed }: MissKind): number {
  if (isUnfollowed) return route === ALL_PAGES ? 3 : 2
  return status === CLIENT_LEFT ? 0 : 1
}

function regressionOf(
  { slots, status, resource, isUnfollowed, target }: MissSeries,
  circumstances: Circumstances,
): Regression | undefined {
  // A broken script fails from the start. If visitors stop clicking on later, the cause is elsewhere.
  const late = () => (isUnfollowed ? undefined : lateRegression(slots, circumstances))
  const regression = findRegression(slots, circumstances) ?? late()
  const revision = regression?.change.revision
  if (!regression || !revision || regression.isPending) return undefined

  // Visitors of a broken revision retry, so a return from it looks as if fewer requests followed each page.
  if (isUnfollowed && revision.isReturn) return undefined

  if (target !== undefined && (revision.isReturn || wasUsual(slots, regression, circumstances))) return undefined

  // Nobody intends a route to hang, so that problem outlasts the trial.
  const judgedMs = status === CLIENT_LEFT ? regression.sinceMs : circumstances.nowMs
  if (judgedMs > revision.endedAtMs + TRIAL_MS) return undefined

  if (hasChangedSince(regression.lastMs, circumstances.changes)) return undefined
  if (resource === 'script' && repeatingClients(slots) < CLIENTS_MIN) return undefined

  const ignored = resource || isTotal(regression) ? CLIENTS_MIN - 1 : SUSPECT_CLIENTS_MAX
  return oddsAmongOthers(slots, regression, ignored) >= ODDS.weak ? regression : undefined
}

/** Whether a route redirected there before an earlier change, as when a fix lets visitors sign in again. */
function wasUsual(slots: readonly RouteSlot[], regression: Regression, { changes }: Circumstances): boolean {
  return changes
    .filter(({ endedAtMs }) => endedAtMs < regression.change.startedAtMs)
    .some(
      ({ startedAtMs }) => shareOf(totalOf(slots.filter(({ toMs }) => toMs <= startedAtMs))) >= shareOf(regression) / 2,
    )
}

/** Older counts are too coarse to show again when a route began to hang. */
function stillHanging(
  { status, regression }: Miss,
  slots: readonly RouteSlot[],
  { changes }: Circumstances,
): Regression | undefined {
  const change = changes.find(({ label }) => label === regression.change.label)
  if (status !== CLIENT_LEFT || !change || change.revision?.isWithdrawn) return undefined

  const later = slots.filter(({ fromMs }) => fromMs >= regression.lastMs)
  const hasRecovered = oddsOfRecovery(later, shareOf(regression), regression.shareBefore) >= RECOVERY_ODDS.likely
  const lastMs = later.findLast(({ failures }) => failures > 0)?.toMs ?? regression.lastMs
  return hasRecovered || hasChangedSince(lastMs, changes) ? undefined : { ...regression, change }
}

/** A later change may have ended the misses, and a missing file has no successes that would show it. */
function hasChangedSince(lastMs: number, changes: Circumstances['changes']): boolean {
  return changes.some(({ endedAtMs }) => lastMs < endedAtMs + REPORT_DELAY_MS)
}

/** Compares the time since nearly all requests became misses with the time before, as if a change had come then. */
function lateRegression(slots: readonly RouteSlot[], circumstances: Circumstances): Regression | undefined {
  const workedAt = slots.findLastIndex((slot) => shareOf(slot) < LATE_SHARE_MIN)
  const onsetMs = slots[workedAt]?.toMs
  if (onsetMs === undefined) return undefined

  const change = circumstances.changes.findLast(({ endedAtMs }) => endedAtMs < onsetMs)
  // A first revision has replaced nothing, so it is no more suspect than any other cause.
  if (!change || change.revision?.isFirst || circumstances.outageMs >= change.startedAtMs) return undefined

  // The last slot with successes may also hold the first misses.
  const moved = { ...change, startedAtMs: (slots[workedAt] as RouteSlot).fromMs + 1, endedAtMs: onsetMs }
  const found = findRegression(slots, { ...circumstances, changes: [moved] })
  return found && hasStoppedSucceeding(found) ? { ...found, isLate: true } : undefined
}

/** A tab from before the deploy stops asking for an old script once it is reloaded. */
function repeatingClients(slots: readonly RouteSlot[]): number {
  const visits = slots.flatMap(({ failedClients = [] }) => failedClients)
  return [...Map.groupBy(visits, ([client]) => client).values()].filter(({ length }) => length > 1).length
}

function symptomOf({ route, status, resource, isUnfollowed, target }: MissKind): string {
  if (target !== undefined) return `${route} redirects to ${target}, which it rarely or never did before`
  if (isUnfollowed)
    return `browsers load ${route === ALL_PAGES ? 'its pages' : route}, but no longer send the requests that used to follow`
  if (status === CLIENT_LEFT) return `clients give up waiting for ${route}, which used to respond promptly`
  if (resource) return `the site's own pages request ${route}, which returns ${status}`
  return `${route} returns ${status}, although it used to succeed`
}
