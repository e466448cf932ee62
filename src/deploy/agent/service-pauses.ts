import { DAY_MS } from '../../base/time.ts'
import type { ServiceHost } from '../../runtime/index.ts'

export interface ServicePausesNeeds {
  host: Pick<ServiceHost, 'pause' | 'expect'>
  /** Resolves when the node has finished trying to start the service, if it is trying. */
  settled(service: string): Promise<void> | undefined
}

/** Makes requests wait for the services that a hold, a move or a rollout has stopped on this node. */
export class ServicePauses {
  readonly #needs: ServicePausesNeeds
  readonly #ends = new Map<string, () => void>()

  constructor(needs: ServicePausesNeeds) {
    this.#needs = needs
  }

  /** Call this before the services stop. */
  add(services: readonly string[], cause?: 'update'): void {
    const { host } = this.#needs
    for (const service of services.filter((each) => !this.#ends.has(each))) {
      const resume = host.pause(service, cause)
      // The rollout's deadlines end an update, and each call has its own.
      const releaseCalls = cause && host.expect(service, DAY_MS)
      this.#ends.set(service, () => {
        releaseCalls?.()
        resume()
      })
    }
  }

  /** Ends the pauses of all other services, each once it has started again. */
  keepOnly(services: readonly string[]): void {
    for (const [service, end] of this.#ends) {
      if (services.includes(service)) continue
      this.#ends.delete(service)
      void Promise.resolve(this.#needs.settled(service)).then(end, end)
    }
  }
}
