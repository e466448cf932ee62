import type { BackupTarget } from '../../config/index.ts'
import { StorageError } from '../../base/errors.ts'
import { systemFiles } from '../../platform/index.ts'
import { type BackupDestination, directoryDestination, s3Destination } from '../../storage/index.ts'

/** Opens a configured directory or bucket. @throws {StorageError} P2P_STORAGE_PERMISSIONS if credentials are missing */
export function openPlace(
  target: BackupTarget,
  onWarning?: (warning: string) => void,
  onProgress?: () => void,
): BackupDestination {
  if (target.kind === 'folder') return directoryDestination(systemFiles, target.path)
  const { address, accessKeyId, secretAccessKey, sessionToken, problem } = target
  if (problem !== undefined) throw new StorageError('P2P_STORAGE_PERMISSIONS', problem)
  if (accessKeyId !== undefined && secretAccessKey !== undefined) {
    return s3Destination({ ...address, accessKeyId, secretAccessKey, sessionToken, onWarning, onProgress })
  }
  const message = `${target.name} needs credentials. Set "credentials_file" or "credentials_secret" under "backup" in the config file, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the coordinator's environment`
  throw new StorageError('P2P_STORAGE_PERMISSIONS', message)
}
