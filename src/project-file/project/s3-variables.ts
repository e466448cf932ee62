import type { ServiceKeys } from './service-keys.ts'

/**
 * Returns the variables that the key `s3` adds to a service, with placeholders. Those that the service sets are left out.
 * `files.local` has the same meaning as in `{url:files.local}`.
 */
export function s3Variables({ s3, env, secrets }: Pick<ServiceKeys, 's3' | 'env' | 'secrets'>): Record<string, string> {
  if (s3 === undefined) return {}

  const bucket = bucketOfS3Key(s3)
  const all = {
    AWS_ENDPOINT_URL_S3: `{url:${s3}}`,
    AWS_ACCESS_KEY_ID: `{url:${bucket}.user}`,
    AWS_SECRET_ACCESS_KEY: `{url:${bucket}.password}`,
    AWS_REGION: `{url:${bucket}.region}`,
    AWS_DEFAULT_REGION: `{url:${bucket}.region}`,
    // With the SDKs' default checksums, presigned uploads and multipart downloads fail.
    AWS_REQUEST_CHECKSUM_CALCULATION: 'when_required',
    AWS_RESPONSE_CHECKSUM_VALIDATION: 'when_required',
    // Laravel reads these.
    AWS_BUCKET: `{url:${bucket}.name}`,
    AWS_ENDPOINT: `{url:${s3}}`,
    AWS_USE_PATH_STYLE_ENDPOINT: 'true',
  }
  const own = { ...env, ...secrets }
  return Object.fromEntries(Object.entries(all).filter(([name]) => !Object.hasOwn(own, name)))
}

export function bucketOfS3Key(s3: string): string {
  return s3.replace(/\.local$/, '')
}
