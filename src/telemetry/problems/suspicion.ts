import { type Clock, MINUTE_MS } from '../../base/time.ts'
import { TRIAL_MS, type TrialOutlooks, type TrialRevision } from '../../deploy/contract/trial.ts'
import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import { compare, oddsOfRecovery, SLOT_MS, shareOf } from './comparison.ts'
import type { Crash } from './crash-loops.ts'
import type { ErrorIntervals } from './error-intervals.ts'
import type { Period } from './recent-changes.ts'
import { countsText } from './regression.ts'
import type { ServiceRegressionsNeeds } from './service-regressions.ts'
import type { SiteWatch } from './site-watch.ts'

/* Finds the first signs that a trial will fail, including those from its rollout. They only make `p2p deploy` wait. */

const ODDS_MIN = 10
const FAILURES_MIN = 3
const CRASHES_MIN = 2
/** Without a new failure for this long, there is nothing to wait for. */
const QUIET_MS = 20_000
/** A deploy waits this long for a suspicion to be decided, and a little for the counts that may explain a logged error. */
const DEPLOY_WAITS_MS = { verdict: 2 * MINUTE_MS, counts: 4_000 }

export interface OutlookNeeds extends Pick<ServiceRegressionsNeeds, 'methodCalls'> {
  clock: Pick<Clock, 'wallMs'>
  sites: Pick<SiteWatch, 'changes' | 'hostsOf' | 'failingRoutesOf'>
  errorIntervals: () => Pick<ErrorIntervals, 'slotsOf' | 'hasNewError'>
  crashesOf: (service: string) => readonly Crash[]
}

/** @param services those of the revision's project that should be running */
export async function outlookOf(
  needs: OutlookNeeds,
  revision: TrialRevision,
  services: readonly string[],
): ReturnType<TrialOutlooks['outlook']> {
  const { sites, clock, errorIntervals } = needs
  const passedMs = clock.wallMs() - revision.endedAtMs
  const suspicion = passedMs < TRIAL_MS ? await suspicionOf(needs, revision, services) : undefined
  if (suspicion !== undefined) return { suspicion, isUndecided: passedMs < DEPLOY_WAITS_MS.verdict }

  const hasLogged = (service: string): boolean =>
    errorIntervals().hasNewError(service, revision.startedAtMs) && sites.hostsOf([service]).length > 0
  return { isUndecided: passedMs < DEPLOY_WAITS_MS.counts && revision.services.some(hasLogged) }
}

async function suspicionOf(
  { sites, clock, crashesOf, methodCalls }: OutlookNeeds,
  revision: TrialRevision,
  services: readonly string[],
): Promise<string | undefined> {
  const nowMs = clock.wallMs()
  const changes = sites.changes.of(revision.project, services)
  const change = changes.find((each) => each.revision?.number === revision.number)
  if (!change) return undefined

  const hasOutage = (some: readonly string[]): boolean => sites.changes.outageMs(some) >= change.startedAtMs
  for (const service of revision.services) {
    const crashes = crashesSince(crashesOf(service), change, nowMs)
    if (crashes.length === 0 || hasOutage(services.filter((other) => other !== service))) continue
    return `${service} has crashed ${crashes.length} times. Last reason: ${crashes.at(-1)?.reason ?? 'unknown'}`
  }
  if (hasOutage(services)) return undefined

  for (const { host, route, slots } of await sites.failingRoutesOf(services)) {
    const counts = failuresSince(slots, change, { nowMs, unit: 'requests' })
    if (counts !== undefined) return `${route} is failing on ${host} (${counts})`
  }

  for (const service of services) {
    for (const [method, slots] of methodCalls(service)) {
      const counts = failuresSince(slots, change, { nowMs, unit: 'calls and tasks' })
      if (counts !== undefined) return `${service}/${method} is failing (${counts})`
    }
  }
  return undefined
}

/** Describes the failures that began with a rollout and still continue. @param unit of the counts, such as `requests` */
function failuresSince(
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
function crashesSince(crashes: readonly Crash[], { startedAtMs }: Period, nowMs: number): readonly Crash[] {
  const last = crashes.at(-1)
  if (!last || crashes.length < CRASHES_MIN || crashes.some(({ timeMs }) => timeMs < startedAtMs)) return []

  const isOver = nowMs - last.timeMs > QUIET_MS + last.ranMs
  return isOver || last.cause === 'dependency' ? [] : crashes
}
