import { createHash } from 'node:crypto'
import { get } from 'node:http'
import { toBase64Url } from '../base/binary/bytes.ts'
import { canonicalAddress } from './address.ts'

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
export const fetchChallenge: FetchChallenge = (target, signal) =>
  new Promise((resolve, reject) => {
    const request = get({
      host: target.address,
      port: target.port,
      path: CHALLENGE_PATH + target.challenge,
      headers: { connection: 'close', host: hostHeader(target) },
      agent: false,
      maxHeaderSize: 4_096,
      signal,
    })
    request.on('error', reject)
    request.on('response', (response) => {
      const fail = (reason: string): void => {
        reject(new Error(reason))
        request.destroy()
      }
      if (response.statusCode !== 200) return fail(`it responded with status ${response.statusCode}`)
      let body = ''
      response.setEncoding('latin1')
      response.on('data', (text: string) => {
        body += text
        if (body.length > CHALLENGE_RESPONSE_BYTES_MAX)
          fail(`its response is longer than ${CHALLENGE_RESPONSE_BYTES_MAX} bytes`)
      })
      response.on('end', () => resolve(body))
      response.on('error', reject)
    })
  })

function hostHeader({ address, port }: ChallengeTarget): string {
  return canonicalAddress(address)?.includes(':') ? `[${address}]:${port}` : `${address}:${port}`
}
