import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import { compare, oddsOfRecovery, SLOT_MS, shareOf } from './comparison.ts'
import type { Crash } from './crash-loops.ts'
import type { Period } from './recent-changes.ts'
import { countsText } from './regression.ts'

/* Finds the first signs that a trial will fail, including those from its rollout. They only make `p2p deploy` wait. */

const ODDS_MIN = 10
const FAILURES_MIN = 3
const CRASHES_MIN = 2
/** Without a new failure for this long, there is nothing to wait for. */
const QUIET_MS = 20_000

/** Describes the failures that began with a rollout and still continue. @param unit of the counts, such as `requests` */
export function failuresSince(
  slots: readonly RouteSlot[],
  { startedAtMs, endedAtMs }: Period,
  { nowMs, unit }: { nowMs: number; unit: string },
): string | undefined {
  const first = slots.find(({ toMs, failures }) => toMs > startedAtMs && failures > 0)
  if (!first || first.fromMs > endedAtMs + SLOT_MS) return undefined

  // The new version may have taken over at any time in the first slot that has failures.
  const found = compare(slots, { startedAtMs, endedAtMs: first.fromMs })
  if (!found || found.odds < ODDS_MIN || found.failures < FAILURES_MIN || nowMs - found.lastMs > QUIET_MS)
    return undefined

  const since = slots.filter(({ toMs }) => toMs > first.toMs)
  return oddsOfRecovery(since, shareOf(found), found.shareBefore) < ODDS_MIN ? countsText(found, unit) : undefined
}

/** Returns the crashes since a rollout began, if the service had none before and may still be crashing. */
export function crashesSince(crashes: readonly Crash[], { startedAtMs }: Period, nowMs: number): readonly Crash[] {
  const last = crashes.at(-1)
  if (!last || crashes.length < CRASHES_MIN || crashes.some(({ timeMs }) => timeMs < startedAtMs)) return []

  const isOver = nowMs - last.timeMs > QUIET_MS + (last.ranMs ?? 0)
  return isOver || last.cause === 'dependency' ? [] : crashes
}
