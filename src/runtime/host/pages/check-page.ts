import { backoffMs } from '../../../base/async/backoff.ts'
import { isUsable, isWorse, type PageState } from '../../../base/services/page-state.ts'
import { type Clock, delay } from '../../../base/time.ts'
import type { Visit } from './visit-page.ts'

const RETRY = { minMs: 200, maxMs: 2_000 }
const ATTEMPTS_MIN = 3
const REQUEST_MS_MIN = 5_000
/** If the previous version fails this often too, the cause is elsewhere. One failure may be chance. */
const SHARED_FAILURES = 2
/** Apps, and the proxies in their containers, send these while they start. */
const STARTING: ReadonlySet<number | undefined> = new Set([undefined, 502, 503, 504])

export interface PageCheck {
  visit(timeoutMs: number): Promise<Visit>
  /** Returns the page's state in the previous version. Omitted if there is nothing to compare with. */
  previous?: (() => Promise<PageState | undefined>) | undefined
  isListed: boolean
  /** How long the page may keep failing: with an error, and while the app seems to be starting. A request gets at least `requestMs`. */
  limits: { errorMs: number; startMs: number; requestMs?: number }
  signal: AbortSignal
}

export interface PageOutcome {
  visit: Visit
  /** The state in the previous version, if the page works there and has a flaw here. */
  before?: PageState | undefined
}

/** Visits a page until it works, its time is up, or it turns out to fail in the previous version too. @throws the abort reason */
export async function checkPage(clock: Clock, check: PageCheck): Promise<PageOutcome> {
  const { previous, isListed, limits, signal } = check
  const { requestMs = REQUEST_MS_MIN } = limits
  const deadlineMs = clock.nowMs() + limits.startMs
  let sharedFailures = 0
  let firstErrorMs: number | undefined
  let visit: Visit | undefined
  let before: PageState | undefined

  for (let attempt = 1; ; attempt++) {
    const latest = await check.visit(Math.max(requestMs, deadlineMs - clock.nowMs()))
    // The retries may run into the app's rate limit, which does not mean that the page has recovered.
    if (!visit || !latest.isRateLimited) visit = latest
    if (isFlawless(visit)) return { visit }

    const previousState = await previous?.()
    if (!before || previousState?.status !== 429) before = isUsable(previousState) ? previousState : undefined
    if (!needsRetry(visit, before, isListed)) return { visit, before }

    const failsInBothVersions = previous !== undefined && before === undefined
    if (failsInBothVersions) sharedFailures++
    if (sharedFailures >= SHARED_FAILURES) return { visit }

    const nowMs = clock.nowMs()
    let isOutOfTime = nowMs >= deadlineMs
    if (!seemsToBeStarting(visit)) {
      firstErrorMs ??= nowMs
      if (attempt >= ATTEMPTS_MIN && nowMs - firstErrorMs >= limits.errorMs) isOutOfTime = true
    }
    if (isOutOfTime && !failsInBothVersions) return { visit, before }

    await delay(clock, backoffMs(RETRY, attempt), signal)
  }
}

function isFlawless({ fault, status = 0, brokenAssets }: Visit): boolean {
  return fault === undefined && status < 400 && brokenAssets.length === 0
}

function needsRetry(visit: Visit, before: PageState | undefined, isListed: boolean): boolean {
  // A new 403 is retried: only the app's log tells a blocked host from a new login, and that line may arrive late.
  const isNewlyForbidden = visit.status === 403 && before !== undefined && before.status !== 403
  return visit.fault === 'error' || isNewlyForbidden || isWorse(visit, before, isListed)
}

function seemsToBeStarting({ response: { status, isNotHttp } }: Visit): boolean {
  return !isNotHttp && STARTING.has(status)
}
