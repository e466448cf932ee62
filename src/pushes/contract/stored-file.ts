/* The project file that the cluster stores if no repository has one. See docs/adr/0066-stored-files.md. */
import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { FILE_REVIEW, isStorable, REMARK_CHARACTERS_MAX, REMARKS_MAX, SETUP } from './setup.ts'

const FILES_MAX = 64
/** The approved files and a draft must fit into one value of the store. */
export const STORED_BYTES_MAX = 320 * 1_024

const FILE = z.strictObject({
  path: z
    .string()
    .max(255)
    .regex(
      /^(?!(.*\/)?(\.{0,2}|\.[Gg][Ii][Tt])(\/|$))[^\p{Cc}\\\u2028\u2029]+$/u,
      "must be a relative path inside the project's folder",
    ),
  text: z.string(),
})

const FILES = describe(
  z
    .array(FILE)
    .max(FILES_MAX)
    .refine(([main]) => /^(p2p|compose)\.yaml$/.test(main?.path ?? ''), 'must begin with p2p.yaml or compose.yaml')
    .refine(
      (files) => !files.some((a) => files.some((b) => a !== b && `${a.path}/`.startsWith(`${b.path}/`))),
      'must not use a path twice',
    )
    .refine(
      (files) => new TextEncoder().encode(JSON.stringify(files)).length <= STORED_BYTES_MAX,
      `must be at most ${STORED_BYTES_MAX / 1_024} KB in total. Keep larger files in a repository`,
    ),
  'p2p.yaml or compose.yaml, and then the files that it needs',
)

const REMARKS = z.array(z.string().max(REMARK_CHARACTERS_MAX)).max(REMARKS_MAX).optional()
const VERSION = describe(z.int().min(1), 'The version that the user has read. The request is refused if it is outdated')

export const NEW_FILE = z.strictObject({
  files: FILES,
  notes: describe(REMARKS, 'What the files run'),
  warnings: describe(REMARKS, 'What the user should do before approving them'),
  variables: describe(REMARKS, 'The names of variables that the app needs and the files do not set'),
})

export const FILE_EDIT = z.strictObject({
  files: FILES,
  version: VERSION,
  with_head: describe(z.boolean().optional(), "Deploy it with the branch's newest commit, instead of the running one"),
})
export const FILE_VERSION = z.strictObject({ version: VERSION })

const CONTENTS = z.object({
  files: z.array(z.object({ path: z.string(), text: z.string() })),
  notes: REMARKS,
  warnings: REMARKS,
  variables: REMARKS,
  review: describe(FILE_REVIEW.optional(), 'For a draft that began as a proposal, as of its last plan'),
  by: describe(z.string().optional(), 'Unset if the cluster proposed the files'),
})

export const STORED_FILE = z
  .object({
    version: describe(z.int(), 'Increases with every edit'),
    approved: describe(CONTENTS.optional(), 'What pushes deploy'),
    draft: describe(
      CONTENTS.optional(),
      'Replaces `approved` once its push has been approved, and returns if that deploy fails',
    ),
  })
  .register(SCHEMA_DOCS, { id: 'StoredFile' })

export const STORED_FILE_STATE = z.object({
  version: z.int(),
  is_approved: describe(z.boolean(), 'Whether any version has been approved'),
  has_draft: z.boolean(),
  is_pending: describe(z.boolean(), 'Whether the draft waits for its turn, so that `last_push` is not about it yet'),
})

const PROPOSED_FILE = NEW_FILE.extend({ setup: SETUP.refine(isStorable).optional() })

/** Which file a job's client has read: the commit's own, the stored one, or one that it has written. */
export const FILE_REPORT = z.union([z.enum(['own', 'stored']), PROPOSED_FILE])

export type ProjectFiles = Internal<typeof FILES>
export type NewFile = Internal<typeof NEW_FILE>
export type ProposedFile = Internal<typeof PROPOSED_FILE>
export type FileEdit = Internal<typeof FILE_EDIT>
export type StoredFile = Internal<typeof STORED_FILE>
export type FileReport = Internal<typeof FILE_REPORT>
