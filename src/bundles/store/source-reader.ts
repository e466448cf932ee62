import { formatBytes } from '../../base/binary/bytes.ts'
import { codeOf, messageOf } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { type ArtifactSource, CHUNK_BYTES_MAX } from './artifact-source.ts'
import { eachUntilAborted } from './until-aborted.ts'

/** A source is abandoned if it sends fewer bytes than this within {@link STALL_MS}. That is about 1 KiB/s. */
const STALL_BYTES = 16 * 1_024
const STALL_MS = 15_000

/** The reason a source was abandoned. */
export class SourceFailure extends Error {
  override readonly name = 'SourceFailure'
  /** Whether retrying this source is pointless. */
  readonly isFinal: boolean

  constructor(message: string, isFinal: boolean, options?: { cause?: unknown }) {
    super(message, options)
    this.isFinal = isFinal
  }
}

export interface SourceReaderOptions {
  clock: Clock
  digest: ArtifactDigest
  sizeBytes: number
  offset: number
  signal: AbortSignal
}

/**
 * Streams an artifact from one source, starting at `offset`. A source that hangs is abandoned without waiting for it.
 * @throws {SourceFailure} if the source fails, is too slow, sends too much or stops early; the signal's reason on abort
 */
export async function* readSource(
  source: ArtifactSource,
  { clock, digest, sizeBytes, offset, signal }: SourceReaderOptions,
): AsyncGenerator<Uint8Array, void, undefined> {
  const left = new AbortController()
  const ended = AbortSignal.any([signal, left.signal])
  let at = offset
  let windowStart = offset
  const watch = clock.every(STALL_MS, () => {
    if (at - windowStart < STALL_BYTES) {
      left.abort(new Error(`it sent only ${formatBytes(at - windowStart)} in ${STALL_MS / 1_000} s`))
    }
    windowStart = at
  })
  try {
    for await (const chunk of eachUntilAborted(source.read(digest, offset, ended), ended)) {
      // Responses from other nodes are untrusted.
      if (!(chunk instanceof Uint8Array)) throw new SourceFailure('it sent something other than bytes', true)
      if (chunk.byteLength > Math.min(CHUNK_BYTES_MAX, sizeBytes - at)) {
        throw new SourceFailure('it sent more data than requested', true)
      }
      at += chunk.byteLength
      yield chunk
      if (at === sizeBytes) return
    }
    throw new SourceFailure(`it stopped at ${at} of ${sizeBytes} bytes`, false)
  } catch (error) {
    signal.throwIfAborted()
    if (error instanceof SourceFailure) throw error
    throw new SourceFailure(messageOf(error), codeOf(error) === 'P2P_ARTIFACT_UNKNOWN', { cause: error })
  } finally {
    watch.cancel()
    left.abort(new Error('The reader was closed.'))
  }
}
