import { backoffMs } from '../../../base/async/backoff.ts'
import { RpcError } from '../../../base/errors.ts'
import { errorLines, plainLines } from '../../../base/services/error-lines.ts'
import {
  adviceFor,
  type CheckedSite,
  isWorking,
  type LogHint,
  type NodePageReport,
  type Page,
  PAGE_HINTS_MAX,
  type PageResult,
  pagesOf,
} from '../../../base/services/pages.ts'
import { type Clock, delay } from '../../../base/time.ts'
import type { ServiceSpec } from '../../service-spec.ts'
import { appAdvice } from '../../processes/app-advice.ts'
import type { ReadyOptions } from '../all-ready.ts'
import type { InstanceSupervisor } from '../instance-supervisor.ts'
import { checkPage, type PageCheck } from './check-page.ts'
import { pageResult } from './page-result.ts'
import { type PageResponse, requestPage } from './request-page.ts'

/** Time for a first page, which the deployment's deadline can extend. Visitors wait a minute for a service that has stopped first. */
const START_MS = { min: 45_000, max: 600_000 }
/** An app may listen before it has connected to its database. A refusal needs more certainty than a report, which corrects itself. */
const ERROR_MS = { refusal: 8_000, report: 3_000 }
const PREVIOUS_MS_MAX = 10_000
const RECHECK = { minMs: 2_000, maxMs: 20_000 }
/** An app may log its error after it has responded, and a stack trace is held until it is complete. */
const LOG_DELAY_MS = 400
/** A program does not say when it has reloaded, and answers with its old settings until then. */
const RELOAD_MS = 2_000
const LINES_MAX = 100

export interface PoolPagesNeeds {
  clock: Clock
  siteOf(service: string): CheckedSite | undefined
  /** Returns an instance of a service that gets visitors. */
  serving(service: string): InstanceSupervisor | undefined
  onChange(): void
}

/** Checks a new instance. @throws {RpcError} P2P_SERVICE_START_FAILED if it is broken where the previous version works */
export type PageGate = (instance: InstanceSupervisor) => Promise<void>

type Previous = (page: Page) => Promise<number | undefined>
type CheckOptions = Pick<PageCheck, 'limits' | 'signal'> & { previous?: Previous; proxy?: string | undefined }

/** Checks the pages of one service: those of a new version before it gets visitors, and those of the running one until they work. */
export class PoolPages {
  readonly #needs: PoolPagesNeeds
  readonly #pool: { readonly name: string; readonly spec: ServiceSpec }
  /** The check of the running version. `key` says what it covers. */
  #current: { key: string; results: readonly PageResult[] | undefined; abort: AbortController } | undefined
  /** The results of the last gate, which need no second request. */
  #passed: { key: string; results: readonly PageResult[] } | undefined
  #refusal: { generation: number | undefined; error: RpcError } | undefined
  #startMs = START_MS.min

  constructor(needs: PoolPagesNeeds, pool: { readonly name: string; readonly spec: ServiceSpec }) {
    this.#needs = needs
    this.#pool = pool
  }

  report(): NodePageReport | undefined {
    const instance = this.#needs.serving(this.#pool.name)
    if (!this.#current || !instance) return undefined
    const { results } = this.#current
    const { generation = 0 } = this.#pool.spec
    return { generation, results: results ?? [], hints: hintsOf(instance), ...(!results && { isChecking: true }) }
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
    const { candidate, proxy } = this.#needs.siteOf(spec.name) ?? {}
    // A proxy would spread the requests over both versions.
    if (candidate === undefined || candidate !== spec.generation || (proxy && !isReplacedFirst)) return undefined
    if (this.#refusal?.generation === candidate) throw this.#refusal.error
    const all = pagesOf(this.#needs.siteOf(proxy ?? spec.name) ?? {})
    let previous = this.#previousVersion(proxy ?? spec.name, signal)
    let pages = all
    if (isReplacedFirst && this.#needs.serving(proxy ?? spec.name)) {
      const statuses = await Promise.all(
        all.map(async (page) => {
          const status = await previous(page)
          // One failure may be chance, so ask again.
          return isWorking(status) ? status : previous(page)
        }),
      )
      pages = all.filter((_, index) => isWorking(statuses[index]))
      previous = async (page) => statuses[all.indexOf(page)]
    }
    if (pages.length === 0) return undefined
    const limits = { startMs: this.#startMs, errorMs: ERROR_MS.refusal }
    return async (instance) => {
      if (proxy) instance.run?.log?.adviseWith((line) => appAdvice(line, spec, true))
      if (!instance.isWithheld) await delay(this.#needs.clock, RELOAD_MS, signal)
      const checked = await this.#check(instance, pages, { previous, proxy, limits, signal })
      const broken = checked.find(
        ({ result, before }) => result.verdict === 'fails' && before !== undefined && before !== result.status,
      )
      if (broken) {
        this.#refusal = { generation: candidate, error: refusalOf(spec, broken.result, hintsOf(instance)) }
        throw this.#refusal.error
      }
      const results = checked.map(({ result }) => result)
      if (results.every(({ verdict }) => verdict !== 'fails')) this.#passed = { key: keyOf(spec, pages), results }
    }
  }

  /** Call this whenever the instances or the plan may have changed. */
  update(): void {
    const { name, spec } = this.#pool
    const site = this.#needs.siteOf(name)
    const pages = pagesOf(site ?? {})
    // A rollout repeats the check, because other nodes compare the new version with its results.
    const key = keyOf(spec, pages) + (site?.candidate === spec.generation ? '' : (site?.candidate ?? ''))
    if (key === this.#current?.key) return
    const known = this.#current?.key.startsWith(keyOf(spec, pages)) ? this.#current.results : undefined
    this.close()
    if (pages.length === 0 || !this.#needs.serving(name)) return
    const passed = this.#passed?.key === key ? this.#passed.results : undefined
    const current = { key, results: passed ?? known, abort: new AbortController() }
    this.#current = current
    if (passed) this.#passed = undefined
    else void this.#watch(pages, current.abort.signal, (results) => (current.results = results))
  }

  close(): void {
    this.#current?.abort.abort()
    this.#current = undefined
  }

  /** Checks the pages until none fails. It never restarts an instance, or an outage of a database would restart every app. */
  async #watch(pages: readonly Page[], signal: AbortSignal, store: (results: PageResult[]) => void): Promise<void> {
    let limits = { startMs: this.#startMs, errorMs: ERROR_MS.report }
    const results = new Map<string, PageResult>()
    const isOpen = ({ url }: Page): boolean => (results.get(url)?.verdict ?? 'fails') === 'fails'
    for (let round = 1; !signal.aborted; round++) {
      const instance = this.#needs.serving(this.#pool.name)
      // It rejects if the instance is stopped meanwhile.
      const checked =
        instance && (await this.#check(instance, pages.filter(isOpen), { limits, signal }).catch(() => {}))
      if (checked) {
        for (const { result } of checked) results.set(result.url, result)
        store([...results.values()])
        this.#needs.onChange()
        if (!pages.some(isOpen)) return
        limits = { startMs: 0, errorMs: 0 }
      }
      await delay(this.#needs.clock, backoffMs(RECHECK, round), signal).catch(() => {})
    }
  }

  #previousVersion(service: string, signal: AbortSignal): Previous {
    return async (page) => {
      const instance = this.#needs.serving(service)
      if (!instance) return this.#needs.siteOf(service)?.baseline?.[page.url]
      return (await this.#request(instance, page, PREVIOUS_MS_MAX, signal)).status
    }
  }

  async #check(
    instance: InstanceSupervisor,
    pages: readonly Page[],
    { previous, proxy, limits, signal }: CheckOptions,
  ): Promise<{ result: PageResult; before: number | undefined }[]> {
    const { clock } = this.#needs
    const lines: string[] = []
    const unsubscribe = instance.run?.log?.onLine((line) => lines.push(line) > LINES_MAX && lines.shift())
    const request = async (page: Page, timeoutMs: number): Promise<PageResponse> => {
      const failure = await instance.settled(signal)
      if (failure !== undefined) throw new RpcError('P2P_SERVICE_START_FAILED', failure, { service: this.#pool.name })
      const target = proxy === undefined ? instance : this.#needs.serving(proxy)
      // A repeated check makes one attempt, for which a slow page still gets its time.
      const limitMs = limits.startMs === 0 ? this.#startMs : timeoutMs
      return target ? this.#request(target, page, limitMs, signal) : { error: `${proxy} is not running` }
    }
    try {
      const outcomes = await Promise.all(
        pages.map(async (page) => ({
          page,
          ...(await checkPage(clock, {
            request: (timeoutMs) => request(page, timeoutMs),
            previous: previous && (() => previous(page)),
            limits,
            signal,
          })),
        })),
      )
      if (outcomes.some(({ response: { status } }) => !isWorking(status) || status === 403)) {
        await delay(clock, LOG_DELAY_MS, signal)
        // Rails, for one, writes its errors to stdout.
        for (const line of new Set(lines)) if (errorLines([line]).length > 0) instance.run?.log?.advise(line)
      }
      const mask = (text: string): string => instance.mask.text(text)
      return outcomes.map(({ page, response, before }) => ({
        before,
        result: pageResult(page, response, { lines, mask, before }),
      }))
    } finally {
      unsubscribe?.()
    }
  }

  #request(instance: InstanceSupervisor, page: Page, timeoutMs: number, signal: AbortSignal): Promise<PageResponse> {
    return requestPage(this.#needs.clock, () => instance.openWeb(undefined, page.port), page, { timeoutMs, signal })
  }
}

function keyOf({ generation }: ServiceSpec, pages: readonly Page[]): string {
  return JSON.stringify([generation, pages])
}

function hintsOf({ run, mask }: InstanceSupervisor): LogHint[] {
  return (run?.log?.hints ?? [])
    .slice(0, PAGE_HINTS_MAX)
    .map(({ line, advice }) => ({ line: plainLines([mask.text(line)]).join(' '), advice: mask.text(advice) }))
}

function refusalOf({ name }: ServiceSpec, { url, text, status }: PageResult, hints: readonly LogHint[]): RpcError {
  const waited = status === undefined || status === 503 ? 'If the app needs longer to start, raise its deadline' : []
  const sentences = [
    `${url} ${text}`,
    'That page works in the previous version',
    adviceFor(text, hints) ?? waited,
  ].flat()
  return new RpcError('P2P_SERVICE_START_FAILED', sentences.join('. '), { service: name })
}
