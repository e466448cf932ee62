import type { ServiceHost } from '../../runtime/index.ts'

export interface ServicePausesNeeds {
  host: Pick<ServiceHost, 'pause'>
  /** Resolves when the node has finished trying to start the service, if it is trying. */
  settled(service: string): Promise<void> | undefined
}

/** Makes requests wait for the services that a hold or a move has stopped on this node. */
export class ServicePauses {
  readonly #needs: ServicePausesNeeds
  readonly #ends = new Map<string, () => void>()

  constructor(needs: ServicePausesNeeds) {
    this.#needs = needs
  }

  /** Call this before the services stop. */
  add(services: readonly string[]): void {
    for (const service of services)
      if (!this.#ends.has(service)) this.#ends.set(service, this.#needs.host.pause(service))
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
