import { Secret, TOTP } from 'otpauth'

/** Returns the code that an authenticator app shows at this time. */
export function totpCode(secret: Uint8Array, wallMs: number): string {
  return TOTP.generate({ secret: new Secret({ buffer: Uint8Array.from(secret).buffer }), timestamp: wallMs })
}
