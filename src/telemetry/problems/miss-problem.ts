import { TRIAL_MS } from '../../deploy/contract/trial.ts'
import { CLIENT_LEFT, type MissStreak } from '../../gateway/contract/route-traffic.ts'
import type { Finding } from '../contract/problem.ts'
import type { RecentChange } from './recent-changes.ts'
import { sentence } from './wording.ts'

/* Decides whether a revision has left routes hanging, refusing requests or missing. None of that fails its trial. */

const CLIENTS_MIN = 3
const MISSES_MIN = 8
const LASTED_MS_MIN = 20_000
/** Misses that are reported this soon after a change may be those of the version before it. */
const REPORT_DELAY_MS = 5_000
const ROUTES_NAMED_MAX = 3

interface Circumstances {
  nowMs: number
  /** Oldest first. */
  changes: readonly RecentChange[]
  outageMs: number
}

export function missProblem(
  host: string,
  streaks: readonly MissStreak[],
  circumstances: Circumstances,
): Finding | undefined {
  const blamed = streaks.filter(isConvincing).flatMap((streak) => {
    const change = changeBehind(streak, circumstances)
    return change ? { ...streak, change } : []
  })
  blamed.sort((a, b) => Number(isHanging(b)) - Number(isHanging(a)) || a.route.localeCompare(b.route))
  const [worst] = blamed
  if (!worst) return undefined

  const { route, status, count, successes, failedClients = [], change, sinceMs } = worst
  const others = new Set(blamed.filter((each) => each.change === change).map((each) => each.route))
  others.delete(route)
  const evidence = `${count} of ${count + successes} requests, from at least ${failedClients.length} clients`
  const sentences = [`Since ${change.label}, ${symptomOf(worst)} (${evidence})`]
  if (others.size > 0) sentences.push(`Also affected: ${[...others].slice(0, ROUTES_NAMED_MAX - 1).join(', ')}`)
  const detail = sentences.map(sentence).join(' ')

  if (isHanging(worst))
    return {
      id: `hanging/${host}`,
      cause: 'route-regressed',
      severity: 'error',
      impact: route === 'GET /' ? 'site-down' : 'site-degraded',
      title: `${route} hangs on ${host}`,
      brief: 'leaves requests unanswered',
      detail,
      remedy: change.remedy,
      sinceMs,
    }

  return {
    id: `refusing/${host}`,
    cause: 'route-failing',
    severity: 'warning',
    impact: 'site-degraded',
    title: `${route} now returns ${status} on ${host}`,
    brief: `now returns ${status} for ${route}`,
    detail: `${detail} If that is intended, ignore this warning, which ends with the revision's trial.`,
    remedy: change.remedy,
    sinceMs,
  }
}

function isHanging({ status }: MissStreak): boolean {
  return status === CLIENT_LEFT
}

function isConvincing({ count, failedClients = [], sinceMs, lastMs, resource }: MissStreak): boolean {
  if (count < MISSES_MIN || lastMs - sinceMs < LASTED_MS_MIN) return false

  // A tab from before the deploy stops asking for an old script once it is reloaded.
  const clients = resource === 'script' ? failedClients.filter(([, times]) => times > 1) : failedClients
  return clients.length >= CLIENTS_MIN
}

/** Returns the revision during whose trial the streak began, unless a later change may have ended the streak. */
function changeBehind(streak: MissStreak, { nowMs, changes, outageMs }: Circumstances): RecentChange | undefined {
  const change = changes.findLast(({ startedAtMs }) => startedAtMs <= streak.sinceMs)
  if (!change?.revision || change.revision.isWithdrawn) return undefined
  if (Math.max(outageMs, streak.watchedSinceMs) >= change.startedAtMs) return undefined
  if (changes.some(({ endedAtMs }) => streak.lastMs < endedAtMs + REPORT_DELAY_MS)) return undefined

  // Nobody intends a route to hang, so that problem outlasts the trial.
  const judgedMs = isHanging(streak) ? streak.sinceMs : nowMs
  return judgedMs < change.revision.endedAtMs + TRIAL_MS ? change : undefined
}

function symptomOf(streak: MissStreak): string {
  const { route, status, resource } = streak
  if (isHanging(streak)) return `clients give up waiting for ${route}, which used to respond promptly`
  if (resource) return `the site's own pages request ${route}, which returns ${status}`
  return `${route} returns ${status}, although it used to succeed`
}
