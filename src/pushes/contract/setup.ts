/* What a proposed project file leaves to the user: questions, and warnings whose fix is known. */
import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe } from '../../base/json/schema-docs.ts'
import { VARIABLE_NAME } from '../../base/text/variables.ts'

export const REMARKS_MAX = 32
export const REMARK_CHARACTERS_MAX = 500
const EDITS_MAX = 8
const PATH_KEYS_MAX = 4

const TEXT = z.string().max(REMARK_CHARACTERS_MAX)
const KEY = z.string().min(1).max(128)

export const VARIABLE_QUESTION = z.strictObject({
  variable: z.string().regex(VARIABLE_NAME),
  services: describe(z.array(KEY).max(REMARKS_MAX), 'The keys of the services that need it'),
  why: describe(TEXT, 'A clause that follows "because"'),
  is_secret: z.boolean(),
  suggestion: describe(TEXT.optional(), 'A value that the user may accept. A secret has none'),
})

const PLACE = { service: KEY, path: describe(z.array(KEY).min(1).max(PATH_KEYS_MAX), 'The keys below the service') }

const SERVICE_EDIT = z.union([
  z.strictObject({ ...PLACE, set: z.union([TEXT, z.number(), z.boolean()]) }),
  z.strictObject({ ...PLACE, add: describe(TEXT, 'An item for a list') }),
])

export const REMEDY = z.strictObject({
  fix: describe(
    z.strictObject({ label: TEXT, edits: z.array(SERVICE_EDIT).min(1).max(EDITS_MAX) }).optional(),
    'The change of p2p.yaml that ends the warning',
  ),
  until: describe(z.strictObject(PLACE).optional(), 'The warning ends once the user has set or changed this key'),
  is_fatal: describe(z.boolean().optional(), 'Set if the app will fail or lose data'),
})

export type VariableQuestion = Internal<typeof VARIABLE_QUESTION>
export type ServiceEdit = Internal<typeof SERVICE_EDIT>
export type Remedy = Internal<typeof REMEDY>
