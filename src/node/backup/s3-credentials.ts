import type { BackupTarget } from '../../config/index.ts'
import { messageOf, StorageError } from '../../base/errors.ts'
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
  const read = async (): Promise<Partial<BackupTarget>> => {
    try {
      const text = secretName === undefined ? await readText(needs.files, file ?? '') : needs.secretValue(secretName)
      if (text === undefined)
        throw missingCredentialsError(`secret ${secretName} does not exist. Set it with: p2p secrets set ${secretName}`)
      return (
        parseCredentials(text) ?? {
          problem: `${secretName ?? file} must contain both aws_access_key_id and aws_secret_access_key`,
        }
      )
    } catch (error) {
      return { problem: messageOf(error) }
    }
  }
  const credentials = await read()
  return places.map((place) => (place.kind === 's3' ? ({ ...place, ...credentials } as BackupTarget) : place))
}

async function readText(files: Pick<Files, 'readFile'>, path: string): Promise<string> {
  try {
    return Buffer.from(await files.readFile(path)).toString()
  } catch (error) {
    throw missingCredentialsError(`cannot read ${path}: ${messageOf(error)}`)
  }
}

/** Reads the section `default`, or the lines before any section. */
function parseCredentials(
  text: string,
): { accessKeyId: string; secretAccessKey: string; sessionToken: string | undefined } | undefined {
  const values = new Map<string, string>()
  let section = 'default'
  for (const line of text.split('\n').map((each) => each.trim())) {
    section = /^\[(.+)\]$/.exec(line)?.[1]?.trim() ?? section
    const [, name, value] = /^(\w+)\s*=\s*(\S+)$/.exec(line) ?? []
    if (section === 'default' && name !== undefined && value !== undefined) values.set(name.toLowerCase(), value)
  }
  const accessKeyId = values.get('aws_access_key_id')
  const secretAccessKey = values.get('aws_secret_access_key')
  if (accessKeyId === undefined || secretAccessKey === undefined) return undefined
  return { accessKeyId, secretAccessKey, sessionToken: values.get('aws_session_token') }
}

function missingCredentialsError(why: string): StorageError {
  return new StorageError('P2P_STORAGE_PERMISSIONS', `No credentials for S3: ${why}`)
}
