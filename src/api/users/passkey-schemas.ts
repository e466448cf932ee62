import { z } from 'zod'

const BYTES = (max: number) =>
  z
    .string()
    .regex(/^[\w-]*$/)
    .max(max)
/** A credential ID is at most 1,023 bytes (WebAuthn Level 3 section 4). */
const CREDENTIAL_ID = BYTES(1_364).min(1)
const CLIENT_DATA = BYTES(8_192)
/** Browsers may add the results of WebAuthn extensions. P2P Core requests no extensions, so it ignores all such results. */
const IGNORED = z.unknown().transform((): Record<string, never> => ({}))

const COMMON = {
  id: CREDENTIAL_ID,
  rawId: CREDENTIAL_ID,
  type: z.literal('public-key'),
  authenticatorAttachment: z.string().max(32).optional(),
  clientExtensionResults: IGNORED,
}

/** `RegistrationResponseJSON` (WebAuthn Level 3 section 5.1.7), as returned by the browser's `toJSON`. */
export const PASSKEY_REGISTRATION = z.object({
  ...COMMON,
  response: z.object({
    clientDataJSON: CLIENT_DATA,
    attestationObject: BYTES(16_384),
    transports: z.array(z.string().max(32)).max(8).optional(),
  }),
})

/** `AuthenticationResponseJSON`, as returned by the browser's `toJSON`. */
export const PASSKEY_ASSERTION = z.object({
  ...COMMON,
  response: z.object({
    clientDataJSON: CLIENT_DATA,
    authenticatorData: BYTES(4_096),
    signature: BYTES(4_096),
    userHandle: BYTES(128).optional(),
  }),
})
