import { createHash } from 'node:crypto'
import { bundleError, tooLargeError } from '../archive/bundle-error.ts'
import { BUNDLE_LIMITS } from '../archive/bundle-limits.ts'
import { ByteStreamReader } from '../archive/byte-reader.ts'
import { isSegment, type ListedSegment, type Reference, SEGMENT_HEADER_BYTES } from '../archive/segments.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import type { ArtifactStore } from './artifact-store.ts'
import type { ArtifactWriter } from './artifact-writer.ts'
import { firstBytes } from './stored-segments.ts'

/** The complete bundle that a patch stands for. It has not been verified. */
export interface PatchedBundle {
  digest: ArtifactDigest
  sizeBytes: number
  /** The service of the bundle that the patch refers to. */
  service: string
  content(): AsyncIterable<Uint8Array>
}

/**
 * Resolves the references of an uploaded patch.
 * @param parts the patch's segments and references, with at least one reference
 * @throws {DeployError} P2P_BUNDLE_INVALID, P2P_BUNDLE_TOO_LARGE
 */
export async function applyPatch(
  store: Pick<ArtifactStore, 'get' | 'read'>,
  patch: Pick<ArtifactWriter, 'content'>,
  parts: readonly (ListedSegment | Reference)[],
  signal: AbortSignal,
): Promise<PatchedBundle> {
  const references = parts.filter((part) => 'bundle' in part)
  const base = store.get(references[0]?.bundle ?? '')
  const fits = ({ bundle, offset, sizeBytes }: Reference): boolean =>
    bundle === base?.digest && sizeBytes > 0 && offset + sizeBytes <= base.sizeBytes
  if (!base || !references.every(fits)) throw wrongBase('data that is not stored')
  const sizeBytes = parts.reduce((sum, part) => sum + part.sizeBytes, 0)
  if (sizeBytes > BUNDLE_LIMITS.bundleBytesMax) {
    throw tooLargeError('bundle-too-large', undefined, `is larger than ${BUNDLE_LIMITS.bundleBytesMax} bytes.`)
  }
  const content = async function* (): AsyncGenerator<Uint8Array, void, undefined> {
    const reader = new ByteStreamReader(patch.content())
    for (const part of parts) {
      signal.throwIfAborted()
      if (isSegment(part)) yield* reader.stream(part.sizeBytes, undefined)
      else {
        await reader.take(SEGMENT_HEADER_BYTES, undefined)
        yield* firstBytes(store.read(part.bundle, part.offset, signal), part.sizeBytes)
      }
    }
  }
  const hash = createHash('sha256')
  for await (const chunk of content()) hash.update(chunk)
  return { digest: hash.digest('hex'), sizeBytes, service: base.service, content }
}

export function wrongBase(what: string): Error {
  const sentence = `is a patch that refers to ${what}. Upload the complete bundle.`
  return bundleError('P2P_BUNDLE_INVALID', 'patch-base', undefined, sentence)
}
