import { createHash } from 'node:crypto'
import { isSegment, type ListedSegment, listParts } from '../archive/segments.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import type { ArtifactStore } from './artifact-store.ts'

/** Lists the segments of a stored bundle by reading it. The list is empty if the bundle has none, or is missing or corrupted. */
export async function storedSegments(
  store: Pick<ArtifactStore, 'read'>,
  digest: ArtifactDigest,
  signal: AbortSignal,
): Promise<ListedSegment[]> {
  const hash = createHash('sha256')
  const hashed = async function* (): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const chunk of store.read(digest, 0, signal)) {
      hash.update(chunk)
      yield chunk
    }
  }
  const parts = await listParts(hashed()).catch(() => undefined)
  signal.throwIfAborted()
  return hash.digest('hex') === digest ? (parts?.filter(isSegment) ?? []) : []
}

/**
 * Returns the newest stored bundle of a service with its segments, or undefined if it has none.
 * @param isForUpload prefers the source from which that bundle was built
 */
export async function baseOf(
  store: Pick<ArtifactStore, 'read' | 'list'>,
  service: string,
  signal: AbortSignal,
  isForUpload = false,
): Promise<{ digest: ArtifactDigest; segments: ListedSegment[] } | undefined> {
  const newest = store
    .list()
    .filter((facts) => facts.service === service)
    .slice(-2)
  const digest = (newest.findLast(({ isSource }) => isForUpload && isSource) ?? newest.at(-1))?.digest
  if (digest === undefined) return undefined
  const segments = await storedSegments(store, digest, signal)
  return segments.length > 0 ? { digest, segments } : undefined
}

/** Yields the first `length` bytes of a stream, or all of them if it is shorter. */
export async function* firstBytes(
  chunks: AsyncIterable<Uint8Array>,
  length: number,
): AsyncGenerator<Uint8Array, void, undefined> {
  let left = length
  for await (const chunk of chunks) {
    yield chunk.subarray(0, left)
    left -= chunk.byteLength
    if (left <= 0) return
  }
}
