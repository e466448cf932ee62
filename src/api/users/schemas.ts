import { z } from 'zod'
import { USER_ROLES } from '../../base/cluster/identity.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { MEMBERSHIP, PASSKEY, USER, USER_SESSION } from '../../access/contract/user-schemas.ts'

export const ACCOUNT = z
  .object({
    name: z.string(),
    role: z.enum(USER_ROLES),
    ...MEMBERSHIP,
    is_user: z.boolean().register(SCHEMA_DOCS, {
      description:
        'False when signed in with the operator credential, which has no second factor, passkeys or sessions',
    }),
    has_code: z.boolean().register(SCHEMA_DOCS, { description: 'Whether a TOTP second factor is set up' }),
    passkeys: z.array(PASSKEY).register(SCHEMA_DOCS, { description: 'Oldest first' }),
    sessions: z.array(USER_SESSION).register(SCHEMA_DOCS, { description: 'Newest first' }),
  })
  .register(SCHEMA_DOCS, { id: 'Account' })

export const SESSION = z
  .object({
    name: z.string(),
    role: z.enum(USER_ROLES),
    ...MEMBERSHIP,
    program: z.enum(['deploy', 'agent']).optional().register(SCHEMA_DOCS, {
      description: 'Present for a deploy token, which can deploy in addition to what its role allows, and for an agent',
    }),
    expires_at: z.iso.datetime().nullable().register(SCHEMA_DOCS, {
      description:
        'When the session expires, or null if it never does. Fetching the session before this time extends it, up to a total of 12 hours',
    }),
  })
  .register(SCHEMA_DOCS, { id: 'Session' })

export const ACCESS_TOKEN = z.object({
  access_token: z.string(),
  token_type: z.literal('bearer'),
  expires_in: z.int().register(SCHEMA_DOCS, { description: 'Seconds' }),
  role: z.enum(USER_ROLES),
  ...MEMBERSHIP,
  refresh_token: z.string().optional().register(SCHEMA_DOCS, {
    description:
      'Issued only to users. The refresh token can be exchanged once for a new access token and a new refresh token',
  }),
  refresh_expires_in: z
    .int()
    .optional()
    .register(SCHEMA_DOCS, { description: 'Seconds until the session expires, regardless of refreshes' }),
})

export const INVITED_USER = z.object({
  user: USER,
  invitation: z.object({ secret: z.string(), ends_at_ms: z.number() }).optional().register(SCHEMA_DOCS, {
    description:
      'The invitation secret, which is shown only once. To use it, open `/dashboard#invitation=<secret>`. Absent if a password was provided',
  }),
  token: z.string().optional().register(SCHEMA_DOCS, {
    description: "A service account's token. Shown only once, and valid until the account is removed or reset",
  }),
})

export const SIGN_IN_METHODS = z.object({
  password: z.boolean(),
  passkey: z.boolean().register(SCHEMA_DOCS, {
    description: 'Whether the request was sent to a hostname rather than an IP address. Passkeys require a hostname',
  }),
  oidc: z
    .object({ issuer: z.string() })
    .nullable()
    .register(SCHEMA_DOCS, { description: 'Start the sign-in at /auth/oidc/start' }),
})

export const USERS = z.object({
  users: z.array(USER),
  signed_in_by_provider: z
    .array(
      z.object({
        name: z.string(),
        role: z.enum(USER_ROLES),
        ...MEMBERSHIP,
        sessions: z.int(),
        signed_in_at_ms: z.number().register(SCHEMA_DOCS, { description: 'Unix milliseconds' }),
      }),
    )
    .optional()
    .register(SCHEMA_DOCS, {
      description:
        'Users who have no local account and are currently signed in with OpenID Connect. Removing such a user signs them out',
    }),
})

export const LOGIN_LINK = z.object({
  secret: z.string(),
  public_url: z
    .string()
    .optional()
    .register(SCHEMA_DOCS, { description: "The coordinator's URL, if it has a `public_address`" }),
  expires_in: z.int().register(SCHEMA_DOCS, { description: 'Seconds' }),
})

export const TOTP_SECRET = z.object({
  secret: z.string().register(SCHEMA_DOCS, { description: 'Base32' }),
  address: z.string().register(SCHEMA_DOCS, { description: 'An `otpauth://…` URL, for a QR code or a link' }),
})

export const RECOVERY_CODES = z.object({
  recovery_codes: z
    .array(z.string())
    .register(SCHEMA_DOCS, { description: 'Shown only once. Each code can be used once' }),
})

export const INVITEE = z.object({ name: z.string(), role: z.enum(USER_ROLES) })

/** Passed unchanged to the browser's WebAuthn functions. */
export const PASSKEY_OPTIONS = z.object({
  options: z
    .record(z.string(), z.unknown())
    .register(SCHEMA_DOCS, { description: 'For `navigator.credentials`, as JSON' }),
})

export const REVOCATION = z.object({ message: z.string() })
