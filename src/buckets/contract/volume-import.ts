import { z } from 'zod'
import { describe } from '../../base/json/schema-docs.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import type { OperationStatus } from '../../deploy/contract/operation.ts'

export const IMPORT_IDLE_MS_MAX = 60_000
/** The limit of S3. */
export const KEY_BYTES_MAX = 1_024
export const SKIPPED_NAMED_MAX = 50

const NAME = z.string().refine(isServiceName)
const NODE = z.string().max(63)
const COUNT = z.int().nonnegative()
const FOLDER = z
  .string()
  .max(2_048)
  .refine(
    (path) => path.split('/').every((name) => !/^\.{0,2}$|[\\\p{Cc}]/u.test(name)),
    'must be a relative path without ".", ".." or empty parts',
  )
const PREFIX = z
  .string()
  .max(512)
  .regex(/^(?!\/)[^\p{Cc}\p{Cs}]*$/u, 'must be one line that does not begin with "/"')

export const IMPORT_VOLUME = z.strictObject({
  volume: describe(z.string().min(1).max(255), "A volume of the bucket's project"),
  folder: describe(FOLDER.optional(), 'The folder of the volume to import. Default: all of it'),
  prefix: describe(PREFIX.optional(), 'The folder of the bucket that receives the files'),
})
export type ImportVolume = z.infer<typeof IMPORT_VOLUME>

/** Leader only. */
export interface VolumeImporting {
  /** Begins the operation that copies a volume's files into a bucket. @throws {DeployError} P2P_DEPLOY_REFUSED, P2P_DEPLOY_BUSY */
  importVolume(bucket: string, request: ImportVolume, by: string): Promise<OperationStatus>
}

export const VOLUME_OFFER = z.strictObject({ directory: NAME, folder: FOLDER, reader: NODE })
export const IMPORT_TASK = z.strictObject({
  bucket: NAME,
  source: NODE,
  ticket: z.string().max(64),
  prefix: z.string().max(KEY_BYTES_MAX),
})

export const IMPORT_PROGRESS = z.object({
  imported: COUNT,
  bytes: COUNT,
  unchanged: COUNT,
  skipped: COUNT,
  /** Names the first files that were skipped. */
  notes: z.array(z.string().max(1_024)).max(SKIPPED_NAMED_MAX),
  is_done: z.boolean().optional(),
  failure: z.string().max(4_096).optional(),
})
export type ImportProgress = z.infer<typeof IMPORT_PROGRESS>
