import type { BackupTarget } from '../../config/index.ts'
import { parseCredentials, requireSecret } from '../../backups/contract/destinations.ts'
import { messageOf } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'

export interface S3CredentialSources {
  /** File in the format of `~/.aws/credentials`. */
  file: string | undefined
  /** Name of a cluster secret whose value has the same format. */
  secretName: string | undefined
}

/**
 * Adds credentials to the S3 destinations. The credentials are read again for each backup. If they are unavailable, the destination's
 * `problem` field is set instead, so that backups to the other destinations still run.
 */
export async function withCredentials(
  places: readonly BackupTarget[],
  { file, secretName }: S3CredentialSources,
  needs: { files: Pick<Files, 'readFile'>; secretValue: (name: string) => string | undefined },
): Promise<BackupTarget[]> {
  if (file === undefined && secretName === undefined) return [...places]

  const read = async () => {
    const text =
      secretName === undefined
        ? Buffer.from(await needs.files.readFile(file ?? '')).toString()
        : requireSecret(needs, secretName)
    const {
      AWS_ACCESS_KEY_ID: accessKeyId,
      AWS_SECRET_ACCESS_KEY: secretAccessKey,
      AWS_SESSION_TOKEN: sessionToken,
    } = parseCredentials(text)
    if (accessKeyId && secretAccessKey) return { accessKeyId, secretAccessKey, sessionToken }
    throw new Error(`${secretName ?? file} must contain both aws_access_key_id and aws_secret_access_key`)
  }

  const credentials = await read().catch((error: unknown) => ({
    problem: `No credentials for S3: ${messageOf(error)}`,
  }))
  return places.map((place) => (place.kind === 's3' ? { ...place, ...credentials } : place))
}
