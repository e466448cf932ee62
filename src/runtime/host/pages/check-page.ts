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
  const beganMs = clock.nowMs()
  let sharedFailures = 0
  let firstErrorMs: number | undefined
  for (let attempt = 1; ; attempt++) {
    const response = await check.request(Math.max(REQUEST_MS_MIN, beganMs + limits.startMs - clock.nowMs()))
    const { status, isNotHttp } = response
    if (isWorking(status) && status < 400) return { response }
    const before = [await previous?.()].find(isWorking)
    // Only the app's log tells a blocked host from a new login, and it may arrive late.
    const isNewlyForbidden = status === 403 && before !== undefined && before !== status
    if (isWorking(status) && !isNewlyForbidden) return { response, before }
    const isShared = previous !== undefined && before === undefined
    if (isShared && ++sharedFailures >= SHARED_FAILURES) return { response }
    const nowMs = clock.nowMs()
    const isError = isNotHttp === true || !STARTING.has(status)
    if (isError) firstErrorMs ??= nowMs
    const isOver =
      nowMs - beganMs >= limits.startMs ||
      (isError && attempt >= ATTEMPTS_MIN && nowMs - (firstErrorMs as number) >= limits.errorMs)
    if (isOver && !isShared) return { response, before }
    await delay(clock, backoffMs(RETRY, attempt), signal)
  }
}
