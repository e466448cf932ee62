/** Reads a stream to its end. If it has more than `bytesMax` bytes, it is destroyed, and only that many are returned. */
export async function readStart(
  source: AsyncIterable<Uint8Array | string> | Iterable<Uint8Array>,
  bytesMax: number,
): Promise<{ bytes: Buffer; isCut: boolean }> {
  const chunks: Uint8Array[] = []
  let length = 0
  for await (const chunk of source) {
    chunks.push(typeof chunk === 'string' ? Buffer.from(chunk) : chunk)
    length += Buffer.byteLength(chunk)
    if (length > bytesMax) break
  }
  return { bytes: Buffer.concat(chunks, Math.min(length, bytesMax)), isCut: length > bytesMax }
}
