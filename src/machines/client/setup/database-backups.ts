import { posix } from 'node:path'
import { parseS3Address } from '../../../config/index.ts'
import type { DefaultSettings } from '../../../backups/contract/service-backups.ts'
import type { SetupClusterState } from './cluster.ts'
import { hasS3Credentials, type SetupRequest } from './request.ts'

/** The databases' place within `--backup-to`. */
const FOLDER = 'p2p-databases'
const S3_SECRET = 'backups/setup-s3'

/**
 * Returns the default for new databases that setup has to set, if any. It replaces a default only with `--backup-to`, and only if setup
 * would have chosen that default itself. A destination that the leader has chosen counts as none.
 * @param nodeId the node that stores the backups without `--backup-to`
 * @param view undefined if there is no cluster yet, or it is stopped
 */
export function defaultToSet(
  request: SetupRequest,
  nodeId: string | undefined,
  view: SetupClusterState | undefined,
): DefaultSettings | undefined {
  if (request.without.includes('restic')) return undefined
  const onNode = nodeId === undefined ? undefined : { to: `node:${nodeId}` }
  const current = view?.defaultBackups.is_automatic ? undefined : view?.defaultBackups.settings
  if (request.backupTo === undefined) return current ? undefined : onNode
  const wanted = settingsAt(request.backupTo)
  if (wanted.credentials !== undefined && !hasS3Credentials(request)) return undefined
  if (!current) return wanted
  const { to, credentials = S3_SECRET, ...schedule } = current
  const isOwn =
    (to === onNode?.to || to.endsWith(`/${FOLDER}`)) && credentials === S3_SECRET && Object.keys(schedule).length === 0
  return isOwn && to !== wanted.to ? wanted : undefined
}

/** Returns the present default if it is a directory that setup has chosen. A machine that is added needs that directory too. */
export function defaultDirectory({ defaultBackups }: SetupClusterState): DefaultSettings | undefined {
  const { settings } = defaultBackups
  return settings?.to.startsWith('/') && settings.to.endsWith(`/${FOLDER}`) ? settings : undefined
}

/** Returns the default of a restored cluster if it is setup's own bucket, whose credentials may have changed since the backup. */
export function restoredBucket(
  request: SetupRequest,
  { defaultBackups }: SetupClusterState,
): DefaultSettings | undefined {
  const { settings } = defaultBackups
  if (request.restore === undefined || request.backupTo === undefined || !hasS3Credentials(request)) return undefined
  return settings?.credentials === S3_SECRET && settings.to === settingsAt(request.backupTo).to ? settings : undefined
}

/** restic writes an S3 address differently from the coordinator. */
export function settingsAt(backupTo: string): DefaultSettings {
  const address = parseS3Address(backupTo)
  if (!address) return { to: posix.join(backupTo, FOLDER) }
  return { to: `s3:${address.endpoint}/${posix.join(address.bucket, address.folder, FOLDER)}`, credentials: S3_SECRET }
}

/** Returns the value of the secret that {@link settingsAt} names. */
export function s3Secret({ backupTo = '', s3Credentials }: SetupRequest): string {
  // Without a region, restic asks the server for the bucket's.
  const region = new URL(backupTo).searchParams.get('region')
  return Object.entries({ ...s3Credentials, ...(region !== null && { AWS_DEFAULT_REGION: region }) })
    .map(([name, value]) => `${name}=${value}\n`)
    .join('')
}
