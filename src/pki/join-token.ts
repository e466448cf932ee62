import { Buffer } from 'node:buffer'
import { hash, hkdfSync } from 'node:crypto'
import { toHex } from '../base/binary/bytes.ts'
import { PkiError } from '../base/errors.ts'

/** Length of a join token's secret: 128 bits. */
export const TOKEN_SECRET_BYTES = 16

/** Contents of a join token. */
export interface JoinToken {
  /** Fingerprint of the CA that the coordinator must have; lower-case hex. */
  caFingerprint: string
  secret: Uint8Array
}

/**
 * Formats a token as `P2P1-<CA fingerprint>-<secret>`, with 64 and 32 hex digits respectively. The result is a single word that is easy to
 * copy, read aloud and use in a shell.
 */
export function formatJoinToken(token: JoinToken): string {
  return `P2P1-${token.caFingerprint}-${toHex(token.secret)}`
}

/**
 * Parses a join token.
 * @param text the token as pasted; surrounding whitespace and upper case are accepted
 * @throws {PkiError} P2P_PKI_TOKEN_INVALID
 */
export function parseJoinToken(text: string): JoinToken {
  const match = /^p2p1-([0-9a-f]{64})-([0-9a-f]{32})$/.exec(text.trim().toLowerCase())
  if (!match) {
    const expected = 'P2P1-<64 hex digits>-<32 hex digits>'
    throw new PkiError(
      'P2P_PKI_TOKEN_INVALID',
      `Malformed join token: expected ${expected}. Copy the whole token again`,
    )
  }
  return { caFingerprint: match[1] as string, secret: Buffer.from(match[2] as string, 'hex') }
}

/** Returns the ID that the coordinator uses to look up a token. It reveals nothing about the secret. */
export function tokenId(secret: Uint8Array): string {
  return toHex(derive(secret, 'p2p-core join token id v1', 8))
}

/** Returns the MAC key used for a token's join proofs. The coordinator stores this key instead of the secret. */
export function tokenKey(secret: Uint8Array): Uint8Array {
  return derive(secret, 'p2p-core join token key v1', 32)
}

/**
 * Returns the credential that a machine uses to download P2P Core. The machine cannot compute a join proof until P2P Core is installed, so the
 * credential must be computable in a shell script.
 * @returns the lower-case hex SHA-256 of a label followed by the hex secret
 */
export function downloadCredential(secret: Uint8Array): string {
  return hash('sha256', `p2p-core program ${toHex(secret)}`, 'hex')
}

function derive(secret: Uint8Array, label: string, length: number): Uint8Array {
  return new Uint8Array(hkdfSync('sha256', secret, new Uint8Array(), label, length))
}
