import { z } from 'zod'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { DAY_MS } from '../../base/time.ts'
import { PROJECT_NAME, SOURCE } from '../../deploy/contract/deployment-schemas.ts'
import { isPreviewName, PREVIEW_NAME_RULE } from './preview-name.ts'

export const PREVIEW_NAME = describe(z.string().refine(isPreviewName, PREVIEW_NAME_RULE), 'Preview name')

const HOST_PATTERN = z
  .string()
  .max(253)
  .regex(
    /^[a-z0-9-]*\*[a-z0-9-]*(\.[a-z0-9-]+)+$/,
    'must be in lower case with one "*" before the first dot, such as *.shop.example',
  )

export const PREVIEW_LIMITS = { instances: 1, memoryMb: 1_024 }

export const ALLOW_PREVIEWS = z.strictObject({
  hosts: describe(z.array(HOST_PATTERN).max(16), 'Patterns such as `*.shop.example`'),
  is_public: describe(z.boolean().default(false), 'Whether visitors need no login'),
  max: describe(z.int().min(1).max(100).default(10), 'Maximum number of previews'),
  expire_ms: describe(
    z
      .int()
      .min(1_000)
      .max(365 * DAY_MS)
      .default(7 * DAY_MS),
    'A preview is removed this long after its last deploy',
  ),
  instances: describe(z.int().min(1).max(100).default(PREVIEW_LIMITS.instances), 'Maximum instances of each service'),
  memory_mb: describe(
    z.int().min(16).max(1_048_576).default(PREVIEW_LIMITS.memoryMb),
    'Maximum memory of each instance',
  ),
  seed: describe(PROJECT_NAME.optional(), 'The project whose latest backup fills a new preview'),
  without_sandbox: describe(z.boolean().optional(), 'Accept that they run although a node has no sandbox'),
})

export const PREVIEW_SETTINGS = z
  .object({
    project: z.string(),
    hosts: z.array(z.string()),
    is_public: z.boolean(),
    max: z.int(),
    expire_ms: z.number(),
    instances: z.int(),
    memory_mb: z.int(),
    seed: z.string().optional(),
    without_sandbox: z.boolean().optional(),
  })
  .register(SCHEMA_DOCS, { id: 'PreviewSettings' })

export const PREVIEW = z
  .object({
    project: describe(z.string(), 'The project of which it is a preview'),
    name: z.string(),
    runs_as: describe(z.string(), 'Its own project, `PROJECT-preview-NAME`'),
    branch: describe(z.string().optional(), 'Set if it follows a branch of a connected repository'),
    repository: describe(
      z.string().nullish(),
      'The repository whose push created it, such as `github.com/team/shop`, or `null` if no push did. Absent if unknown',
    ),
    state: describe(
      z.enum(['waiting', 'deploying', 'seeding', 'ready', 'failed', 'removing']),
      'In the state `waiting`, its first deploy has not begun, or its project was removed',
    ),
    problem: describe(z.string().optional(), 'Why it has failed, or what its removal is waiting for'),
    hosts: z.array(z.string()),
    source: SOURCE.optional(),
    by: z.string(),
    deployed_at_ms: z.number(),
    expires_at_ms: z.number(),
    is_rehearsal: describe(z.boolean().optional(), 'A rehearsal ends with its command, instead of expiring'),
  })
  .register(SCHEMA_DOCS, { id: 'Preview' })

export const PREVIEWS = z.object({
  previews: z.array(PREVIEW),
  settings: describe(z.array(PREVIEW_SETTINGS), 'One entry for each project that may have previews'),
})
