import { SerialQueue } from '../../base/async/serial-queue.ts'
import { isInChosenRange, REDIRECT_SECONDS } from '../../base/net/port-table.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { type InstanceFacts, type PortRequest, requestRedirects, suspendUnsafeRedirects } from '../../runtime/index.ts'
import { presentsCertificate } from './probe-postgres.ts'

/** Two renewals may be late before a redirect expires. */
const RENEW_MS = (REDIRECT_SECONDS * 1_000) / 3
const PROBE_RETRY_MS = 10_000

/** A local address of a database. */
export interface Redirectable {
  host: string
  port: number
  /** Set if clients may ask for TLS there. The server must then present the same certificate. */
  certificate: string | undefined
  /** Returns the local instance to which the relay would lead every connection now, or the address at which this process takes them. */
  destination: () => { instance: InstanceFacts; port: number } | string | undefined
}

/**
 * Makes the kernel lead new connections from a listener's address straight to a database on this machine, or past the shim to this
 * process. The listener stays open, and gets the connections whenever there is no redirect. See ADR 125.
 */
export class Redirects {
  readonly #clock: Clock
  readonly #listeners = new Map<object, Redirectable>()
  /** Where the table was last told to lead an address, or 0 for nowhere. An earlier node process may have left any entry. */
  readonly #applied = new Map<Redirectable, number | string>()
  /** By run of a server. A run that has failed its probe is probed again later. */
  readonly #probes = new Map<string, { isPassed: boolean; retryAtMs: number; done: Promise<void> }>()
  readonly #requests = new SerialQueue()
  #isRenewalDue = false
  #timer: Timer | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  async start(): Promise<void> {
    if (process.platform !== 'linux') return

    const renew = (): void => void suspendUnsafeRedirects().then(() => this.#apply(true))
    this.#timer = this.#clock.every(RENEW_MS, renew, { coalesce: true })
    await suspendUnsafeRedirects()
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#listeners.clear()
    await this.#apply(false)
  }

  /** Resolves once an app that starts now gets the direct path, if there is one. Idempotent, and never rejects. */
  async add(listener: object, address: Redirectable): Promise<void> {
    if (!this.#timer) return

    if (!this.#listeners.has(listener)) this.#listeners.set(listener, address)
    await this.#apply(false)
    await Promise.all(this.#probes.values().map(({ done }) => done))
  }

  remove(listener: object): void {
    if (this.#listeners.delete(listener)) this.refresh()
  }

  /** Call this when an instance, a permit or a database's role may have changed. */
  refresh(): void {
    if (this.#applied.size > 0 || this.#listeners.size > 0) void this.#apply(false)
  }

  /** Never rejects. @param isRenewal whether to repeat the redirects that have not changed */
  #apply(isRenewal: boolean): Promise<void> {
    this.#isRenewalDue ||= isRenewal
    return this.#requests.runMerged(async () => {
      const renews = this.#isRenewalDue
      this.#isRenewalDue = false

      const current = new Set(this.#listeners.values())
      const runs = new Set<string>()
      const requests: PortRequest[] = []

      for (const address of current.union(this.#applied)) {
        const { host, port } = address
        const to = current.has(address) ? this.#targetOf(address, runs) : 0
        const isChanged = to !== this.#applied.get(address)

        // The table only renews an entry that exists, and keeps its value.
        if (isChanged) requests.push(['unredirect', port, { host }])
        const kind = typeof to === 'string' ? 'redirectToNode' : 'redirect'
        if (to !== 0 && (isChanged || renews)) requests.push([kind, port, { host, to }])

        if (current.has(address)) this.#applied.set(address, to)
        else this.#applied.delete(address)
      }
      for (const run of this.#probes.keys()) if (!runs.has(run)) this.#probes.delete(run)

      if (requests.length > 0) await requestRedirects(requests)
    })
  }

  /** @param runs gets the run whose probe is needed @returns 0 if connections must go to the relay */
  #targetOf({ certificate, destination }: Redirectable, runs: Set<string>): number | string {
    const found = destination()
    if (typeof found === 'string') return found

    const { instance, port = 0 } = found ?? {}
    if (!instance || !isInChosenRange(port)) return 0

    // Only a probe shows whether an engine's published port works behind a redirect.
    if (certificate === undefined) return instance.kind === 'container' ? 0 : port

    const run = `${instance.id} ${instance.startedAtMs} ${port} ${certificate}`
    runs.add(run)
    return this.#hasPassed(run, port, certificate) ? port : 0
  }

  /** Starts a probe if one is due. */
  #hasPassed(run: string, port: number, certificate: string): boolean {
    const known = this.#probes.get(run)
    if (known && (known.isPassed || this.#clock.nowMs() < known.retryAtMs)) return known.isPassed

    const done = presentsCertificate(port, certificate).then((isPassed) => {
      probe.isPassed = isPassed
      return this.#apply(false)
    })
    const probe = { isPassed: false, retryAtMs: this.#clock.nowMs() + PROBE_RETRY_MS, done }
    this.#probes.set(run, probe)
    return false
  }
}
