import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { toBase64Url } from '../base/binary/bytes.ts'
import { readStart } from '../platform/os/index.ts'

/** Default port of the challenge server. A node falls back to another port if this one is in use. */
export const CHALLENGE_PORT = 8802
export const CHALLENGE_PATH = '/internal/cert-challenge/'
/**
 * Format of a challenge: a base64url string that is too long to guess, but short enough for the key authorization to fit within the response
 * size limit.
 */
export const CHALLENGE_PATTERN = /^[A-Za-z0-9_-]{32,84}$/
/** Maximum size of a challenge response, in bytes. */
const CHALLENGE_RESPONSE_BYTES_MAX = 128

/** Address, port and challenge for the coordinator's request. */
export interface ChallengeTarget {
  /** An IP address. Hostnames are not resolved. */
  address: string
  port: number
  challenge: string
}

/** Queries a node's challenge server and resolves to the response body. */
export type FetchChallenge = (target: ChallengeTarget, signal: AbortSignal) => Promise<string>

/**
 * Returns the expected response to a challenge: the challenge, a dot, and the base64url SHA-256 of the key being certified. This binds the
 * response to one key (RFC 8555 section 8.1).
 */
export function keyAuthorization(challenge: string, publicKeyDer: Uint8Array): string {
  return `${challenge}.${toBase64Url(createHash('sha256').update(publicKeyDer).digest())}`
}

/** Fetches the response with one GET over plain HTTP/1.1. Does not follow redirects, and reads at most 128 bytes. */
export const fetchChallenge: FetchChallenge = async ({ address, port, challenge }, signal) => {
  const path = CHALLENGE_PATH + challenge
  const request = get({ host: address, port, path, agent: false, maxHeaderSize: 4_096, signal })
  // Once the response has begun, it reports any error too.
  request.on('error', () => {})
  try {
    const [response] = (await once(request, 'response')) as [IncomingMessage]
    if (response.statusCode !== 200) throw new Error(`it responded with status ${response.statusCode}`)

    const { bytes, isCut } = await readStart(response, CHALLENGE_RESPONSE_BYTES_MAX)
    if (isCut) throw new Error(`its response is longer than ${CHALLENGE_RESPONSE_BYTES_MAX} bytes`)
    return bytes.toString('latin1')
  } finally {
    request.destroy()
  }
}
