import { Buffer } from 'node:buffer'
import { hash } from 'node:crypto'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { MemberStatus } from '../../base/cluster/member.ts'

/** Members are spread over at most `2 ** BUCKET_BITS_MAX` buckets. */
export const BUCKET_BITS_MAX = 10
/** Size of a bucket's hash. */
export const BUCKET_HASH_BYTES = 8

/** Hash of the claim about a member, in two unsigned halves. */
export interface ClaimHash {
  /** The member's finest-grained bucket, which depends only on its ID. */
  bucket: number
  high: number
  low: number
}

/**
 * Hashes the parts of a member's state that must be the same for two views to be equal. A suspicion is transient, so a suspect member counts
 * as alive.
 */
export function claimHash(
  nodeId: NodeId,
  { incarnation, status }: { incarnation: number; status: MemberStatus },
  recordVersion: number,
): ClaimHash {
  const claim = hash(
    'sha256',
    `${nodeId} ${incarnation} ${status === 'suspect' ? 'alive' : status} ${recordVersion}`,
    'buffer',
  )
  return { bucket: bucketOf(nodeId), high: claim.readUInt32BE(0), low: claim.readUInt32BE(4) }
}

/** Returns the finest-grained bucket index. Smaller views use its leading bits. */
export function bucketOf(nodeId: NodeId): number {
  return hash('sha256', nodeId, 'buffer').readUInt32BE(0) >>> (32 - BUCKET_BITS_MAX)
}

/** Returns the bucket index width that puts about 16 to 32 members in each bucket, or 0 if all members fit in one message. */
export function bucketBits(members: number): number {
  return members <= 64 ? 0 : Math.min(BUCKET_BITS_MAX, Math.ceil(Math.log2(members / 32)))
}

/**
 * An order-independent, incrementally updated hash of a view: the XOR of all claim hashes, per bucket. It detects differences between honest
 * nodes and provides no security.
 */
export class ViewHash {
  readonly #high = new Uint32Array(2 ** BUCKET_BITS_MAX)
  readonly #low = new Uint32Array(2 ** BUCKET_BITS_MAX)

  /** Adds a claim, or removes it if it was already added. */
  toggle({ bucket, high, low }: ClaimHash): void {
    this.#high[bucket] = (this.#high[bucket] as number) ^ high
    this.#low[bucket] = (this.#low[bucket] as number) ^ low
  }

  /** 16 hexadecimal digits. */
  whole(): string {
    return this.buckets(0).toString('hex')
  }

  /** The hashes of `2 ** bits` buckets, {@link BUCKET_HASH_BYTES} each. */
  buckets(bits: number): Buffer {
    const bytes = Buffer.alloc(BUCKET_HASH_BYTES * 2 ** bits)
    const span = 2 ** (BUCKET_BITS_MAX - bits)
    for (let bucket = 0; bucket < 2 ** bits; bucket++) {
      let high = 0
      let low = 0
      for (let fineBucket = bucket * span; fineBucket < (bucket + 1) * span; fineBucket++) {
        high ^= this.#high[fineBucket] as number
        low ^= this.#low[fineBucket] as number
      }
      bytes.writeUInt32BE(high >>> 0, bucket * BUCKET_HASH_BYTES)
      bytes.writeUInt32BE(low >>> 0, bucket * BUCKET_HASH_BYTES + 4)
    }
    return bytes
  }

  /** Returns the indexes of the buckets that differ from another view. @param theirs the other view's {@link buckets} for the same `bits` */
  differing(bits: number, theirs: Uint8Array): number[] {
    const own = this.buckets(bits)
    const differing: number[] = []
    for (let bucket = 0; bucket < 2 ** bits; bucket++) {
      const start = bucket * BUCKET_HASH_BYTES
      const end = start + BUCKET_HASH_BYTES
      if (own.compare(theirs, start, end, start, end) !== 0) differing.push(bucket)
    }
    return differing
  }
}
