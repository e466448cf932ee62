import { Buffer } from 'node:buffer'
import { compressSync, uncompressSync } from 'lz4-napi'
import { tryOr } from '../base/try-or.ts'
import { LIMITS } from './swim/limits.ts'

/** lz4-napi puts the uncompressed length before the block, 32 bits little-endian. */
const LENGTH_BYTES = 4

/** Compresses `body` into a length-prefixed LZ4 block. Returns undefined if the result would not be smaller. */
export function compress(body: Uint8Array): Uint8Array | undefined {
  const compressed = compressSync(asBuffer(body))
  return compressed.length < body.length ? compressed : undefined
}

/** Decompresses a block. Returns undefined if it is corrupt, or if its declared size exceeds the frame size or compression ratio limit. */
export function decompress(block: Uint8Array): Uint8Array | undefined {
  if (block.length < LENGTH_BYTES) return undefined
  // Checked before memory is allocated, because the length comes from the sender.
  const claimedBytes = asBuffer(block).readUInt32LE(0)
  if (claimedBytes > LIMITS.frameBytesMax || claimedBytes > block.length * LIMITS.compressionRatioMax) return undefined
  return tryOr(() => uncompressSync(block), undefined)
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}
