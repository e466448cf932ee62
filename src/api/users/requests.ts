import { z } from 'zod'
import { SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { GRANTED_ROLES, USER_ROLES, SERVICE_ACCOUNT_RIGHTS } from '../../base/cluster/identity.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { TOKEN_TTL_S_DEFAULT, TOKEN_TTL_S_MAX } from '../../access/tokens/access-token.ts'
import { PASSKEY_ASSERTION, PASSKEY_REGISTRATION } from './passkey-schemas.ts'
import { MEMBER_PROJECTS_MAX } from '../../base/secrets/account-rules.ts'

const SECRET = z.string().min(1).max(1_024)

export const CHANGE_PASSWORD_BODY = z.strictObject({ current: SECRET, next: SECRET })

export const BEGIN_TOTP_BODY = z.strictObject({ password: SECRET })

export const CONFIRM_TOTP_BODY = z.strictObject({ code: z.string().min(1).max(64) })

export const REMOVE_TOTP_BODY = z.strictObject({ password: SECRET })

export const TAKE_INVITATION_BODY = z.strictObject({ secret: z.string().min(1).max(256), password: SECRET.optional() })

export const BEGIN_PASSKEY_BODY = z.strictObject({ password: z.string().min(1).max(1_024) })

export const ADD_PASSKEY_BODY = z.strictObject({
  label: z
    .string()
    .trim()
    .min(1)
    .max(64)
    .register(SCHEMA_DOCS, { description: 'A name for the passkey, chosen by the user' }),
  passkey: PASSKEY_REGISTRATION,
})

const CREDENTIAL = z.string().min(1).max(256)

/**
 * The length limit is generous. If a client sends another kind of token by mistake, the error then says that the token is invalid rather than
 * too long.
 */
const REFRESH_TOKEN = z.string().min(1).max(2_048)

/** A user's credentials. The password length limit is enforced later, so that a long password gets the same response as a wrong one. */
const NAME_AND_PASSWORD = {
  name: z.string().min(1).max(128),
  password: z.string().min(1).max(1_024),
  code: z.string().min(1).max(64).optional().register(SCHEMA_DOCS, {
    description: 'Authenticator code or recovery code. Required if a second factor is set up',
  }),
}

const REQUESTED_ROLE = z
  .enum(USER_ROLES)
  .optional()
  .register(SCHEMA_DOCS, { description: "Defaults to the credential's role and cannot exceed it" })

const TTL_S = z
  .int()
  .min(60)
  .max(TOKEN_TTL_S_MAX)
  .default(TOKEN_TTL_S_DEFAULT)
  .register(SCHEMA_DOCS, { description: 'Lifetime in seconds' })

export const CREATE_ACCESS_TOKEN_BODY = z.strictObject({
  credential: CREDENTIAL.optional().register(SCHEMA_DOCS, {
    description: 'The operator credential. Alternatively, send `name` and `password`',
  }),
  name: NAME_AND_PASSWORD.name.optional(),
  password: NAME_AND_PASSWORD.password.optional(),
  code: NAME_AND_PASSWORD.code,
  role: REQUESTED_ROLE,
  ttl_s: TTL_S,
})

export const REFRESH_ACCESS_TOKEN_BODY = z.strictObject({ refresh_token: REFRESH_TOKEN, ttl_s: TTL_S })

export const CREATE_LOGIN_LINK_BODY = z.strictObject({ credential: z.string().min(1).max(256) })

export const OPEN_SESSION_BODY = z.union([
  z.strictObject(NAME_AND_PASSWORD),
  z.strictObject({ credential: CREDENTIAL }),
  z.strictObject({ link: CREDENTIAL }),
  z.strictObject({ passkey: PASSKEY_ASSERTION }),
])

export const REVOKE_ACCESS_TOKEN_BODY = z.strictObject({ refresh_token: REFRESH_TOKEN.optional() }).nullish()

const NEW_NAME = z
  .string()
  .min(1)
  .max(63)
  .register(SCHEMA_DOCS, { description: 'Lower-case letters, digits and `._@-`' })

const NEW_PASSWORD = z.string().min(1).max(1_024)

const NAMES = z.array(SERVICE_NAME).min(1).max(64)

/** Empty for a member who has yet to create a project. */
const MEMBER_PROJECTS = z.array(SERVICE_NAME).max(MEMBER_PROJECTS_MAX)

const MEMBERSHIP = {
  projects: describe(MEMBER_PROJECTS.optional(), 'Limits a viewer, an operator or an owner to these projects'),
  views: describe(
    z
      .array(z.union([SERVICE_NAME, z.literal('*')]))
      .min(1)
      .max(MEMBER_PROJECTS_MAX)
      .optional(),
    'Further projects that the member may only view, or `*` for the whole cluster',
  ),
  owns: describe(NAMES.optional(), "Those of an operator's projects that they own. The role `owner` owns them all"),
  creates: describe(z.literal(true).optional(), 'Lets a member create projects, which they then own'),
  allow_new: describe(z.boolean().optional(), 'Accept projects that do not exist yet'),
}

export const ADD_USER_BODY = z.union([
  z.strictObject({ name: NEW_NAME, role: z.enum(GRANTED_ROLES), password: NEW_PASSWORD.optional(), ...MEMBERSHIP }),
  z.strictObject({ name: NEW_NAME, program: z.enum(SERVICE_ACCOUNT_RIGHTS) }),
  z.strictObject({ name: NEW_NAME, program: z.literal('deploy'), services: NAMES, projects: NAMES.optional() }),
  z.strictObject({ name: NEW_NAME, program: z.enum(['deploy', 'previews', 'agent']), projects: NAMES }),
])

export const SET_USER_ROLE_BODY = z.strictObject({
  role: z.enum(GRANTED_ROLES),
  ...MEMBERSHIP,
  projects: describe(
    MEMBER_PROJECTS.nullish(),
    'Replaces the projects and views. If omitted, a member keeps them. Null gives the role for the whole cluster',
  ),
})

export const RESET_USER_BODY = z.strictObject({ password: NEW_PASSWORD.optional() }).nullish()
