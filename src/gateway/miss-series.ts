import { HOUR_MS, MINUTE_MS } from '../base/time.ts'
import { RESPONSE_BOUNDS_MS } from './contract/host-traffic.ts'
import {
  CLIENT_LEFT,
  FAILING_ROUTES_MAX,
  FOLLOW_UP_MS,
  type MissSeries,
  type RouteMisses,
  type RouteSlot,
} from './contract/route-traffic.ts'
import { type RouteTable, sumOf } from './route-table.ts'

/* Turns a host's misses into counts over time, which the leader compares like those of failures. */

const PROMPT_BUCKETS = RESPONSE_BOUNDS_MS.filter((upToMs) => upToMs <= 1_000).length
const PROMPT_SHARE_MIN = 0.8
/** A missing file has no successes, so it is set against the page views. This many requests stand for one. */
const REQUESTS_PER_PAGE = 10
/** Only the kinds of misses that were seen last are examined. */
const KINDS_MAX = 100
/** The usual redirects vary by chance, which must not rank them above a route that has been failing for a while. */
const REDIRECT_RISE_MIN = 2

/** A host's counts in one interval. Times are relative to now. */
export interface TimedTable extends Pick<RouteSlot, 'fromMs' | 'toMs'> {
  table: RouteTable
}

/** Whether a trial can learn from these misses. A scanner's paths have never worked. @param earlier the host's counts so far */
export function isWorthKeeping(misses: RouteMisses, earlier: readonly RouteTable[]): boolean {
  const { route, status, resource, isUnfollowed, target } = misses
  if (resource || isUnfollowed || target !== undefined) return true

  const counts = earlier.flatMap((table) => table.get(route) ?? [])
  const { successes, durations } = sumOf(counts.map((traffic) => [route, traffic]))

  // Clients leave a long poll too, but that has always been slow.
  const prompt = durations.slice(0, PROMPT_BUCKETS).reduce((sum, count) => sum + count)
  return successes > 0 && (status !== CLIENT_LEFT || prompt >= PROMPT_SHARE_MIN * successes)
}

/** Returns the misses whose share has risen most. */
export function missSeries(tables: readonly TimedTable[]): MissSeries[] {
  const kinds = new Map<string, RouteMisses>()
  for (const { table } of tables.filter(({ toMs }) => toMs > -HOUR_MS).sort((a, b) => b.toMs - a.toMs))
    for (const [key, misses] of table.misses) if (misses.count > 0 && kinds.size < KINDS_MAX) kinds.set(key, misses)

  const ranked = [...kinds].map(([key, { route, status, resource, isUnfollowed, target }]) => {
    const kind = { route, status, resource, isUnfollowed, target }
    const slots = tables.flatMap((table) => slotOf(table, key, kind) ?? [])
    return { series: { ...kind, slots }, rise: riseOf(slots) - (target === undefined ? 0 : REDIRECT_RISE_MIN) }
  })
  ranked.sort((a, b) => b.rise - a.rise)
  return ranked.slice(0, FAILING_ROUTES_MAX).map(({ series }) => series)
}

function slotOf(
  { table, fromMs, toMs }: TimedTable,
  key: string,
  kind: Omit<MissSeries, 'slots'>,
): RouteSlot | undefined {
  const { route, resource, isUnfollowed, target } = kind
  const row = table.misses.get(key)
  if (!row && (isUnfollowed || table.hasDropped(kind))) return undefined

  // A table that has grouped the route no longer has its successes, so the row has a duplicate.
  const ofRoute = (isUnfollowed ? undefined : table.get(route)?.successes) ?? row?.successes ?? 0
  const { count: failures = 0, failedClients } = row ?? {}
  // A redirect is one of its route's successes.
  const others = target === undefined ? ofRoute : ofRoute - failures
  const successes = Math.max(others, resource ? Math.ceil(table.successes / REQUESTS_PER_PAGE) : 0)
  if (successes + failures === 0) return undefined

  const delayMs = isUnfollowed ? FOLLOW_UP_MS : 0
  const times = { fromMs: fromMs - delayMs, toMs: toMs - delayMs }
  return { ...times, requests: successes + failures, failures, ...(failedClients && { failedClients }) }
}

/** Returns by how many misses the last minutes exceed the usual share, in rough standard deviations. */
function riseOf(slots: readonly RouteSlot[]): number {
  const recent = { requests: 0, failures: 0 }
  const earlier = { requests: 1, failures: 0 }
  for (const { toMs, requests, failures } of slots) {
    const counts = toMs > -MINUTE_MS ? recent : earlier
    counts.requests += requests
    counts.failures += failures
  }

  const expected = (recent.requests * earlier.failures) / earlier.requests
  return (recent.failures - expected) / Math.sqrt(expected + 1)
}
