import { StorageError } from '../../base/errors.ts'
import { xmlRoot, xmlValues } from '../../s3/index.ts'
import type { BackupDestination } from './backup-destination.ts'
import { S3Client, type S3ClientOptions } from './s3-client.ts'

export interface S3Options extends S3ClientOptions {
  /** No leading or trailing slash. May be empty. */
  folder: string
}

const PAGES_MAX = 1_000

/** Stores backups in a folder of a bucket at Amazon S3 or a compatible service. */
export function s3Destination({ folder, ...options }: S3Options): BackupDestination {
  const { bucket, endpoint, onWarning } = options
  const client = new S3Client(options)
  const prefix = folder === '' ? '' : `${folder}/`
  const listError = (reason: string): StorageError =>
    new StorageError('P2P_STORAGE_FAILED', `Cannot list bucket ${bucket} at ${endpoint}: ${reason}`, { bucket })
  return {
    async list() {
      const keys = new Set<string>()
      const cursors = new Set<string>()
      let cursor = {}
      while (cursors.size < PAGES_MAX) {
        // The delimiter skips subfolders, which may hold millions of objects.
        const query = { 'list-type': '2', prefix, delimiter: '/', ...cursor }
        const xml = (await client.send({ method: 'GET', query })).body.toString()
        if (!xmlRoot(xml)?.startsWith('ListBucket') || !/(?:ListBucket\w*\s*|\/)>$/.test(xml.trimEnd())) {
          throw listError(
            'the response is not a complete S3 listing. Check that endpoint= is the S3 API, not a web console',
          )
        }
        const page = xmlValues(xml, 'Key')
        for (const key of page) if (key.startsWith(prefix)) keys.add(key)
        const [token] = xmlValues(xml, 'NextContinuationToken')
        const [truncated = String(Boolean(token))] = xmlValues(xml, 'IsTruncated')
        if (truncated.trim().toLowerCase() !== 'true') return [...keys].map((key) => key.slice(prefix.length))
        // Servers that only support ListObjects v1 paginate with a marker.
        const next = token || xmlValues(xml, 'NextMarker')[0] || page.at(-1)
        if (next === undefined || cursors.has(next)) throw listError('the server does not return the next page')
        cursors.add(next)
        cursor = token ? { 'continuation-token': next } : { marker: next, 'start-after': next }
      }
      throw listError(`the listing has more than ${PAGES_MAX} pages. Give the backups a folder of their own`)
    },
    async write(name, body) {
      await client.send({ method: 'PUT', key: prefix + name, body })
    },
    read: async (name) => (await client.send({ method: 'GET', key: prefix + name })).body,
    async remove(name) {
      try {
        const { headers } = await client.send({ method: 'DELETE', key: prefix + name })
        if (headers['x-amz-delete-marker'] !== 'true') return
        onWarning?.(
          `Bucket ${bucket} has versioning enabled, so deleted backups still take up space until a lifecycle rule removes their noncurrent versions`,
        )
      } catch (error) {
        // Amazon reports success for a key that is already gone; some other providers do not.
        if (!(error instanceof StorageError && error.details.status === 404)) throw error
      }
    },
  }
}
