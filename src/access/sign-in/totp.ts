import { createHmac } from 'node:crypto'

/** Length of a time step (RFC 6238 section 5.2). */
const STEP_S = 30
/** Codes from the previous and next steps are also accepted, to allow for clock skew and typing time. */
const SKEW_STEPS = 1
const DIGITS = 6

/** Length of the secret in bytes. It matches the hash length, as RFC 4226 section 4 (R6) recommends. */
export const TOTP_SECRET_BYTES = 20

const ALPHABET = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567'

/** Encodes as Base32 without padding (RFC 4648 section 6), the format that authenticator apps expect. */
export function toBase32(bytes: Uint8Array): string {
  let text = ''
  let held = 0
  let bits = 0
  for (const byte of bytes) {
    held = ((held << 8) | byte) & 0xfff
    for (bits += 8; bits >= 5; bits -= 5) text += ALPHABET[(held >> (bits - 5)) & 31]
  }
  return bits > 0 ? text + ALPHABET[(held << (5 - bits)) & 31] : text
}

/** Returns the time step that contains the given time. */
function stepAt(wallMs: number): number {
  return Math.floor(wallMs / 1_000 / STEP_S)
}

/**
 * Returns the code for the given time, using HMAC-SHA-1 and dynamic truncation (RFC 4226 section 5.3). This is the only variant that every
 * authenticator supports.
 */
export function totpCode(secret: Uint8Array, wallMs: number): string {
  return codeOfStep(secret, stepAt(wallMs))
}

function codeOfStep(secret: Uint8Array, step: number): string {
  const counter = Buffer.alloc(8)
  counter.writeBigUInt64BE(BigInt(step))
  const mac = createHmac('sha1', secret).update(counter).digest()
  const number = mac.readUInt32BE((mac[mac.length - 1] as number) & 15) & 0x7fff_ffff
  return String(number % 10 ** DIGITS).padStart(DIGITS, '0')
}

/**
 * Finds the time step for which a code is valid.
 * @param after the last step that was used. That step and all earlier steps are rejected, so that no code works twice.
 * @returns the step, which the caller must store and pass as `after` next time, or undefined if the code is wrong, expired or already used
 */
export function stepOfCode(secret: Uint8Array, code: string, wallMs: number, after: number): number | undefined {
  const now = stepAt(wallMs)
  for (let step = now - SKEW_STEPS; step <= now + SKEW_STEPS; step++) {
    if (step > after && codeOfStep(secret, step) === code) return step
  }
  return undefined
}

/** Returns the URL that authenticator apps import from a QR code or a link. */
export function totpAddress(secret: Uint8Array, { issuer, name }: { issuer: string; name: string }): string {
  const label = `${encodeURIComponent(issuer)}:${encodeURIComponent(name)}`
  return `otpauth://totp/${label}?secret=${toBase32(secret)}&issuer=${encodeURIComponent(issuer)}`
}
