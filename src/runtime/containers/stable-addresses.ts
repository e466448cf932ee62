import { addressText, rangeOf } from './free-subnets.ts'

/** Gives a container the address that its predecessor had, because programs such as nginx resolve a name only when they start. */
export class StableAddresses {
  readonly subnet: string
  /** The last address of each instance. */
  readonly #reserved: Map<string, string>
  /** The address of each container that may exist. */
  readonly #used = new Map<string, string>()

  constructor(subnet: string, reserved: Readonly<Record<string, string>> = {}) {
    this.subnet = subnet
    this.#reserved = new Map(Object.entries(reserved))
  }

  /** The last address of each instance, to be stored. */
  get reserved(): Record<string, string> {
    return Object.fromEntries(this.#reserved)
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
      this.#firstFree(used.union(new Set(this.#reserved.values()))) ??
      this.#firstFree(used)
    if (address === undefined) return undefined
    for (const [other, reserved] of this.#reserved) if (reserved === address) this.#reserved.delete(other)
    this.#reserved.set(instance, address)
    this.#used.set(container, address)
    return address
  }

  release(container: string): void {
    this.#used.delete(container)
  }

  /** Searches from the middle of the subnet, because the engine hands out addresses from the bottom, and users put fixed ones at the top. */
  #firstFree(taken: ReadonlySet<string>): string | undefined {
    for (const { start, end } of rangeOf(this.subnet)) {
      for (let number = (start + end) / 2; number < end - 1; number++) {
        const address = addressText(number)
        if (!taken.has(address)) return address
      }
    }
    return undefined
  }
}
