import { createHash } from 'node:crypto'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { createGunzip, gunzip as gunzipOnce } from 'node:zlib'
import { systemCode } from '../../base/system/system-errors.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { damagedError, tooLargeError } from './bundle-error.ts'
import { BUNDLE_LIMITS } from './bundle-limits.ts'

const OUTPUT_CHUNK_BYTES = 256 * 1_024

/**
 * Decompresses a gzip stream (RFC 1952), which must be complete and have no trailing data. Decompression is streamed, so memory use does not
 * depend on the size.
 * @param digest expected digest of the compressed bytes; undefined to skip the check
 * @throws {DeployError} P2P_BUNDLE_DAMAGED, P2P_BUNDLE_TOO_LARGE, P2P_ARTIFACT_DIGEST_MISMATCH; errors from the source
 */
export async function* inflate(
  source: AsyncIterable<Uint8Array>,
  digest: ArtifactDigest | undefined,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void, undefined> {
  const input = new MeasuredSource(source)
  const gunzip = createGunzip({ chunkSize: OUTPUT_CHUNK_BYTES })
  const piped = pipeline(Readable.from(input, { objectMode: true, highWaterMark: 1 }), gunzip, { signal })
  // This rejection is safe to ignore, because the loop below fails with the same error. If the loop succeeds, all that matters is whether the
  // input was fully consumed.
  piped.catch(() => {})
  try {
    yield* gunzip as AsyncIterable<Uint8Array>
  } catch (error) {
    signal.throwIfAborted()
    if (input.failure !== undefined) throw input.failure
    throw inflateError(error)
  } finally {
    gunzip.destroy()
    await input.closed()
  }
  if (!input.isAtEnd || gunzip.bytesWritten !== input.sizeBytes) {
    throw damagedError('trailing-garbage', undefined, 'has trailing data.')
  }
  if (digest !== undefined) input.checkDigest(digest)
}

/**
 * Starts decompressing a small gzip stream in a single trip to the thread pool, which costs a fraction of {@link inflate}.
 * @param sizeBytes the expected size of the result
 * @returns the same data and errors as {@link inflate}
 */
export function inflateAhead(bytes: Uint8Array, sizeBytes: number, signal: AbortSignal): AsyncIterable<Uint8Array> {
  const whole = new Promise<Uint8Array | undefined>((resolve) => {
    gunzipOnce(bytes, { info: true, chunkSize: sizeBytes + 1, maxOutputLength: sizeBytes }, (error, result) => {
      const found = error ? undefined : (result as unknown as { buffer: Buffer; engine: { bytesWritten: number } })
      resolve(found?.engine.bytesWritten === bytes.byteLength ? found.buffer : undefined)
    })
  })
  return (async function* () {
    const result = await whole
    // If anything is wrong, streaming finds out what.
    yield* result ? [result] : inflate(Readable.from([bytes]), undefined, signal)
  })()
}

/** Counts and hashes the bytes passing through. Also records any error from the source, which zlib would otherwise report as its own. */
export class MeasuredSource implements AsyncIterable<Uint8Array> {
  failure: unknown
  isAtEnd = false
  sizeBytes = 0
  readonly #source: AsyncIterable<Uint8Array>
  readonly #hash = createHash('sha256')
  readonly #closed = Promise.withResolvers<void>()
  #isOpen = false

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source
  }

  /** Call this at the end of the source. @throws {DeployError} P2P_ARTIFACT_DIGEST_MISMATCH */
  checkDigest(digest: ArtifactDigest): void {
    if (this.#hash.digest('hex') === digest) return
    throw new DeployError(
      'P2P_ARTIFACT_DIGEST_MISMATCH',
      `The bundle does not match digest ${digest}: it was corrupted in transit or on disk.`,
      { digest },
    )
  }

  /** Resolves when the source has released its resources. */
  async closed(): Promise<void> {
    if (this.#isOpen) await this.#closed.promise
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array, void, undefined> {
    this.#isOpen = true
    try {
      for await (const chunk of this.#source) {
        this.sizeBytes += chunk.byteLength
        if (this.sizeBytes > BUNDLE_LIMITS.bundleBytesMax) {
          throw tooLargeError('bundle-too-large', undefined, `is larger than ${BUNDLE_LIMITS.bundleBytesMax} bytes.`)
        }
        this.#hash.update(chunk)
        yield chunk
      }
      this.isAtEnd = true
    } catch (error) {
      this.failure = error
      throw error
    } finally {
      this.#closed.resolve()
    }
  }
}

function inflateError(error: unknown): unknown {
  if (error instanceof DeployError || !(error instanceof Error)) return error
  const reason = systemCode(error) === 'Z_BUF_ERROR' ? 'truncated' : 'not-gzip'
  return damagedError(reason, undefined, `is not a complete gzip stream (${messageOf(error)}).`, { cause: error })
}
