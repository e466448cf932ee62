import { DAY_MS } from '../base/time.ts'
import { RESPONSE_BOUNDS_MS } from './contract/host-traffic.ts'
import {
  CLIENT_LEFT,
  FAILING_ROUTES_MAX,
  missKey,
  type MissStreak,
  type RouteCounts,
  type RouteMisses,
} from './contract/route-traffic.ts'
import { addFailedClient } from './failed-clients.ts'
import { type RouteTable, sumOf } from './route-table.ts'

const STREAKS_MAX = 100
/** It takes this many successes to show that a route works, or that a host's pages have been in use. */
const SUCCESSES_MIN = { route: 5, host: 20 }
const MISSES_PER_SUCCESS_MIN = 9
/** A working route has stray misses too, so this many do not date a streak. */
const STRAY_MISSES = 2
const PROMPT_BUCKETS = RESPONSE_BOUNDS_MS.filter((upToMs) => upToMs <= 1_000).length
const PROMPT_SHARE_MIN = 0.8

interface TrackedStreak extends MissStreak {
  /** Whether the counts from before the streak show that things were different then. */
  isNew: boolean
  successesInRow: number
}

/** Follows the routes of one host for as long as nearly all their requests are misses. */
export class MissStreaks {
  /** The streak with the latest miss comes last. */
  readonly #streaks = new Map<string, TrackedStreak>()
  readonly #watchedSinceMs: number

  constructor(watchedSinceMs: number) {
    this.#watchedSinceMs = watchedSinceMs
  }

  /** @param earlier the host's counts before this report */
  add(report: readonly RouteMisses[], earlier: readonly RouteTable[], nowMs: number): void {
    for (const misses of report) {
      const key = missKey(misses)
      const streak = this.#streaks.get(key) ?? this.#begin(misses, earlier, nowMs)
      if (!streak) continue

      if (!streak.resource && streak.count <= STRAY_MISSES) streak.sinceMs = nowMs
      streak.count += misses.count
      streak.lastMs = nowMs
      streak.successesInRow = 0
      for (const [client] of misses.failedClients ?? []) addFailedClient(streak, client, 1)

      this.#streaks.delete(key)
      this.#streaks.set(key, streak)
    }

    const excess = Math.max(0, this.#streaks.size - STREAKS_MAX)
    for (const key of this.#streaks.keys().take(excess)) this.#streaks.delete(key)
  }

  /** Ends the streaks of the routes that work. It is called after {@link add}, with the same report. */
  addSuccesses(report: RouteCounts, nowMs: number): void {
    const routes = new Map(report)
    for (const [key, streak] of this.#streaks) {
      const successes = routes.get(streak.route)?.successes ?? 0
      streak.successes += successes
      if (streak.lastMs < nowMs) streak.successesInRow += successes

      const isMixed = streak.count < MISSES_PER_SUCCESS_MIN * streak.successes
      const hasRecovered = streak.successesInRow >= SUCCESSES_MIN.route
      if (isMixed || hasRecovered || nowMs - streak.lastMs > DAY_MS) this.#streaks.delete(key)
    }
  }

  /** Returns the streaks with the latest misses. */
  list(): MissStreak[] {
    return [...this.#streaks.values()].filter(({ isNew }) => isNew).slice(-FAILING_ROUTES_MAX)
  }

  #begin(misses: RouteMisses, earlier: readonly RouteTable[], nowMs: number): TrackedStreak | undefined {
    const { route, status, resource } = misses
    const times = { sinceMs: nowMs, lastMs: nowMs, watchedSinceMs: this.#watchedSinceMs }
    const streak = { route, status, count: 0, successes: 0, successesInRow: 0, ...times }
    if (hasWorked(misses, earlier)) return { ...streak, isNew: true }
    if (!resource) return undefined

    // A resource that was missing from the first visits on is remembered, so that it never looks new.
    const ofHost = earlier.reduce((sum, { successes }) => sum + successes, 0)
    return { ...streak, resource, isNew: ofHost >= SUCCESSES_MIN.host }
  }
}

function hasWorked({ route, status }: RouteMisses, earlier: readonly RouteTable[]): boolean {
  const counts = earlier.flatMap((table) => table.get(route) ?? [])
  const { requests, successes = 0, durations } = sumOf(counts.map((traffic) => [route, traffic]))
  if (successes < Math.max(SUCCESSES_MIN.route, requests / 2)) return false

  // Clients leave a long poll too, but that has always been slow.
  const prompt = durations.slice(0, PROMPT_BUCKETS).reduce((sum, count) => sum + count)
  return status !== CLIENT_LEFT || prompt >= PROMPT_SHARE_MIN * requests
}
