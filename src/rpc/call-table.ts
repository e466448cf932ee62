const SLOTS = 1_024

/**
 * Stores open calls by ID in an array, and falls back to a map if the array slot is taken. IDs are sequential, so the slot is free for nearly
 * every call. Using only a map would take a quarter of each call's CPU time. At thousands of calls a second, a map is constantly reallocated,
 * and each discarded clone delays the garbage collection of its calls.
 */
export class CallTable<Call extends { readonly id: number }> {
  readonly #slots: (Call | undefined)[] = []
  readonly #others = new Map<number, Call>()
  #size = 0

  get size(): number {
    return this.#size
  }

  get(id: number): Call | undefined {
    const call = this.#slots[id % SLOTS]
    return call?.id === id ? call : this.#others.get(id)
  }

  /** Adds a call. Its ID must not be in use. */
  add(call: Call): void {
    const slot = call.id % SLOTS
    // Fill the array without gaps, or V8 would turn it into a slow dictionary.
    while (this.#slots.length <= slot) this.#slots.push(undefined)
    if (this.#slots[slot]) this.#others.set(call.id, call)
    else this.#slots[slot] = call
    this.#size++
  }

  /** @returns whether there was such a call */
  delete(id: number): boolean {
    const slot = id % SLOTS
    if (this.#slots[slot]?.id === id) this.#slots[slot] = undefined
    else if (!this.#others.delete(id)) return false
    this.#size--
    return true
  }

  clear(): void {
    this.#slots.length = 0
    this.#others.clear()
    this.#size = 0
  }

  /** Returns a clone, so that the table can be modified during iteration. */
  list(): Call[] {
    return [...this.#slots.filter((call) => call !== undefined), ...this.#others.values()]
  }
}
