import { backoffMs } from '../../../base/async/backoff.ts'
import { isWorking } from '../../../base/services/pages.ts'
import { type Clock, delay } from '../../../base/time.ts'
import type { PageResponse } from './request-page.ts'

const RETRY = { minMs: 200, maxMs: 2_000 }
const ATTEMPTS_MIN = 3
const REQUEST_MS_MIN = 5_000
/** If the previous version fails this often too, the cause is elsewhere. One failure may be chance. */
const SHARED_FAILURES = 2
/** Apps, and the proxies in their containers, send these while they start. */
const STARTING: ReadonlySet<number | undefined> = new Set([undefined, 502, 503, 504])

export interface PageCheck {
  request(timeoutMs: number): Promise<PageResponse>
  /** Returns the previous version's status for the page. Omitted if there is nothing to compare with. */
  previous?: (() => Promise<number | undefined>) | undefined
  /** How long the page may keep failing: with an error, and while the app seems to be starting. */
  limits: { errorMs: number; startMs: number }
  signal: AbortSignal
}

export interface PageOutcome {
  response: PageResponse
  /** The status in the previous version, if it works there and has an error status here. */
  before?: number | undefined
}

/** Requests a page until it works, its time is up, or it turns out to fail in the previous version too. @throws the abort reason */
export async function checkPage(clock: Clock, check: PageCheck): Promise<PageOutcome> {
  const { previous, limits, signal } = check
  const deadlineMs = clock.nowMs() + limits.startMs
  let sharedFailures = 0
  let firstErrorMs: number | undefined

  for (let attempt = 1; ; attempt++) {
    const timeoutMs = Math.max(REQUEST_MS_MIN, deadlineMs - clock.nowMs())
    const response = await check.request(timeoutMs)
    const { status } = response
    if (isWorking(status) && status < 400) return { response }

    const previousStatus = await previous?.()
    const before = isWorking(previousStatus) ? previousStatus : undefined
    // A new 403 is retried: only the app's log tells a blocked host from a new login, and that line may arrive late.
    const isNewlyForbidden = status === 403 && before !== undefined && before !== 403
    if (isWorking(status) && !isNewlyForbidden) return { response, before }

    const failsInBothVersions = previous !== undefined && before === undefined
    if (failsInBothVersions) sharedFailures++
    if (sharedFailures >= SHARED_FAILURES) return { response }

    const nowMs = clock.nowMs()
    let isOutOfTime = nowMs >= deadlineMs
    if (!seemsToBeStarting(response)) {
      firstErrorMs ??= nowMs
      if (attempt >= ATTEMPTS_MIN && nowMs - firstErrorMs >= limits.errorMs) isOutOfTime = true
    }
    if (isOutOfTime && !failsInBothVersions) return { response, before }

    await delay(clock, backoffMs(RETRY, attempt), signal)
  }
}

function seemsToBeStarting({ status, isNotHttp }: PageResponse): boolean {
  return !isNotHttp && STARTING.has(status)
}
