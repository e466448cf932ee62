import { Buffer } from 'node:buffer'

/** Joins small chunks until they reach `bytesMin`. The last chunk may be smaller, or empty. */
export async function* joinChunks(
  chunks: AsyncIterable<Uint8Array>,
  bytesMin: number,
): AsyncGenerator<Uint8Array, void, undefined> {
  let pending: Uint8Array[] = []
  let pendingBytes = 0
  for await (const chunk of chunks) {
    pending.push(chunk)
    pendingBytes += chunk.length
    if (pendingBytes < bytesMin) continue
    yield Buffer.concat(pending)
    pending = []
    pendingBytes = 0
  }
  yield Buffer.concat(pending)
}
