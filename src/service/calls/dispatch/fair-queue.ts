/**
 * A bounded FIFO queue that no single owner can monopolise. When the queue is full, an owner with few items can still add an item. To make
 * room, the owner with the most items loses its newest item.
 */
export class FairQueue<Item> {
  readonly #max: number
  readonly #ownerOf: (item: Item) => string
  readonly #items: Item[] = []
  readonly #counts = new Map<string, number>()

  constructor(max: number, ownerOf: (item: Item) => string) {
    this.#max = max
    this.#ownerOf = ownerOf
  }

  get isFull(): boolean {
    return this.#items.length >= this.#max
  }

  /** @returns the dropped item, which may be the new one; undefined if nothing was dropped */
  push(item: Item): Item | undefined {
    const owner = this.#ownerOf(item)
    const last = this.isFull ? this.#lastOfLargest(owner) : -1
    if (this.isFull && last < 0) return item
    const [displaced] = last < 0 ? [] : this.#items.splice(last, 1)
    if (displaced !== undefined) this.#uncount(displaced)
    this.#items.push(item)
    this.#counts.set(owner, (this.#counts.get(owner) ?? 0) + 1)
    return displaced
  }

  shift(): Item | undefined {
    const item = this.#items.shift()
    if (item !== undefined) this.#uncount(item)
    return item
  }

  /** Removes and returns the items that match the predicate. */
  takeOut(isUnwanted: (item: Item) => boolean): Item[] {
    const unwanted = this.#items.filter(isUnwanted)
    if (unwanted.length === 0) return unwanted
    const left = this.#items.filter((item) => !isUnwanted(item))
    this.#items.splice(0, this.#items.length, ...left)
    for (const item of unwanted) this.#uncount(item)
    return unwanted
  }

  /**
   * Finds the owner with the most items, and returns the index of that owner's newest item.
   * @returns -1 if `owner`, counting the item being added, has at least as many items as every other owner
   */
  #lastOfLargest(owner: string): number {
    let largest = owner
    let max = (this.#counts.get(owner) ?? 0) + 1
    for (const [other, count] of this.#counts) {
      if (count > max) {
        largest = other
        max = count
      }
    }
    return largest === owner ? -1 : this.#items.findLastIndex((item) => this.#ownerOf(item) === largest)
  }

  #uncount(item: Item): void {
    const owner = this.#ownerOf(item)
    const left = (this.#counts.get(owner) ?? 1) - 1
    if (left === 0) this.#counts.delete(owner)
    else this.#counts.set(owner, left)
  }
}
