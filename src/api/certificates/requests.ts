import { z } from 'zod'
import { ACME_CREDENTIAL, JOIN_TOKEN } from '../../base/services/bounds.ts'
import { ROLES } from '../../base/cluster/identity.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { HEX_256 } from '../server/response-schemas.ts'

export const CREATE_ACME_CREDENTIAL_BODY = z.strictObject({
  label: z.string().min(1).max(ACME_CREDENTIAL.labelLengthMax),
  names: z.array(z.string().max(255)).max(ACME_CREDENTIAL.namesMax).default([]).register(SCHEMA_DOCS, {
    description:
      'The names that may be requested: exact names, wildcards (`*.` followed by a domain) and addresses. If the list is empty, any name that passes validation is allowed',
  }),
  uses: z.int().min(1).max(ACME_CREDENTIAL.usesMax).default(1),
  ttl_s: z
    .int()
    .min(ACME_CREDENTIAL.ttlSMin)
    .max(ACME_CREDENTIAL.ttlSMax)
    .default(24 * 3_600),
})

export const ROTATE_CA_BODY = z.strictObject({ kind: z.enum(['root', 'issuing']) })

export const FINISH_CA_ROTATION_BODY = z.strictObject({ force: z.boolean().default(false) }).nullish()

export const APPROVE_NODE_BODY = z
  .strictObject({
    fingerprint: HEX_256.optional().register(SCHEMA_DOCS, {
      description:
        'Must match the key that is waiting for approval, because an approval applies to a key rather than to a node name',
    }),
  })
  .nullish()

export const BAN_NODE_BODY = z
  .strictObject({
    fingerprint: HEX_256.optional().register(SCHEMA_DOCS, {
      description: 'An additional key to ban',
    }),
    reason: z.string().min(1).max(200).optional(),
  })
  .nullish()

export const CREATE_JOIN_TOKEN_BODY = z.strictObject({
  role: z.enum(ROLES).default('worker'),
  uses: z.int().min(1).max(JOIN_TOKEN.usesMax).default(1),
  ttl_s: z.int().min(JOIN_TOKEN.ttlSMin).max(JOIN_TOKEN.ttlSMax).default(600),
})
