import type { NodeId } from '../../base/cluster/identity.ts'
import type { NodeRecord } from '../../base/cluster/member.ts'
import { type Random, shuffle } from '../../base/random.ts'
import type { Claims } from './claims.ts'
import { coveringDigests, missingFrom, replyDigests } from './digest.ts'
import { LIMITS } from './limits.ts'
import { type MemberState, type Members, outranks } from './members.ts'
import type {
  Alive,
  Digest,
  DigestEntry,
  Message,
  RecordEnvelope,
  RecordMessage,
  SignedRecord,
  Summary,
  Sync,
} from './message.ts'
import type { SwimOutput } from './output.ts'
import { bucketBits } from './view-hash.ts'

export type ExchangeOutput =
  Extract<SwimOutput, { type: 'outranked' }> | { type: 'reply'; to: NodeId; messages: Message[] }

export interface ExchangeNeeds {
  random: Random
  members: Members
  claims: Claims
  /** Verifies the structure, signature and signer. @returns undefined unless the record was signed by the node that it describes */
  open: (envelope: RecordEnvelope) => SignedRecord | undefined
  isRevoked?: (record: NodeRecord) => boolean
  emit: (output: ExchangeOutput) => void
}

/** A record that has not arrived after this long may be requested again. */
const PULL_TIMEOUT_MS = 2_000

/** Tracks gossip records that were requested but have not arrived yet, so that the same change is not pulled from every member that reports it. */
class Pulls {
  readonly #requests = new Map<NodeId, { recordVersion: number; askedMs: number }>()

  /** Returns whether this version should be requested now, and records the request if so. */
  begin(nowMs: number, nodeId: NodeId, recordVersion: number): boolean {
    const requested = this.#requests.get(nodeId)
    if (requested && requested.recordVersion >= recordVersion && nowMs - requested.askedMs < PULL_TIMEOUT_MS)
      return false
    this.#requests.delete(nodeId)
    this.#requests.set(nodeId, { recordVersion, askedMs: nowMs })
    if (this.#requests.size > LIMITS.membersMax) {
      for (const oldest of this.#requests.keys()) {
        this.#requests.delete(oldest)
        break
      }
    }
    return true
  }

  end(nodeId: NodeId): void {
    this.#requests.delete(nodeId)
  }
}

/**
 * Push-pull state exchange using a two-level hash tree. If both views are equal, only one hash is sent. Otherwise the nodes exchange bucket
 * hashes, then digests of the differing buckets, then only the differing records. A record is only sent on request, after a rumour or a digest
 * has announced it, so that each record is transferred once.
 */
export class Exchange {
  readonly #random: Random
  readonly #members: Members
  readonly #claims: Claims
  readonly #open: ExchangeNeeds['open']
  readonly #isRevoked: ExchangeNeeds['isRevoked']
  readonly #emit: (output: ExchangeOutput) => void
  readonly #selfId: NodeId
  readonly #pulls = new Pulls()
  #recordsRefused = 0

  constructor(needs: ExchangeNeeds, selfId: NodeId) {
    this.#random = needs.random
    this.#members = needs.members
    this.#claims = needs.claims
    this.#open = needs.open
    this.#isRevoked = needs.isRevoked
    this.#emit = needs.emit
    this.#selfId = selfId
  }

  /** Number of records that were rejected because they failed verification or the member table was full. */
  get recordsRefused(): number {
    return this.#recordsRefused
  }

  opening(): Sync {
    return { type: 'sync', hash: this.#members.hash() }
  }

  onSync(from: NodeId, sync: Sync): void {
    if (sync.hash === this.#members.hash()) return
    const bits = bucketBits(this.#members.size)
    if (bits === 0) this.#sendDigests(from, bits, [0])
    else this.#sendSummary(from, bits)
  }

  onSummary(from: NodeId, { bits, hashes }: Summary): void {
    const ownBits = bucketBits(this.#members.size)
    // If the sender knows fewer members, its buckets may be too coarse for this node's view. In that case, reply with a finer summary.
    if (ownBits > bits) this.#sendSummary(from, ownBits)
    else this.#sendDigests(from, bits, this.#members.differingBuckets(bits, hashes))
  }

  onDigest(nowMs: number, from: NodeId, { covers, entries }: Digest): void {
    if (covers) {
      const own = [...this.#members.digest(covers.bits, covers.buckets).values()].flat()
      const missing = missingFrom({ type: 'digest', entries }, own, isNewer)
      for (const reply of replyDigests(missing)) this.#reply(from, [reply])
    }
    const desired = entries.filter((entry) => {
      this.#claims.merge(nowMs, entry, from)
      return this.#wants(nowMs, entry.nodeId, entry.recordVersion)
    })
    this.#pull(
      from,
      desired.map((entry) => entry.nodeId),
    )
  }

  onAlive(nowMs: number, from: NodeId, alive: Alive): void {
    this.#claims.alive(alive)
    if (this.#wants(nowMs, alive.nodeId, alive.recordVersion)) this.#pull(from, [alive.nodeId])
  }

  onPull(from: NodeId, nodeIds: readonly NodeId[]): void {
    const records = [...new Set(nodeIds)].flatMap((nodeId): RecordMessage[] => {
      const member = this.#members.get(nodeId)
      if (!member) return []
      const { incarnation, status, signed } = member
      return [{ type: 'record', incarnation, status, envelope: signed.envelope }]
    })
    if (records.length > 0) this.#reply(from, records)
  }

  onRecord(nowMs: number, from: NodeId, message: RecordMessage): void {
    const signed = this.#open(message.envelope)
    if (!signed) {
      this.#recordsRefused++
      return
    }
    const { nodeId, recordVersion } = signed.record
    this.#pulls.end(nodeId)
    const member = this.#members.get(nodeId)
    if (!member) {
      if (!this.#claims.addMember(signed, message)) this.#recordsRefused++
    } else if (this.#isOutdated(member, recordVersion)) {
      // This node published the record before it restarted, at a time when its clock was ahead.
      if (nodeId === this.#selfId) this.#emit({ type: 'outranked', recordVersion })
      else this.#claims.setRecord(nodeId, signed)
    }
    this.#claims.merge(nowMs, { nodeId, ...message }, from)
  }

  #wants(nowMs: number, nodeId: NodeId, recordVersion: number): boolean {
    // If a peer reports a higher version of this node's own record, pull it like any other record, because only the signature proves that the
    // version exists.
    const member = this.#members.get(nodeId)
    const isUpdate = !member || this.#isOutdated(member, recordVersion)
    return isUpdate && this.#pulls.begin(nowMs, nodeId, recordVersion)
  }

  /**
   * A record with a revoked certificate gives way even to a lower version. It may be that of a clone, which this node accepted before it knew of
   * the revocation. The real member rejects that record, and would therefore never publish a higher version.
   */
  #isOutdated({ nodeId, record }: MemberState, recordVersion: number): boolean {
    if (recordVersion >= record.recordVersion) return recordVersion > record.recordVersion
    return nodeId !== this.#selfId && this.#isRevoked?.(record) === true
  }

  #pull(from: NodeId, nodeIds: readonly NodeId[]): void {
    for (let start = 0; start < nodeIds.length; start += LIMITS.pullNodesMax) {
      this.#reply(from, [{ type: 'pull', nodeIds: nodeIds.slice(start, start + LIMITS.pullNodesMax) }])
    }
  }

  #sendSummary(to: NodeId, bits: number): void {
    this.#reply(to, [{ type: 'summary', bits, hashes: this.#members.bucketHashes(bits) }])
  }

  /** Sends digests for a random selection of buckets, as many as one exchange may carry. Later exchanges compare the remaining buckets. */
  #sendDigests(to: NodeId, bits: number, buckets: number[]): void {
    const sent = new Map<number, DigestEntry[]>()
    let count = 0
    for (const [bucket, entries] of this.#members.digest(bits, shuffle(this.#random, buckets))) {
      count += entries.length
      if (sent.size > 0 && count > LIMITS.exchangeEntriesMax) break
      sent.set(bucket, entries)
    }
    // Send one message per reply, so that each fits in a frame.
    for (const digest of coveringDigests(bits, sent)) this.#reply(to, [digest])
  }

  #reply(to: NodeId, messages: Message[]): void {
    this.#emit({ type: 'reply', to, messages })
  }
}

function isNewer(own: DigestEntry, theirs: DigestEntry): boolean {
  return own.recordVersion > theirs.recordVersion || outranks(own, theirs)
}
