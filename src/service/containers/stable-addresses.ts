import { crc32 } from 'node:zlib'
import { addressText, rangeOf } from './free-subnets.ts'

/**
 * Gives a container the address that its predecessor had, because programs such as nginx resolve a name only when they start. Only the
 * addresses of running containers outlive the node process, so the search for a free one starts at a place that the instance's name decides.
 */
export class StableAddresses {
  readonly #subnet: string
  /** The last address of each instance. */
  readonly #reserved = new Map<string, string>()
  /** The address of each container that may exist. */
  readonly #used = new Map<string, string>()

  constructor(subnet: string) {
    this.#subnet = subnet
  }

  /**
   * @param instance a name that the container shares with its predecessors
   * @returns undefined if the engine has to choose
   */
  take(container: string, instance: string, requested?: string): string | undefined {
    const used = new Set(this.#used.values())
    const last = this.#reserved.get(instance)
    const address =
      requested ??
      (last !== undefined && !used.has(last) ? last : undefined) ??
      this.#firstFree(instance, used.union(new Set(this.#reserved.values()))) ??
      this.#firstFree(instance, used)
    if (address === undefined) return undefined
    for (const [other, reserved] of this.#reserved) if (reserved === address) this.#reserved.delete(other)
    this.#reserved.set(instance, address)
    this.#used.set(container, address)
    return address
  }

  release(container: string): void {
    this.#used.delete(container)
  }

  /** Searches the upper half of the subnet, because the engine hands out addresses from the bottom. */
  #firstFree(instance: string, taken: ReadonlySet<string>): string | undefined {
    for (const { start, end } of rangeOf(this.#subnet)) {
      const first = (start + end) / 2
      const count = end - 1 - first
      // Users put gateways and fixed addresses at the top.
      const offset = crc32(instance) % Math.ceil(count / 2)
      for (let step = 0; step < count; step++) {
        const address = addressText(first + ((offset + step) % count))
        if (!taken.has(address)) return address
      }
    }
    return undefined
  }
}
