import { Buffer } from 'node:buffer'

/**
 * The size of one TLS record. A block of this size holds a batch of calls, yet is small enough that the node can use one for every peer at the
 * same time.
 */
export const SMALL_BLOCK_BYTES = 16 * 1024
const LARGE_BLOCK_BYTES = 256 * 1024
const SMALL_BLOCKS_MAX = 8
/** Enough for the in-flight stream data of two connections. */
const LARGE_BLOCKS_MAX = 32

const small: Buffer[] = []
/** Held weakly, so that an idle process can free the blocks. */
let large: WeakRef<Buffer[]> | undefined

/**
 * Borrows a buffer from the pool to hold pending writes. Allocating a new buffer for each write would trigger a full garbage collection
 * several times a second. The buffer is not zeroed.
 */
export function takeBlock(size: 'small' | 'large'): Buffer {
  if (size === 'small') return small.pop() ?? Buffer.allocUnsafeSlow(SMALL_BLOCK_BYTES)
  return large?.deref()?.pop() ?? Buffer.allocUnsafeSlow(LARGE_BLOCK_BYTES)
}

/** Returns a block to the pool. Call this only when nothing reads the block any more. Blocks that are never returned are garbage collected. */
export function returnBlock(block: Buffer): void {
  if (block.length === SMALL_BLOCK_BYTES) {
    if (small.length < SMALL_BLOCKS_MAX) small.push(block)
    return
  }
  const blocks = large?.deref()
  if (!blocks) large = new WeakRef([block])
  else if (blocks.length < LARGE_BLOCKS_MAX) blocks.push(block)
}
