import { z } from 'zod'
import { BUNDLE_LIMITS } from '../archive/bundle-limits.ts'
import type { ListedSegment } from '../archive/segments.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import type { ArtifactSource } from './artifact-source.ts'
import type { ArtifactStore } from './artifact-store.ts'
import { firstBytes } from './stored-segments.ts'

const SEGMENTS = z
  .array(z.object({ digest: z.string(), sizeBytes: z.int().min(1) }))
  .min(1)
  .max(BUNDLE_LIMITS.segmentCountMax)

/** A range of the wanted bundle. `baseOffset` is set if the base has the same bytes. */
interface Range {
  offset: number
  sizeBytes: number
  baseOffset: number | undefined
}

export interface ReuseNeeds {
  store: Pick<ArtifactStore, 'read'>
  /** A bundle in `store`. */
  base: { digest: ArtifactDigest; segments: readonly ListedSegment[] }
  onReused(bytes: number): void
}

/**
 * Wraps a source so that it is asked only for the segments that the base lacks. A false list of segments does no more harm than false data:
 * the result does not match the signed digest.
 */
export function reusingSource(source: ArtifactSource, needs: ReuseNeeds): ArtifactSource {
  const { store, base } = needs
  return {
    nodeId: source.nodeId,
    isCoordinator: source.isCoordinator,
    async *read(digest, from, signal) {
      // Without a list, the whole bundle is read. That also reports what is wrong with the source.
      const { data: segments } = SEGMENTS.safeParse(await source.segments?.(digest, signal).catch(() => undefined))
      if (!segments) return yield* source.read(digest, from, signal)
      for (const { offset, sizeBytes, baseOffset } of rangesOf(segments, base.segments)) {
        const doneBytes = Math.max(0, from - offset)
        const length = sizeBytes - doneBytes
        if (length <= 0) continue
        let left = length
        const chunks =
          baseOffset === undefined
            ? source.read(digest, offset + doneBytes, signal, length)
            : firstBytes(store.read(base.digest, baseOffset + doneBytes, signal), length)
        for await (const chunk of chunks) {
          if (baseOffset !== undefined) needs.onReused(chunk.byteLength)
          left -= chunk.byteLength
          yield chunk
        }
        if (left !== 0) return
      }
    },
  }
}

/** Joins neighbouring segments that can be read in one go. */
function rangesOf(segments: z.infer<typeof SEGMENTS>, base: readonly ListedSegment[]): Range[] {
  const offsets = new Map(base.map(({ digest, offset }) => [digest, offset]))
  const ranges: Range[] = []
  let offset = 0
  for (const { digest, sizeBytes } of segments) {
    const last = ranges.at(-1)
    const baseOffset = offsets.get(digest)
    const next = last?.baseOffset === undefined ? undefined : last.baseOffset + last.sizeBytes
    if (last && next === baseOffset) last.sizeBytes += sizeBytes
    else ranges.push({ offset, sizeBytes, baseOffset })
    offset += sizeBytes
  }
  return ranges
}
