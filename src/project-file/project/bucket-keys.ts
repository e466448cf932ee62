import { z } from 'zod'
import { BUCKET_ACCESS, BUCKET_QUOTA_MB_MAX } from '../../base/services/buckets.ts'

const QUOTA_RULE = 'must be a size of at least 1MB, such as 500MB or 20GB'

export const BUCKET_KEY = z.enum(
  BUCKET_ACCESS,
  'must be private, or public if anyone may read its objects. To give an app a bucket, use "s3"',
)
// A bare number lacks its unit, so the usual advice to quote it would not help.
export const QUOTA_KEY = z.coerce.string<string>().refine((text) => quotaMbOf(text) !== undefined, QUOTA_RULE)
export const S3_KEY = z
  .string()
  .regex(/^[\w-]+(\.local)?$/, 'must name a bucket of this file, such as files or files.local')

/** @returns undefined for an invalid size */
export function quotaMbOf(text: string): number | undefined {
  const [, number, unit = ''] = /^(\d+(?:\.\d+)?) ?([MGT])i?B?$/i.exec(text) ?? []
  const megabytes = Math.floor(Number(number) * 1_024 ** 'MGT'.indexOf(unit.toUpperCase()))
  return megabytes >= 1 && megabytes <= BUCKET_QUOTA_MB_MAX ? megabytes : undefined
}
