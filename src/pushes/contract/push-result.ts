/* What a push's sandbox returns to the leader. The commit controls the sandbox, so the leader validates all of it. */
import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { PROJECT_REQUEST, PROJECT_SERVICES_MAX } from '../../deploy/contract/project-schemas.ts'
import { FILE_REVIEW, isStorable } from './setup.ts'
import { FILE_REPORT } from './stored-file.ts'

/** Enough for a request of the size that the API accepts, with a proposed file. */
export const RESULT_BYTES_MAX = 1_536 * 1_024
export const RESULT_WARNINGS_MAX = 64

/** Where a service and its keys are in the project file, as `p2p.yaml:6:5`. */
const SERVICE_PLACES = z.strictObject({
  service: z.string(),
  place: z.string(),
  keys: z.array(z.strictObject({ key: z.string(), place: z.string() })),
})

const REVIEW = FILE_REVIEW.refine(isStorable, 'is too large').optional()

const PACKED = z.strictObject({
  kind: z.literal('request'),
  file: FILE_REPORT,
  review: REVIEW,
  // The leader chooses the project, the preview and the rights. A commit cannot ask for `force`.
  request: PROJECT_REQUEST.pick({
    services: true,
    is_complete: true,
    undo: true,
    environment: true,
    tasks: true,
    rehearses: true,
    file: true,
    source: true,
  }),
  warnings: z.array(z.string()).max(RESULT_WARNINGS_MAX),
  places: z.array(SERVICE_PLACES).max(PROJECT_SERVICES_MAX),
})

const REHEARSED = z.strictObject({
  kind: z.literal('rehearsed'),
  rehearsed: PROJECT_REQUEST.shape.rehearsed,
  warnings: PACKED.shape.warnings,
})

const FAILURE = z.strictObject({
  kind: z.literal('failure'),
  file: FILE_REPORT.optional(),
  review: REVIEW,
  message: z.string(),
  is_temporary: z.boolean(),
})

export const PUSH_RESULT = z.discriminatedUnion('kind', [PACKED, REHEARSED, FAILURE])

/** The result as the sandbox writes it. */
export type SentPushResult = z.input<typeof PUSH_RESULT>
export type SentFailure = z.input<typeof FAILURE>
export type PushResult = Internal<typeof PUSH_RESULT>
export type PackedPush = Internal<typeof PACKED>
export type ServicePlaces = z.input<typeof SERVICE_PLACES>
