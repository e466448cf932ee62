import type { NodeId } from '../../base/cluster/identity.ts'
import type { MemberStatus, NodeRecord } from '../../base/cluster/member.ts'
import { type Random, randomInt } from '../../base/random.ts'
import type { DigestEntry, SignedRecord } from './message.ts'
import { BUCKET_BITS_MAX, type ClaimHash, claimHash, ViewHash } from './view-hash.ts'

/** A claim about a member. */
export interface Claim {
  incarnation: number
  status: MemberStatus
}

/** This node's view of one member, which may be the node itself. Modified only by {@link Members.change}. */
export interface MemberState extends Readonly<Claim> {
  readonly nodeId: NodeId
  readonly record: NodeRecord
  readonly signed: SignedRecord
  /**
   * When the last frame was received directly from the member, in active time (which excludes pauses of this process). `-Infinity` until the
   * first frame arrives.
   */
  readonly heardMs: number
  /** Wall time in milliseconds at which the status began. For display only. */
  readonly sinceMs: number
}

const STATUSES = ['alive', 'suspect', 'dead', 'left'] as const satisfies readonly MemberStatus[]
/** Order of claims with the same incarnation: the higher rank wins. */
const RANK = { alive: 0, suspect: 1, dead: 2, left: 3 } as const satisfies Record<MemberStatus, number>

/**
 * Whether claim `a` about a member outranks claim `b`: the higher incarnation wins, then the worse status (SWIM section 4.2). This is a total
 * order, so all nodes converge on the same view regardless of message order.
 */
export function outranks(a: Readonly<Claim>, b: Readonly<Claim>): boolean {
  return a.incarnation > b.incarnation || (a.incarnation === b.incarnation && RANK[a.status] > RANK[b.status])
}

/** Whether a member is dead or has left. Such members get no probes and no gossip. */
export function isGone(status: MemberStatus): boolean {
  return status === 'dead' || status === 'left'
}

/** Number of random rows to try per requested member before falling back to a full scan. */
const GUESSES_PER_PICK = 8
/** Initial capacity; it doubles as needed. */
const ROWS_MIN = 64

/**
 * The table of all members known to this node. It is stored by column, and takes about 30 bytes per member in addition to the member's gossip
 * record and name. The cost of an update does not depend on the table size.
 */
export class Members {
  readonly #random: Random
  readonly #membersMax: number
  readonly #rows = new Map<NodeId, number>()
  readonly #hash = new ViewHash()
  readonly #counts = { alive: 0, suspect: 0, dead: 0, left: 0 }
  readonly #signed: SignedRecord[] = []
  #ranks = new Uint8Array(ROWS_MIN)
  #buckets = new Uint16Array(ROWS_MIN)
  #incarnations = new Float64Array(ROWS_MIN)
  #lastHeardMs = new Float64Array(ROWS_MIN)
  #sinceMs = new Float64Array(ROWS_MIN)

  /** @param membersMax table capacity; beyond it, the oldest dead or departed members are evicted */
  constructor(random: Random, membersMax: number) {
    this.#random = random
    this.#membersMax = membersMax
  }

  get size(): number {
    return this.#rows.size
  }

  /** Number of live members, including this node. This is n in the SWIM formulas. */
  get living(): number {
    return this.#counts.alive + this.#counts.suspect
  }

  count(status: MemberStatus): number {
    return this.#counts[status]
  }

  has(nodeId: NodeId): boolean {
    return this.#rows.has(nodeId)
  }

  /** @returns a snapshot of the member's current state */
  get(nodeId: NodeId): MemberState | undefined {
    const row = this.#rows.get(nodeId)
    return row === undefined ? undefined : this.#at(row)
  }

  /** Yields all members in no particular order. */
  *all(): IterableIterator<MemberState> {
    for (let row = 0; row < this.#rows.size; row++) yield this.#at(row)
  }

  /**
   * Adds a member. If the table is full, evicts the dead or departed member that has been silent longest. The first member, this node itself,
   * is never evicted.
   * @param hash the claim's hash, if already known
   * @returns false if the table is full of live members
   */
  add(signed: SignedRecord, claim: Readonly<Claim>, hash?: ClaimHash): boolean {
    if (this.#rows.size >= this.#membersMax && !this.#evict()) return false
    const row = this.#rows.size
    if (row === this.#ranks.length) this.#grow()
    const { nodeId, recordVersion } = signed.record
    const known = hash ?? claimHash(nodeId, claim, recordVersion)
    this.#rows.set(nodeId, row)
    this.#signed[row] = signed
    this.#ranks[row] = RANK[claim.status]
    this.#buckets[row] = known.bucket
    this.#incarnations[row] = claim.incarnation
    this.#lastHeardMs[row] = Number.NEGATIVE_INFINITY
    this.#sinceMs[row] = 0
    this.#counts[claim.status]++
    this.#hash.toggle(known)
    return true
  }

  /** Updates a member. Fields omitted from `change` are left unchanged. */
  change(nodeId: NodeId, change: Partial<Claim & { signed: SignedRecord }>): void {
    const row = this.#rows.get(nodeId)
    if (row === undefined) return
    const before = this.#at(row)
    this.#toggle(row)
    if (change.incarnation !== undefined) this.#incarnations[row] = change.incarnation
    if (change.signed !== undefined) this.#signed[row] = change.signed
    if (change.status !== undefined) {
      this.#counts[before.status]--
      this.#counts[change.status]++
      this.#ranks[row] = RANK[change.status]
    }
    this.#toggle(row)
  }

  remove(nodeId: NodeId): void {
    const row = this.#rows.get(nodeId)
    if (row === undefined) return
    this.#toggle(row)
    this.#counts[this.#at(row).status]--
    this.#rows.delete(nodeId)
    this.#moveLastTo(row)
  }

  heard(nodeId: NodeId, activeMs: number): void {
    const row = this.#rows.get(nodeId)
    if (row !== undefined) this.#lastHeardMs[row] = activeMs
  }

  noteSince(nodeId: NodeId, wallMs: number): void {
    const row = this.#rows.get(nodeId)
    if (row !== undefined) this.#sinceMs[row] = wallMs
  }

  /** Picks up to `count` distinct random members that match the predicate. */
  pick(count: number, fits: (member: MemberState) => boolean): MemberState[] {
    if (count <= 0) return []
    const picked = new Map<NodeId, MemberState>()
    // Try random rows first. In a large table where most members match, a full scan would dominate the cost.
    for (let guess = 0; guess < count * GUESSES_PER_PICK && picked.size < count; guess++) {
      const member = this.#at(randomInt(this.#random, this.#rows.size))
      if (!picked.has(member.nodeId) && fits(member)) picked.set(member.nodeId, member)
    }
    if (picked.size === count) return [...picked.values()]
    const others = [...this.all()].filter((member) => !picked.has(member.nodeId) && fits(member))
    while (picked.size < count && others.length > 0) {
      const index = randomInt(this.#random, others.length)
      const member = others[index] as MemberState
      picked.set(member.nodeId, member)
      others[index] = others.at(-1) as MemberState
      others.pop()
    }
    return [...picked.values()]
  }

  /** Returns a hash that is identical on nodes with equal views. */
  hash(): string {
    return this.#hash.whole()
  }

  /** {@link ViewHash.buckets} */
  bucketHashes(bits: number): Uint8Array {
    return this.#hash.buckets(bits)
  }

  /** {@link ViewHash.differing} */
  differingBuckets(bits: number, theirs: Uint8Array): number[] {
    return this.#hash.differing(bits, theirs)
  }

  /** Returns the members of the given buckets (out of `2 ** bits`), grouped by bucket. */
  digest(bits: number, buckets: readonly number[]): Map<number, DigestEntry[]> {
    const entries = new Map<number, DigestEntry[]>(buckets.map((bucket) => [bucket, []]))
    for (let row = 0; row < this.#rows.size; row++) {
      const bucket = (this.#buckets[row] as number) >>> (BUCKET_BITS_MAX - bits)
      const { nodeId, incarnation, status, record } = this.#at(row)
      entries.get(bucket)?.push({ nodeId, incarnation, status, recordVersion: record.recordVersion })
    }
    return entries
  }

  #at(row: number): MemberState {
    const signed = this.#signed[row] as SignedRecord
    return {
      nodeId: signed.record.nodeId,
      record: signed.record,
      signed,
      status: STATUSES[this.#ranks[row] as number] as MemberStatus,
      incarnation: this.#incarnations[row] as number,
      heardMs: this.#lastHeardMs[row] as number,
      sinceMs: this.#sinceMs[row] as number,
    }
  }

  #toggle(row: number): void {
    const { nodeId, record, ...claim } = this.#at(row)
    this.#hash.toggle(claimHash(nodeId, claim, record.recordVersion))
  }

  #evict(): boolean {
    let oldest: number | undefined
    for (let row = 1; row < this.#rows.size; row++) {
      if (!isGone(this.#at(row).status)) continue
      if (oldest === undefined || (this.#lastHeardMs[row] as number) < (this.#lastHeardMs[oldest] as number))
        oldest = row
    }
    if (oldest === undefined) return false
    this.remove(this.#at(oldest).nodeId)
    return true
  }

  #moveLastTo(row: number): void {
    const last = this.#rows.size
    const signed = this.#signed.pop() as SignedRecord
    if (row === last) return
    this.#signed[row] = signed
    for (const column of this.#columns()) column[row] = column[last] as number
    this.#rows.set(signed.record.nodeId, row)
  }

  #columns() {
    return [this.#ranks, this.#buckets, this.#incarnations, this.#lastHeardMs, this.#sinceMs]
  }

  #grow(): void {
    const larger = <Column extends { length: number; set(from: Column): void }>(
      column: Column,
      make: new (length: number) => Column,
    ): Column => {
      const grown = new make(column.length * 2)
      grown.set(column)
      return grown
    }
    this.#ranks = larger(this.#ranks, Uint8Array)
    this.#buckets = larger(this.#buckets, Uint16Array)
    this.#incarnations = larger(this.#incarnations, Float64Array)
    this.#lastHeardMs = larger(this.#lastHeardMs, Float64Array)
    this.#sinceMs = larger(this.#sinceMs, Float64Array)
  }
}
