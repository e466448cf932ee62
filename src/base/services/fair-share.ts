/*
 * The rule for everything that projects share: whoever holds the most loses first, and queues take turns. See docs/adr/0070-fair-shares.md.
 */

/** A holder may grow to this multiple of the free capacity. One alone gets 80%, and two get 44% each. */
const FREE_MULTIPLE = 4
/** A member alone gets 90%, so that one project at its limit does not block the member's other projects. */
const MEMBER_FREE_MULTIPLE = 9

/**
 * For a store that evicts: returns the items of the holder with the most, in their given order. Among equals, that of the earliest item wins.
 * @param holderOf returns the holder's names from the outside in, such as a project and then its service
 */
export function largestShare<Item>(
  items: readonly Item[],
  holderOf: (item: Item) => readonly string[],
  sizeOf: (item: Item) => number = () => 1,
): Item[] {
  let left = items.map((item) => ({ item, holder: holderOf(item) }))
  for (let depth = 0; left.some(({ holder }) => holder.length > depth); depth++) {
    const shares = [...Map.groupBy(left, ({ holder }) => holder[depth]).values()]
    const sizes = shares.map((share) => share.reduce((sum, { item }) => sum + sizeOf(item), 0))
    left = shares[sizes.indexOf(sizes.reduce((a, b) => Math.max(a, b)))] ?? []
  }
  return left.map(({ item }) => item)
}

/**
 * For a store that cannot evict: returns how much one holder may have. The limit falls as the store fills, so whoever holds the most is
 * refused first, and room remains for a newcomer (dynamic queue length thresholds; Choudhury and Hahne, 1998).
 * @param used by all holders together
 */
export function shareLimit(used: number, capacity: number): number {
  return FREE_MULTIPLE * (capacity - used)
}

/** Like {@link shareLimit}, for all the projects of one member together. */
export function memberShareLimit(used: number, capacity: number): number {
  return MEMBER_FREE_MULTIPLE * (capacity - used)
}

/** For a queue: serves the projects in rotation, however many items each has. */
export class RoundRobin {
  readonly #order = new Set<string>()
  #last: string | undefined

  /** Returns the first item of the project whose turn it is. */
  next<Item>(waiting: readonly Item[], projectOf: (item: Item) => string): Item | undefined {
    const queues = Map.groupBy(waiting, projectOf)
    for (const project of this.#order) if (!queues.has(project)) this.#order.delete(project)
    for (const project of queues.keys()) if (project !== this.#last) this.#order.add(project)
    if (this.#last !== undefined && queues.has(this.#last)) this.#order.add(this.#last)
    const [project] = this.#order
    if (project === undefined) return undefined
    this.#order.delete(project)
    this.#last = project
    return queues.get(project)?.[0]
  }
}
