import type { Logger } from '../base/logging/log.ts'
import type { Clock, Timer } from '../base/time.ts'

/** How long to wait for more services, so that services that start together share one log line. */
const SETTLE_MS = 5_000

/** Logs a warning, once per service, when some of the service's methods do not fit in the node's gossip record. */
export class OmittedMethods {
  readonly #needs: { clock: Clock; log: Logger }
  readonly #named = new Set<string>()
  #left: ReadonlyMap<string, number> = new Map()
  #timer: Timer | undefined

  constructor(needs: { clock: Clock; log: Logger }) {
    this.#needs = needs
  }

  /** @param left number of methods omitted from the record, by service */
  set(left: ReadonlyMap<string, number>): void {
    this.#left = left
    if (this.#timer || [...left.keys()].every((service) => this.#named.has(service))) return
    this.#timer = this.#needs.clock.after(SETTLE_MS, () => {
      this.#timer = undefined
      this.#warn()
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }

  #warn(): void {
    const services = [...this.#left].filter(([service]) => !this.#named.has(service))
    if (services.length === 0) return
    for (const [service] of services) this.#named.add(service)
    this.#needs.log.warning(
      "Too many methods to fit in this node's gossip record (32 KiB). Other nodes will query this node for the omitted methods. Run fewer services on this node, or remove `public: true` from methods that are only called from within their own service",
      { left_out: services.map(([service, count]) => `${service}: ${count} methods`) },
    )
  }
}
