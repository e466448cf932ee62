import { setTimeout as pause } from 'node:timers/promises'
import { Browser, type Gateway, type Page } from './browser.ts'

/** Request statistics for one stage of a benchmark. */
export interface RequestStats {
  requests: number
  /** Number of requests that the browser retried because no gateway had read them. */
  resent: number
  failures: { method: string; host: string; reason: string; sentMs: number; failedMs: number }[]
  latenciesMs: number[]
}

const TICK_MS = 5
/** More would only measure how long a queue gets on a busy machine. */
const IN_FLIGHT_MAX = 64
const BROWSERS = 8

/** Browsers that send requests at a steady rate, up to a limit of requests in flight. Every third request is a POST. */
export class LoadGenerator {
  readonly #perSecond: number
  readonly #hosts: readonly string[]
  readonly #browsers: readonly Browser[]
  readonly #open = new Set<Promise<void>>()
  #visits = emptyStats()
  #resentBefore = 0
  #sent = 0
  #isOver = false

  constructor(gateways: readonly Gateway[], hosts: readonly string[], perSecond: number) {
    this.#perSecond = perSecond
    this.#hosts = hosts
    this.#browsers = Array.from(
      { length: BROWSERS },
      (_, at) => new Browser(gateways, at % 4 < 2 ? 'http' : 'https', at),
    )
  }

  /** Number of requests in flight. */
  get underWay(): number {
    return this.#open.size
  }

  /** Resolves after `stop`, once the last response has arrived. */
  async run(): Promise<void> {
    let due = 0
    for (let lastMs = performance.now(); !this.#isOver; ) {
      await pause(TICK_MS)
      const nowMs = performance.now()
      due = Math.min(IN_FLIGHT_MAX, due + ((nowMs - lastMs) / 1_000) * this.#perSecond)
      lastMs = nowMs
      for (; due >= 1 && this.#open.size < IN_FLIGHT_MAX; due--) this.#send(this.#sent++)
    }
    await Promise.all(this.#open)
    for (const browser of this.#browsers) browser.close()
  }

  /** Waits for the requests in flight, then returns the statistics since the previous call. */
  async take(): Promise<RequestStats> {
    const visits = this.#visits
    const open = [...this.#open]
    this.#visits = emptyStats()
    await Promise.all(open)
    const resent = this.#browsers.reduce((sum, browser) => sum + browser.resent, 0)
    visits.resent = resent - this.#resentBefore
    this.#resentBefore = resent
    return visits
  }

  stop(): void {
    this.#isOver = true
  }

  #send(article: number): void {
    const visits = this.#visits
    const sentMs = performance.now()
    const method = article % 3 === 0 ? 'POST' : 'GET'
    // These divisors produce every combination of method, host and browser type.
    const host = this.#hosts[Math.floor(article / 3) % this.#hosts.length] as string
    const browser = this.#browsers[Math.floor(article / 7) % BROWSERS] as Browser
    visits.requests++
    const visit = fetchAndVerify(browser, {
      method,
      host,
      path: `/${article}`,
      ...(method === 'POST' && { body: `${article}` }),
    })
      .catch(
        (error: Error) =>
          void visits.failures.push({ method, host, reason: error.message, sentMs, failedMs: performance.now() }),
      )
      .then(() => {
        visits.latenciesMs.push(performance.now() - sentMs)
        this.#open.delete(visit)
      })
    this.#open.add(visit)
  }
}

async function fetchAndVerify(browser: Browser, page: Page): Promise<void> {
  const answer = await browser.ask(page)
  const expected = `${page.method} ${page.path} ${page.body ?? ''}`
  if (answer !== expected) throw new Error(`received the response to another request: ${answer.slice(0, 100)}`)
}

function emptyStats(): RequestStats {
  return { requests: 0, resent: 0, failures: [], latenciesMs: [] }
}
