import { createHash } from 'node:crypto'
import { pipeline } from 'node:stream/promises'
import { createGunzip } from 'node:zlib'
import { formatBytes } from '../../base/binary/bytes.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { BUNDLE_LIMITS } from '../archive/bundle-limits.ts'

/**
 * Checks that a gzipped layer decompresses to its diff ID. Otherwise one upload could replace a layer of every later image.
 * @throws {DeployError} P2P_ARTIFACT_DIGEST_MISMATCH, P2P_ARTIFACT_TOO_LARGE; errors from the source
 */
export async function verifyLayer(
  source: AsyncIterable<Uint8Array>,
  diffId: string,
  signal: AbortSignal,
): Promise<void> {
  const hash = createHash('sha256')
  const consume = async (chunks: AsyncIterable<Buffer>): Promise<void> => {
    let sizeBytes = 0
    for await (const chunk of chunks) {
      hash.update(chunk)
      sizeBytes += chunk.byteLength
      if (sizeBytes <= BUNDLE_LIMITS.layerUnpackedBytesMax) continue
      const message = `Layer ${diffId} unpacks to more than ${formatBytes(BUNDLE_LIMITS.layerUnpackedBytesMax)}. Split it into several layers`
      throw new DeployError('P2P_ARTIFACT_TOO_LARGE', message, { diffId })
    }
  }
  const corruptLayerError = (reason: string): DeployError =>
    new DeployError(
      'P2P_ARTIFACT_DIGEST_MISMATCH',
      `Layer ${diffId} is corrupted: ${reason}. Build or pull the image again`,
      { diffId },
    )
  try {
    await pipeline(source, createGunzip({ chunkSize: 256 * 1_024 }), consume, { signal })
  } catch (error) {
    throw systemCode(error)?.startsWith('Z_') ? corruptLayerError(messageOf(error)) : error
  }
  if (hash.digest('hex') !== diffId) throw corruptLayerError('its content does not match its diff ID')
}
