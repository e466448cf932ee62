/* Codes have six digits, last 30 s and use HMAC-SHA-1. These are the library's defaults, and the only variant that every authenticator supports. */
import { Secret, TOTP } from 'otpauth'

/** Codes from the previous and next steps are also accepted, to allow for clock skew and typing time. */
const SKEW_STEPS = 1

/** Length of the secret in bytes. It matches the hash length, as RFC 4226 section 4 (R6) recommends. */
export const TOTP_SECRET_BYTES = 20

/** Encodes as Base32 without padding, the format that authenticator apps expect. */
export function toBase32(bytes: Uint8Array): string {
  return secretOf(bytes).base32
}

/**
 * Finds the time step for which a code is valid.
 * @param after the last step that was used. That step and all earlier steps are rejected, so that no code works twice.
 * @returns the step, which the caller must store and pass as `after` next time, or undefined if the code is wrong, expired or already used
 */
export function stepOfCode(secret: Uint8Array, code: string, wallMs: number, after: number): number | undefined {
  // The library's comparison throws for characters beyond ASCII.
  if (!/^\d+$/.test(code)) return undefined

  const skew = TOTP.validate({ token: code, secret: secretOf(secret), timestamp: wallMs, window: SKEW_STEPS })
  if (skew === null) return undefined

  const step = TOTP.counter({ timestamp: wallMs }) + skew
  return step > after ? step : undefined
}

/** Returns the URL that authenticator apps import from a QR code or a link. It leaves out the defaults, to keep the code small. */
export function totpAddress(secret: Uint8Array, { issuer, name }: { issuer: string; name: string }): string {
  const label = `${encodeURIComponent(issuer)}:${encodeURIComponent(name)}`
  return `otpauth://totp/${label}?secret=${toBase32(secret)}&issuer=${encodeURIComponent(issuer)}`
}

/** Copies the bytes, because a `Buffer` may be a view of a larger one. */
function secretOf(bytes: Uint8Array): Secret {
  return new Secret({ buffer: Uint8Array.from(bytes).buffer })
}
