import { Buffer } from 'node:buffer'

/** One TLS record: room for a batch of calls, and cheap enough to write to every peer at once. */
export const SMALL_BLOCK_BYTES = 16 * 1024
const LARGE_BLOCK_BYTES = 256 * 1024
const SMALL_BLOCKS_MAX = 8
/** As much as the streams of two connections may have under way. */
const LARGE_BLOCKS_MAX = 32

const small: Buffer[] = []
/** Held weakly, so that a process which has come to rest gives them back. */
let large: WeakRef<Buffer[]> | undefined

/**
 * Lends memory for bytes that wait to be written. New memory for each write would make V8 collect its whole heap several times a
 * second. A block still has the bytes of its last use in it.
 */
export function takeBlock(size: 'small' | 'large'): Buffer {
  if (size === 'small') return small.pop() ?? Buffer.allocUnsafeSlow(SMALL_BLOCK_BYTES)
  return large?.deref()?.pop() ?? Buffer.allocUnsafeSlow(LARGE_BLOCK_BYTES)
}

/** Takes back a block that nobody reads any more. One that is not returned is collected like any other memory. */
export function returnBlock(block: Buffer): void {
  if (block.length === SMALL_BLOCK_BYTES) {
    if (small.length < SMALL_BLOCKS_MAX) small.push(block)
    return
  }
  const blocks = large?.deref()
  if (!blocks) large = new WeakRef([block])
  else if (blocks.length < LARGE_BLOCKS_MAX) blocks.push(block)
}
