import type { Readable } from 'node:stream'
import { formatBytes } from '../base/binary/bytes.ts'
import { TransportError } from '../base/errors.ts'

const EMPTY = Buffer.alloc(0)

/**
 * Reads an entire message body.
 * @param declaredLength the content-length header, if any; a body declared as too large is rejected without being read
 * @returns undefined if the sender disconnected partway through
 * @throws {TransportError} P2P_TRANSPORT_TOO_LARGE
 */
export function readBody(source: Readable, bytesMax: number, declaredLength?: string): Promise<Buffer | undefined> {
  if (declaredLength !== undefined && Number(declaredLength) > bytesMax) return Promise.reject(tooLarge(bytesMax))
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = []
    let length = 0
    const onData = (chunk: Buffer): void => {
      length += chunk.length
      if (length <= bytesMax) {
        chunks.push(chunk)
        return
      }
      source.off('data', onData)
      source.pause()
      reject(tooLarge(bytesMax))
    }
    source.on('data', onData)
    source.on('end', () => resolve(chunks.length > 1 ? Buffer.concat(chunks, length) : (chunks[0] ?? EMPTY)))
    // 'close' also fires after an error.
    source.on('close', () => resolve(undefined))
  })
}

function tooLarge(bytesMax: number): TransportError {
  const message = `The body is larger than ${formatBytes(bytesMax)}.`
  return new TransportError('P2P_TRANSPORT_TOO_LARGE', message, { bytesMax })
}
