import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe } from '../../base/json/schema-docs.ts'
import { BUCKET_QUOTA_MB_MAX } from '../../base/services/buckets.ts'
import { DATABASE_FORM, DATABASE_FORM_REQUEST } from '../../databases/contract/database-schemas.ts'
import { BUCKET } from './bucket-schemas.ts'

export const BUCKET_FORM_REQUEST = DATABASE_FORM_REQUEST.omit({ kind: true, version: true }).extend({
  hostname: describe(z.string().max(253).optional(), 'Asks for its `origin`'),
  options: z.strictObject({
    access: BUCKET.shape.access,
    copies: BUCKET.shape.copies,
    quota_mb: z.int().min(1).max(BUCKET_QUOTA_MB_MAX).optional(),
  }),
})

export const BUCKET_FORM = DATABASE_FORM.extend({
  origin: describe(z.string().optional(), 'The endpoint for S3 clients, such as `https://files.shop.example`'),
  manifest: describe(z.record(z.string(), z.unknown()), 'The keys of manifest.json that run the bucket'),
})

export type BucketFormRequest = Internal<typeof BUCKET_FORM_REQUEST>

/** Decides how a bucket runs. @throws {DeployError} P2P_DEPLOY_REFUSED if no node can run it */
export type BucketFormOf = (request: BucketFormRequest, project?: string) => Internal<typeof BUCKET_FORM>
