import { Buffer } from 'node:buffer'
import { toHex } from '../base/binary/bytes.ts'
import { PkiError } from '../base/errors.ts'

/** A secret that the coordinator writes to a file with mode 0600, for workers running as the same user on the same machine. */
export interface MachineJoinSecret {
  /** Fingerprint of the coordinator's CA, lower-case hex. */
  fingerprint: string
  /** The 32-byte HMAC key for join proofs of kind `host`. */
  key: Uint8Array
}

/** Formats the file contents: `P2P1-HOST-<64 hex digits>-<64 hex digits>` and a newline. */
export function formatMachineJoinSecret(secret: MachineJoinSecret): string {
  return `P2P1-HOST-${secret.fingerprint}-${toHex(secret.key)}\n`
}

/** Parses the file contents. @throws {PkiError} P2P_PKI_TOKEN_INVALID */
export function parseMachineJoinSecret(text: string): MachineJoinSecret {
  const match = /^P2P1-HOST-([0-9a-f]{64})-([0-9a-f]{64})$/.exec(text.trim())
  if (!match) {
    throw new PkiError(
      'P2P_PKI_TOKEN_INVALID',
      "This machine's join secret is corrupt. Restart the coordinator to rewrite it",
    )
  }
  return { fingerprint: match[1] as string, key: new Uint8Array(Buffer.from(match[2] as string, 'hex')) }
}
