import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import { totalOf } from '../metrics/recent-requests.ts'
import type { RecentChange } from './recent-changes.ts'
import { judgeRoute, type RouteVerdict } from './route-verdict.ts'

/* Decides which of several changes has broken a route, and whether more than one client says so. */

/** With this share of failures, a route counts as failing during a part of its history. */
const FAILING_SHARE = 0.1
/** What must remain of a regression without the client that failed most. */
const OTHER_CLIENTS = { failuresMin: 5, shareMin: 0.2 }

export interface RouteBlame extends RouteVerdict {
  /** Set unless the kind is `failing`. */
  change?: RecentChange
  /** The change before it, if the route had no request in between. */
  alternative?: RecentChange | undefined
}

/** @param changes oldest first. @returns undefined if the route works */
export function blameRoute(
  route: string,
  slots: readonly RouteSlot[],
  { nowMs, changes, outageMs }: { nowMs: number; changes: readonly RecentChange[]; outageMs: number },
): RouteBlame | undefined {
  for (const [index, change] of changes.entries()) {
    const later = changes.slice(index + 1)
    if (change.revision?.isWithdrawn || !hasFailedThroughout(slots, change, later)) continue

    const verdict = judgeRoute(route, slots, { nowMs, change, outageMs })
    if (!verdict || verdict.kind === 'failing') continue
    if (verdict.kind === 'regressed' && !isSteady(slots, verdict)) return judgeRoute(route, slots, { nowMs, outageMs })

    const previous = changes[index - 1]
    const isUntested = previous && slotsBetween(slots, previous.endedAtMs, change.startedAtMs).length === 0
    return { ...verdict, change, alternative: isUntested ? previous : undefined }
  }
  return judgeRoute(route, slots, { nowMs, change: changes.at(-1), outageMs })
}

/**
 * A broken version fails about as often in each third of its requests. A stray error after the change, together with
 * a later outage, adds up to the same share, but has a quiet stretch in between.
 */
function isSteady(slots: readonly RouteSlot[], { sinceMs }: RouteVerdict): boolean {
  const since = slots.filter(({ toMs }) => toMs > sinceMs)
  const total = totalOf(since)

  let requestsSoFar = 0
  const thirds = Map.groupBy(since, ({ requests }) => {
    const third = Math.floor((3 * requestsSoFar) / total.requests)
    requestsSoFar += requests
    return third
  })
  const shareMin = total.failures / total.requests / 2
  return [...thirds.values()].map(totalOf).every(({ requests, failures }) => failures >= shareMin * requests)
}

/** An earlier change is to blame only if the route failed before the next one began, and still fails after the last. */
function hasFailedThroughout(
  slots: readonly RouteSlot[],
  change: RecentChange,
  later: readonly RecentChange[],
): boolean {
  const next = later[0]
  const last = later.at(-1)
  if (!next || !last) return true

  const alone = slotsBetween(slots, change.startedAtMs, next.startedAtMs)
  const hasBegun = isFailing(alone) || isFailing(alone.slice(-1))
  return hasBegun && isFailing(slots.filter(({ fromMs }) => fromMs >= last.endedAtMs))
}

function slotsBetween(slots: readonly RouteSlot[], afterMs: number, untilMs: number): RouteSlot[] {
  return slots.filter(({ toMs }) => toMs > afterMs && toMs <= untilMs)
}

function isFailing(slots: readonly RouteSlot[]): boolean {
  const { requests, failures } = totalOf(slots)
  return failures > 0 && failures >= FAILING_SHARE * requests
}

/**
 * Whether a regression remains without the client that failed most. Merely counting clients would not do, because a
 * few requests of other visitors always fail. Failures whose client is unknown count for nobody.
 */
export function affectsSeveralClients(
  slots: readonly RouteSlot[],
  { sinceMs, shareBefore = 0 }: RouteVerdict,
): boolean {
  const since = slots.filter(({ toMs }) => toMs > sinceMs)
  const byClient = new Map<string, number>()
  for (const [client, count] of since.flatMap(({ failedClients = [] }) => failedClients))
    byClient.set(client, (byClient.get(client) ?? 0) + count)

  // One client often has both an IPv4 and an IPv6 address.
  let ofOthers = 0
  for (const family of Map.groupBy(byClient, ([client]) => client.includes(':')).values()) {
    const counts = family.map(([, count]) => count)
    ofOthers += counts.reduce((sum, count) => sum + count) - Math.max(...counts)
  }

  const { requests, failures } = totalOf(since)
  const share = ofOthers / (ofOthers + requests - failures)
  return ofOthers >= OTHER_CLIENTS.failuresMin && share >= Math.max(OTHER_CLIENTS.shareMin, 2 * shareBefore)
}
