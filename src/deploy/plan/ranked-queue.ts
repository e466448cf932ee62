import type { NodeCapacity } from './node-capacity.ts'

/** A node with the values that decide whether it gets the next instance. */
export interface RankedNode {
  room: NodeCapacity
  /** Number of instances of the service on the node. */
  count: number
  /** See `DataRank`. */
  data: number
  /** Number of the databases that the service uses on the node. */
  databases: number
  load: number
  tie: number
}

/** Compares two nodes. @returns a negative number if the first is the better choice for another instance */
export function compareRank(a: RankedNode, b: RankedNode): number {
  return a.count - b.count || a.data - b.data || b.databases - a.databases || a.load - b.load || a.tie - b.tie
}

/** Queue of nodes, best candidate first. */
export class RankedQueue {
  readonly #sorted: RankedNode[]

  constructor(ranked: RankedNode[]) {
    this.#sorted = ranked.sort(compareRank)
  }

  get best(): RankedNode | undefined {
    return this.#sorted[0]
  }

  take(): RankedNode | undefined {
    return this.#sorted.shift()
  }

  insert(ranked: RankedNode): void {
    let low = 0
    let high = this.#sorted.length
    while (low < high) {
      const middle = (low + high) >> 1
      if (compareRank(this.#sorted[middle] as RankedNode, ranked) < 0) low = middle + 1
      else high = middle
    }
    this.#sorted.splice(low, 0, ranked)
  }
}

/** Compares the best candidates of two queues. An empty queue sorts last. */
export function compareBest(a: RankedQueue | undefined, b: RankedQueue | undefined): number {
  if (!a?.best || !b?.best) return Number(!a?.best) - Number(!b?.best)
  return compareRank(a.best, b.best)
}

/** A deterministic, unbiased hash (32-bit FNV-1a) that breaks ties between nodes. */
export function tieBreak(service: string, nodeId: string): number {
  let hash = 0x811c9dc5
  const text = `${service}/${nodeId}`
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193)
  return hash >>> 0
}
