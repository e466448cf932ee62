import { errorLines, plainLines } from '../../../base/services/error-lines.ts'
import { isWorse, type PageState } from '../../../base/services/page-state.ts'
import {
  type CheckedPage,
  type LogHint,
  type Page,
  PAGE_HINTS_MAX,
  pageKey,
  type SiteRoute,
  type VisitRequest,
} from '../../../base/services/pages.ts'
import { type Clock, delay } from '../../../base/time.ts'
import type { InstanceSupervisor } from '../instance-supervisor.ts'
import { checkPage, type PageCheck, type PageOutcome } from './check-page.ts'
import { pageResult } from './page-result.ts'
import { requestPage } from './request-page.ts'
import { type Visit, type VisitNeeds, visitPage } from './visit-page.ts'

/** An app may log its error after it has responded, and a stack trace is held until it is complete. */
const LOG_DELAY_MS = 400
const LINES_MAX = 100
/** As many as a browser opens. The pages of a check share them, but each gets at least one. */
const CONNECTIONS = 6

/** Some pages of one service, and the instances that answer for them. */
export interface VisitedSite {
  clock: Clock
  service: string
  pages: readonly Page[]
  routes: readonly SiteRoute[]
  /** Returns undefined for a service that is not to be asked. */
  instanceOf: (service: string) => InstanceSupervisor | undefined
  signal: AbortSignal
}

export type PreviousState = (page: Page) => Promise<PageState | undefined>

interface CheckOptions extends Pick<PageCheck, 'limits'> {
  /** The instance whose log explains a failure. */
  subject: InstanceSupervisor | undefined
  previous?: PreviousState
  /** Runs before each attempt, and may end the check by throwing. */
  beforeVisit?: () => Promise<void>
}

export function visitOnce(site: VisitedSite, page: Page, timeoutMs: number): Promise<Visit> {
  const { clock, service, routes, pages, instanceOf } = site
  const request: VisitNeeds['request'] = async (name, sent) => {
    const instance = instanceOf(name)
    // Each request listens to a signal of its own, because Node.js warns about many listeners on one.
    return instance && requestPage(clock, instance, sent, AbortSignal.any([site.signal]))
  }
  const concurrency = Math.ceil(CONNECTIONS / pages.length)
  return visitPage({ clock, request }, page, { service, routes, timeoutMs, concurrency })
}

/** Visits a page that is about to change. One error may be chance, so it asks again, unless that would mean another wait. */
export async function visitBefore(site: VisitedSite, page: Page, timeoutMs: number): Promise<Visit> {
  const deadlineMs = site.clock.nowMs() + timeoutMs
  const visit = await visitOnce(site, page, timeoutMs)
  const leftMs = deadlineMs - site.clock.nowMs()
  return visit.fault === 'error' && leftMs > 0 ? visitOnce(site, page, leftMs) : visit
}

/** Visits each page until its outcome is certain, and words the results. */
export async function checkPages(site: VisitedSite, options: CheckOptions): Promise<CheckedPage[]> {
  const { clock, pages, signal } = site
  const { subject, previous, beforeVisit, limits } = options
  const asked = new Set([subject])
  const instanceOf: VisitedSite['instanceOf'] = (name) => {
    const instance = site.instanceOf(name)
    asked.add(instance)
    return instance
  }
  const check = async (page: Page): Promise<PageOutcome & { page: Page }> => {
    const visit = async (timeoutMs: number): Promise<Visit> => {
      await beforeVisit?.()
      return visitOnce({ ...site, instanceOf }, page, timeoutMs)
    }
    const compared = { previous: previous && (() => previous(page)), isListed: page.isListed }
    return { page, ...(await checkPage(clock, { ...compared, visit, limits, signal })) }
  }

  const lines: string[] = []
  const unsubscribe = subject?.run?.log?.onLine((line) => lines.push(line) > LINES_MAX && lines.shift())
  try {
    const outcomes = await Promise.all(pages.map(check))
    if (outcomes.some(({ visit }) => visit.fault === 'error' || visit.status === 403)) {
      await delay(clock, LOG_DELAY_MS, signal)
      // Rails, for one, writes its errors to stdout.
      for (const line of new Set(lines)) if (errorLines([line]).length > 0) subject?.run?.log?.advise(line)
    }

    const mask = (text: string): string => [...asked].reduce((masked, each) => each?.mask.text(masked) ?? masked, text)
    return outcomes.map(({ page, visit, before }) => {
      const result = pageResult(page, visit, { lines, mask, before })
      const isNewlyBlocked = result.verdict === 'fails' && visit.status === 403 && (before?.status ?? 403) !== 403
      return { result, state: stateOf(visit), isWorse: isNewlyBlocked || isWorse(visit, before, page.isListed) }
    })
  } finally {
    unsubscribe?.()
  }
}

/** Visits running services for the leader. */
export async function visitForLeader(
  needs: Pick<VisitedSite, 'clock' | 'instanceOf' | 'signal'>,
  { before, limitMs, ...request }: VisitRequest,
): Promise<CheckedPage[]> {
  const site: VisitedSite = { ...needs, ...request }
  if (before) {
    const previous: PreviousState = async (page) => before[pageKey(page)]
    const limits = { startMs: limitMs, errorMs: limitMs / 2 }
    return checkPages(site, { subject: site.instanceOf(site.service), previous, limits })
  }

  // Only the states of a first visit are used, so it does not wait for the app's log to explain them.
  const visitFirst = async (page: Page): Promise<CheckedPage> => {
    const state = stateOf(await visitBefore(site, page, limitMs))
    const verdict = state.fault === 'error' ? 'fails' : 'works'
    return { result: { url: page.url, host: page.host, verdict, text: '' }, state, isWorse: false }
  }
  return Promise.all(site.pages.map(visitFirst))
}

export function hintsOf({ run, mask }: InstanceSupervisor): LogHint[] {
  return (run?.log?.hints ?? [])
    .slice(0, PAGE_HINTS_MAX)
    .map(({ line, advice }) => ({ line: plainLines([mask.text(line)]).join(' '), advice: mask.text(advice) }))
}

function stateOf({ status, fault, excusedAssets }: Visit): PageState {
  return { status, fault, excusedAssets }
}
