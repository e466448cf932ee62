import { HOUR_MS } from '../../base/time.ts'
import { TRIAL_MS } from '../../deploy/contract/trial.ts'
import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import type { Crash } from './crash-loops.ts'
import { type RecentChange, isWithin, type Period } from './recent-changes.ts'

/* Decides from a service's crashes whether they began with a change, and whether a client may have provoked them. */

const CRASHES_MIN = 3
/** The leader takes a while to notice a lost node, which may explain the crashes. */
const SETTLE_MS = 20_000
/** A service that crashed before must crash so much more often that chance is less likely than this. */
const CHANCE_MAX = 1e-5
/** Only crashes in quicker succession than this suggest a fault by their number alone. */
const QUICK_GAP_MS = 60_000
const SLOW_CRASHES_MIN = 5
/** A run has worked if it lasted this long, and this many times as long as each later one. */
const WORKED = { msMin: 30_000, factor: 10 }
/** Runs count as equally long within this tolerance. Very short ones are also what a client in a loop would cause. */
const SAME_UPTIME = { toleranceMs: 1_000, toleranceRatio: 0.1, msMin: 2_000 }
/** A gateway may report a failed request this long before or after the crash is logged. */
const REPORT_DELAY_MS = 5_000

export interface CrashCircumstances {
  nowMs: number
  /** Oldest first. */
  changes: readonly RecentChange[]
  /** The deploys that have not succeeded. The crashes of their instances say nothing about other versions. */
  attempts: readonly Period[]
  /** When a service that it needs was last seen down. That explains the crashes until then. */
  outageMs: number
}

export interface CrashVerdict {
  change: RecentChange
  /** The change before it, if that ran too briefly to show the same fault. */
  alternative: RecentChange | undefined
  /** Oldest first. */
  crashes: readonly Crash[]
}

/** @param all a service's crashes, oldest first. @returns undefined if no change is to blame */
export function judgeCrashes(all: readonly Crash[], circumstances: CrashCircumstances): CrashVerdict | undefined {
  const { nowMs, changes, attempts, outageMs } = circumstances
  const explained = [...attempts, ...withdrawnPeriods(changes)]
  const unexplained = all.filter(({ timeMs }) => !explained.some((period) => isWithin(timeMs, period)))

  for (const [index, change] of changes.entries()) {
    const since = unexplained.filter(({ timeMs }) => timeMs > Math.max(change.endedAtMs, outageMs))
    const crashes = since.filter(({ timeMs }) => timeMs <= change.endedAtMs + TRIAL_MS)
    const [first] = crashes
    if (!first || change.revision?.isWithdrawn || nowMs - first.timeMs < SETTLE_MS) continue
    if (!hasCrashedThroughout(since, changes.slice(index + 1))) continue

    // An outage may last longer than the leader sees it, so its first crashes count here.
    const withOutages = unexplained.filter(({ timeMs }) => timeMs > change.endedAtMs)
    if (!hasSameUptimes(crashes) && suggestsOutage(withOutages)) continue

    // Crashes of another kind, as while it waited for its database, do not make these old. Nor do those of its own rollout.
    const earlier = unexplained.filter(({ timeMs, cause }) => timeMs <= change.endedAtMs && cause === first.cause)
    const ofRollout = earlier.every(({ timeMs }) => timeMs > Math.max(change.startedAtMs, outageMs)) ? earlier : []
    const repeated = [...ofRollout, ...crashes]
    if (!isNewAndRepeated(repeated, earlier.length - ofRollout.length, changes.slice(index))) continue

    const previous = changes[index - 1]
    const isUntested = previous && change.startedAtMs - previous.startedAtMs < first.ranMs
    return { change, crashes: repeated, alternative: isUntested ? previous : undefined }
  }
  return undefined
}

/** Returns the times during which changes ran that are no longer in effect. */
function withdrawnPeriods(changes: readonly RecentChange[]): Period[] {
  return changes.flatMap(({ startedAtMs, revision }) =>
    revision?.isWithdrawn ? { startedAtMs, endedAtMs: revision.withdrawnAtMs ?? Infinity } : [],
  )
}

/** An earlier change is to blame only for crashes that began before the next one, and continue after the last. */
function hasCrashedThroughout(crashes: readonly Crash[], later: readonly RecentChange[]): boolean {
  const next = later[0]
  const last = later.at(-1)
  if (!next || !last) return true

  return crashes.some(({ timeMs }) => timeMs <= next.endedAtMs) && crashes.some(({ timeMs }) => timeMs > last.endedAtMs)
}

/** The leader does not see the outage of a database elsewhere. It shows as a version that ran, and then cannot start. */
function suggestsOutage(crashes: readonly Crash[]): boolean {
  if (crashes.some(({ cause }) => cause === 'dependency')) return true

  const uptimesMs = crashes.filter(({ instance }) => instance === crashes[0]?.instance).map(({ ranMs }) => ranMs)
  const worked = uptimesMs.findLastIndex((ranMs) => ranMs >= WORKED.msMin)
  const later = uptimesMs.slice(worked + 1)
  return later.length > 0 && later.every((ranMs) => (uptimesMs[worked] ?? 0) > WORKED.factor * ranMs)
}

/** @param before the number of crashes in the hour before. @param changes the suspected one, and those after it */
function isNewAndRepeated(crashes: readonly Crash[], before: number, changes: readonly RecentChange[]): boolean {
  if (before === 0 && crashes.some(({ isFinal }) => isFinal)) return true

  const count = repeatCount(crashes, changes)
  if (count < CRASHES_MIN) return false
  const firstMs = (crashes[0] as Crash).timeMs
  const lastMs = (crashes.at(-1) as Crash).timeMs
  // A service that crashes a few times in a row and then runs has met a brief outage.
  if (lastMs - firstMs < SETTLE_MS && !hasSameUptimes(crashes)) return false

  if (before === 0)
    return count >= SLOW_CRASHES_MIN || hasSameUptimes(crashes) || lastMs - firstMs < (count - 1) * QUICK_GAP_MS

  // This is an upper bound of the Poisson probability of so many crashes at the earlier rate.
  const expected = (before * (lastMs - (changes[0] as RecentChange).startedAtMs)) / HOUR_MS
  let chance = 1
  for (let nth = 1; nth <= count; nth++) chance *= expected / nth
  return before < CRASHES_MIN && chance < CHANCE_MAX
}

/** Counts the crashes of the worst instance of each version, so that one incident does not count once per instance. */
function repeatCount(crashes: readonly Crash[], changes: readonly RecentChange[]): number {
  const byVersion = Map.groupBy(crashes, ({ timeMs }) => changes.findLast(({ startedAtMs }) => startedAtMs < timeMs))
  let count = 0
  for (const some of byVersion.values()) {
    const byInstance = Map.groupBy(some, ({ instance }) => instance)
    count += Math.max(...byInstance.values().map(({ length }) => length))
  }
  return count
}

/** Whether every run, including the first, crashed equally long after its start. */
function hasSameUptimes(crashes: readonly Crash[]): boolean {
  const uptimesMs = crashes.map(({ ranMs }) => ranMs)
  const shortestMs = Math.min(...uptimesMs)
  if (crashes.length < CRASHES_MIN || shortestMs < SAME_UPTIME.msMin) return false

  const toleranceMs = Math.max(SAME_UPTIME.toleranceMs, SAME_UPTIME.toleranceRatio * shortestMs)
  return Math.max(...uptimesMs) - shortestMs <= toleranceMs
}

/**
 * Whether one client may have caused the crashes. Its requests may have succeeded, or have queued a job for a worker, so
 * only crashes that follow the service's own clock are above suspicion.
 * @param slots of all failing routes that lead to the service's project
 */
export function mayBeProvoked(crashes: readonly Crash[], slots: readonly RouteSlot[]): boolean {
  if (!hasSameUptimes(crashes)) return true

  // The request that caused the latest crash may not have been reported yet.
  const clientsAtCrashes = crashes.slice(0, -1).map(({ timeMs }) => {
    const near = slots.filter(
      ({ fromMs, toMs }) => fromMs - REPORT_DELAY_MS <= timeMs && timeMs <= toMs + REPORT_DELAY_MS,
    )
    return new Set(near.flatMap(({ failedClients = [] }) => failedClients.map(([client]) => client)))
  })
  return clientsAtCrashes.reduce((common, clients) => common.intersection(clients)).size > 0
}
