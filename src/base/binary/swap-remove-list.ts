/** An item that stores its index in a {@link SwapRemoveList}, or -1 if it is not in a list. */
export interface IndexedItem {
  place: number
}

/**
 * An unordered list with O(1) removal, which is possible because each item stores its own index. The backing array never shrinks. A Set would
 * be reallocated constantly as thousands of items come and go, and each discarded hash table would delay the garbage collection of the items
 * in it.
 */
export class SwapRemoveList<Item extends IndexedItem> {
  readonly #items: (Item | undefined)[] = []
  #size = 0

  get size(): number {
    return this.#size
  }

  add(item: Item): void {
    item.place = this.#size++
    this.#items[item.place] = item
  }

  /** @returns whether the item was in the list */
  delete(item: Item): boolean {
    const { place } = item
    if (place < 0) return false
    item.place = -1
    const last = this.#items[--this.#size] as Item
    this.#items[this.#size] = undefined
    if (last !== item) {
      this.#items[place] = last
      last.place = place
    }
    return true
  }

  /** Returns a clone, so that the list can be modified during iteration. */
  list(): Item[] {
    return this.#items.slice(0, this.#size) as Item[]
  }
}
