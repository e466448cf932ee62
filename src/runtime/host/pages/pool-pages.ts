import { backoffMs } from '../../../base/async/backoff.ts'
import { RpcError } from '../../../base/errors.ts'
import {
  adviceFor,
  type CheckedPage,
  type CheckedSite,
  type LogHint,
  type NodePageReport,
  overrideAdvice,
  type Page,
  pageKey,
  type PageResult,
  pagesOf,
  statesOf,
} from '../../../base/services/pages.ts'
import { delay } from '../../../base/time.ts'
import type { ServiceSpec } from '../../service-spec.ts'
import { appAdvice } from '../../processes/app-advice.ts'
import type { ReadyOptions } from '../all-ready.ts'
import type { InstanceSupervisor } from '../instance-supervisor.ts'
import type { PageCheck } from './check-page.ts'
import { checkPages, hintsOf, type PreviousState, type VisitedSite } from './check-pages.ts'
import { type PageComparisonNeeds, planComparisons, type StateSinceMigration } from './plan-comparisons.ts'

/** Time for a first page, which the deployment's deadline can extend. Visitors wait a minute for a service that has stopped first. */
const START_MS = { min: 45_000, max: 600_000 }
/** An app may listen before it has connected to its database. A refusal needs more certainty than a report, which corrects itself. */
const ERROR_MS = { refusal: 8_000, report: 3_000 }
/** A service that has been running needs no time to start. */
const RUNNING_LIMITS = { startMs: 1_000, errorMs: 0, requestMs: 10_000 }
const RECHECK = { minMs: 2_000, maxMs: 20_000 }
/** A program does not say when it has reloaded, and answers with its old settings until then. */
const RELOAD_MS = 2_000

export interface PoolPagesNeeds extends PageComparisonNeeds {
  onChange(): void
}

/** Checks a new instance. @throws {RpcError} P2P_SERVICE_START_FAILED if it is broken where the previous version works */
export type PageGate = (instance: InstanceSupervisor) => Promise<void>

/** The check of the running version. */
interface Watch {
  /** Says what the check covers. */
  key: string
  pages: readonly Page[]
  checked: readonly CheckedPage[] | undefined
  /** What is reported until `checked` is known, so that a problem does not end just because it is checked again. */
  failing?: readonly CheckedPage[]
  abort: AbortController
}

/** Checks the pages of one service: those of a new version before it gets visitors, and those of the running one until they work. */
export class PoolPages {
  readonly #needs: PoolPagesNeeds
  readonly #pool: { readonly name: string; readonly spec: ServiceSpec }
  #current: Watch | undefined
  /** The results of the last gate, which need no second visit. */
  #passed: Pick<Watch, 'key' | 'checked'> | undefined
  #refusal: { generation: number | undefined; error: RpcError } | undefined
  #startMs = START_MS.min
  #plannedGeneration: number | undefined
  #rechecks = 0

  constructor(needs: PoolPagesNeeds, pool: { readonly name: string; readonly spec: ServiceSpec }) {
    this.#needs = needs
    this.#pool = pool
  }

  report(): NodePageReport | undefined {
    const instance = this.#needs.serving(this.#pool.name)
    if (!this.#current || !instance) return undefined

    const { checked, failing = [] } = this.#current
    return {
      generation: this.#pool.spec.generation ?? 0,
      results: (checked ?? failing).map(({ result }) => result),
      states: statesOf(checked ?? []),
      hints: hintsOf(instance),
      rechecks: this.#rechecks,
      ...(!checked && { isChecking: true }),
    }
  }

  /**
   * Call this before the previous version is touched.
   * @param isReplacedFirst whether that version will be gone by the time of the check
   * @returns undefined if the version needs no check
   * @throws {RpcError} the earlier refusal of this version, so that a retry does not stop the working one again
   */
  async gate(spec: ServiceSpec, isReplacedFirst: boolean, options: ReadyOptions): Promise<PageGate | undefined> {
    const { signal = new AbortController().signal, readyTimeoutMs = 0 } = options
    this.#startMs = Math.min(START_MS.max, Math.max(START_MS.min, readyTimeoutMs))
    const site = this.#needs.siteOf(spec.name)
    if (site?.candidate === undefined || site.candidate !== spec.generation) return undefined
    // A proxy would spread the requests over both versions.
    if (site.proxy && !isReplacedFirst) return undefined
    if (this.#refusal?.generation === site.candidate) throw this.#refusal.error

    const comparisons = await planComparisons(this.#needs, site, { isReplacedFirst, signal })
    if (comparisons.length === 0) return undefined

    return async (instance) => {
      if (site.proxy) instance.run?.log?.adviseWith((line) => appAdvice(line, spec, true))
      if (!instance.isWithheld) await delay(this.#needs.clock, RELOAD_MS, signal)

      const limits = { startMs: this.#startMs, errorMs: ERROR_MS.refusal }
      for (const { running, previous, sinceMigration } of comparisons) {
        const instanceOf: VisitedSite['instanceOf'] = (name) =>
          name === spec.name ? instance : running.instanceOf(name)
        const checked = await this.#check({ ...running, instanceOf }, instance, { previous, limits })
        const broken = checked.find(({ isWorse }) => isWorse)?.result
        if (broken) {
          const error = refusalOf(site, broken, hintsOf(instance), sinceMigration.get(pageKey(broken)))
          this.#refusal = { generation: site.candidate, error }
          throw error
        }

        const isOwn = running.service === spec.name
        if (isOwn && !checked.some(isFailing)) this.#passed = { key: keyOf(spec, running.pages), checked }
      }
    }
  }

  /** Call this whenever the instances or the plan may have changed. */
  update(): void {
    const { name, spec } = this.#pool
    const site = this.#needs.siteOf(name)
    const { candidate = spec.generation, generation } = site ?? {}
    const isRedeployed = generation !== this.#plannedGeneration
    this.#plannedGeneration = generation

    // A rollout repeats the check, because other nodes compare the new version with its results.
    const pages = pagesOf(site ?? {})
    const key = keyOf(spec, pages) + (candidate === spec.generation ? '' : candidate)
    if (key === this.#current?.key) {
      if (isRedeployed) this.recheck()
      return
    }

    const known = this.#current?.key.startsWith(keyOf(spec, pages)) ? this.#current.checked : undefined
    this.close()
    if (pages.length === 0 || !this.#needs.serving(name)) return

    const passed = this.#passed?.key === key ? this.#passed.checked : undefined
    this.#current = { key, pages, checked: passed ?? known, abort: new AbortController() }
    if (passed) this.#passed = undefined
    else void this.#watch(this.#current, { startMs: this.#startMs, errorMs: ERROR_MS.report })
  }

  /** Discards the results, and visits the pages again. @returns the `rechecks` of the reports that follow */
  recheck(): number {
    const earlier = this.#current
    if (!earlier?.checked) return this.#rechecks

    this.close()
    this.#rechecks++
    this.#current = {
      ...earlier,
      checked: undefined,
      failing: earlier.checked.filter(isFailing),
      abort: new AbortController(),
    }
    void this.#watch(this.#current, RUNNING_LIMITS)
    this.#needs.onChange()
    return this.#rechecks
  }

  close(): void {
    this.#current?.abort.abort()
    this.#current = undefined
  }

  /** Checks the pages until none fails. It never restarts an instance, or an outage of a database would restart every app. */
  async #watch(watch: Watch, firstLimits: PageCheck['limits']): Promise<void> {
    const { clock } = this.#needs
    const { name: service } = this.#pool
    const { signal } = watch.abort
    const latest = new Map<string, CheckedPage>()
    let limits = firstLimits
    let { pages } = watch

    for (let round = 1; !signal.aborted; round++) {
      const instance = this.#needs.serving(service)
      const { routes = [] } = this.#needs.siteOf(service) ?? {}
      // These results describe this service, so the faults of others stay out of them.
      const instanceOf: VisitedSite['instanceOf'] = (name) => (name === service ? instance : undefined)
      const site: VisitedSite = { clock, service, pages, routes, instanceOf, signal }
      // It rejects if the instance is stopped meanwhile.
      const checked = instance && (await this.#check(site, instance, { limits }).catch(() => {}))
      if (checked) {
        for (const each of checked) latest.set(each.result.url, each)
        watch.checked = [...latest.values()]
        this.#needs.onChange()

        pages = pages.filter(({ url }) => isFailing(latest.get(url)))
        if (pages.length === 0) return
        // A repeated check makes one attempt, for which a slow page still gets its time.
        limits = { startMs: 0, errorMs: 0, requestMs: this.#startMs }
      }
      await delay(clock, backoffMs(RECHECK, round), signal).catch(() => {})
    }
  }

  #check(
    site: VisitedSite,
    subject: InstanceSupervisor,
    options: { limits: PageCheck['limits']; previous?: PreviousState },
  ): Promise<CheckedPage[]> {
    const beforeVisit = async (): Promise<void> => {
      const failure = await subject.settled(site.signal)
      if (failure !== undefined) throw new RpcError('P2P_SERVICE_START_FAILED', failure, { service: this.#pool.name })
    }
    return checkPages(site, { ...options, subject, beforeVisit })
  }
}

function keyOf({ generation }: ServiceSpec, pages: readonly Page[]): string {
  return JSON.stringify([generation, pages])
}

function isFailing(page: CheckedPage | undefined): boolean {
  return page?.result.verdict === 'fails'
}

function refusalOf(
  { service, isRollback = false, migration }: CheckedSite,
  { url, text, status }: PageResult,
  hints: readonly LogHint[],
  sinceMigration: StateSinceMigration | undefined,
): RpcError {
  const waited = status === undefined || status === 503 ? 'If the app needs longer to start, raise its deadline' : []
  const comparison = `That page ${sinceMigration ? 'worked' : 'works'} in the ${isRollback ? 'current' : 'previous'} version`
  const advice = [comparison, adviceFor(text, hints) ?? waited, overrideAdvice(isRollback)].flat()
  if (sinceMigration === 'unknown' && migration)
    advice.push(`If it also fails once that version runs again, the data is the cause: ${migration.advice}`)

  const sentences = [`${url} ${text}`, sinceMigration === 'broken' && migration ? migration.advice : advice].flat()
  return new RpcError('P2P_SERVICE_START_FAILED', sentences.join('. '), { service })
}
