/** Index in its {@link SwapRemoveList}; -1: in none. */
export interface Indexed {
  place: number
}

/**
 * An unordered list whose things know their index, so that removing one costs the same at any length. The array behind it never shrinks:
 * a Set would be reallocated all the time when thousands of things come and go, and its old tables would keep them alive for the garbage
 * collector.
 */
export class SwapRemoveList<Thing extends Indexed> {
  readonly #things: (Thing | undefined)[] = []
  #size = 0

  get size(): number {
    return this.#size
  }

  add(thing: Thing): void {
    thing.place = this.#size++
    this.#things[thing.place] = thing
  }

  /** @returns whether the thing was in the list */
  delete(thing: Thing): boolean {
    const { place } = thing
    if (place < 0) return false
    thing.place = -1
    const last = this.#things[--this.#size] as Thing
    this.#things[this.#size] = undefined
    if (last !== thing) {
      this.#things[place] = last
      last.place = place
    }
    return true
  }

  /** A copy: things may come and go while it is read. */
  list(): Thing[] {
    return this.#things.slice(0, this.#size) as Thing[]
  }
}
