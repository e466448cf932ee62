import { isUsable, type PageState } from '../../../base/services/page-state.ts'
import { type CheckedSite, type Page, pageKey, pagesOf, ROLLBACK_VISIT_MS } from '../../../base/services/pages.ts'
import type { Clock } from '../../../base/time.ts'
import type { InstanceSupervisor } from '../instance-supervisor.ts'
import { type PreviousState, visitBefore, type VisitedSite, visitOnce } from './check-pages.ts'

const PREVIOUS_MS_MAX = 10_000
/** Limits the search for the pages of other services that lead to the candidate. */
const NEIGHBOURS = { countMax: 8, visitMs: 2_000 }

export interface PageComparisonNeeds {
  clock: Clock
  siteOf(service: string): CheckedSite | undefined
  /** Returns an instance of a service that gets visitors. */
  serving(service: string): InstanceSupervisor | undefined
}

/** Pages that must be no worse with a new version in the place of the previous one. */
export interface PageComparison {
  running: VisitedSite
  previous: PreviousState
  /** By page key. Lacks the pages that `previous` has found working since the release command. */
  sinceMigration: ReadonlyMap<string, StateSinceMigration>
}

/** The state of a page in the previous version since the release command. It is unknown if that version does not run on this node. */
export type StateSinceMigration = 'broken' | 'unknown'

/** Chooses the pages that a candidate must pass: its own or its proxy's, and those of other services that lead to it. */
export async function planComparisons(
  needs: PageComparisonNeeds,
  site: CheckedSite,
  { isReplacedFirst, signal }: { isReplacedFirst: boolean; signal: AbortSignal },
): Promise<PageComparison[]> {
  const front = site.proxy ?? site.service
  // Another service takes part only if it stays as it is, and the previous version can be visited together with it.
  const hasPrevious = needs.serving(front) !== undefined
  const isAsked = (name: string): boolean => name === front || (hasPrevious && !site.changing?.includes(name))
  const instanceOf: VisitedSite['instanceOf'] = (name) => (isAsked(name) ? needs.serving(name) : undefined)
  const runningSite = (service: string): VisitedSite => {
    const known = needs.siteOf(service)
    return { clock: needs.clock, service, pages: pagesOf(known ?? {}), routes: known?.routes ?? [], instanceOf, signal }
  }

  const own = runningSite(front)
  const others = [...new Set(own.routes.flatMap(({ service }) => service ?? []))]
    .filter((name) => name !== front && instanceOf(name))
    .slice(0, NEIGHBOURS.countMax)
  const neighbours = await Promise.all(others.map((name) => onlyLeadingTo(front, runningSite(name))))

  const isGoneByThen = isReplacedFirst && hasPrevious
  const comparisons = await Promise.all([own, ...neighbours].map((each) => compare(needs, site, each, isGoneByThen)))
  return comparisons.filter(({ running }) => running.pages.length > 0)
}

/** Keeps the pages that redirect to a service, or load an asset from it. */
async function onlyLeadingTo(service: string, site: VisitedSite): Promise<VisitedSite> {
  const leading = new Set<Page>()
  const trace = async (page: Page): Promise<void> => {
    const instanceOf: VisitedSite['instanceOf'] = (name) => {
      if (name !== service) return site.instanceOf(name)
      leading.add(page)
      return undefined
    }
    await visitOnce({ ...site, instanceOf }, page, NEIGHBOURS.visitMs)
  }

  await Promise.all(site.pages.map(trace))
  return { ...site, pages: site.pages.filter((page) => leading.has(page)) }
}

/** @param isGoneByThen whether the previous version stops before the new one is checked */
async function compare(
  needs: PageComparisonNeeds,
  { isRollback, takenOver, migration }: CheckedSite,
  running: VisitedSite,
  isGoneByThen: boolean,
): Promise<PageComparison> {
  const { service, pages } = running
  const sinceMigration = new Map<string, StateSinceMigration>()
  const timeoutMs = isRollback ? ROLLBACK_VISIT_MS : PREVIOUS_MS_MAX
  const stateOf = async (page: Page, visit = visitOnce): Promise<PageState | undefined> => {
    const key = pageKey(page)
    if (takenOver?.hosts.includes(page.host)) return takenOver.states[key]

    const runsHere = running.instanceOf(service) !== undefined
    const state = runsHere ? await visit(running, page, timeoutMs) : reportedState(needs.siteOf(service), page)
    const earlier = migration?.states[key]
    if (earlier && !runsHere) sinceMigration.set(key, 'unknown')
    if (!earlier || state?.fault === undefined || state.fault === earlier.fault) return state

    sinceMigration.set(key, 'broken')
    return earlier
  }
  if (!isGoneByThen && !isRollback) return { running, previous: stateOf, sinceMigration }

  // Visitors are waiting, so only the pages that work are worth a check.
  const states = await Promise.all(pages.map((page) => stateOf(page, visitBefore)))
  const working = pages.filter((_, index) => isUsable(states[index]))
  const previous: PreviousState = isGoneByThen ? async (page) => states[pages.indexOf(page)] : stateOf
  return { running: { ...running, pages: working }, previous, sinceMigration }
}

/** Returns a page's state on the nodes that run the previous version. */
function reportedState(site: CheckedSite | undefined, page: Page): PageState | undefined {
  return site?.states?.[pageKey(page)]
}
