import { posix } from 'node:path'
import { CliError, codeOf, type ErrorCode, messageOf } from '../../../base/errors.ts'
import { parseS3Address } from '../../../config/index.ts'
import { HOSTED_VAULTS_DIRECTORY } from '../../../backups/contract/hosted-vaults.ts'
import type { CoordinatorBackupSource, OpenedBackup } from '../../../node/index.ts'
import { plain } from '../../../client/terminal/style.ts'
import { askSecret } from '../../../client/prompt.ts'
import { DATA_DIRECTORY, type Machine } from './machine.ts'
import { backupDestination, LOCAL_BACKUPS } from './node-settings.ts'
import { listDirectory } from './repair.ts'
import { hasS3Credentials, type SetupRequest } from './request.ts'
import type { SetupNeeds } from './connections.ts'

const KEY_ADVICE = 'Set P2P_RECOVERY_KEY to the recovery key that you got when the cluster was created'
const ADVICE: Partial<Record<ErrorCode, string>> = {
  P2P_STORAGE_UNLOCK_FAILED: KEY_ADVICE,
  P2P_STORAGE_PASSWORD_INVALID: KEY_ADVICE,
  P2P_STORAGE_NOT_FOUND: 'Give --restore the value that --backup-to had',
  P2P_STORAGE_DAMAGED: 'To use an older backup, add its file name to the path of --restore',
}

/**
 * Fetches the backup that `--restore` names, and tests it on this computer.
 * @returns also the value of `--backup-to` that has put it there, if any
 * @throws {CliError} P2P_CLI_USAGE
 */
export async function fetchBackup(
  needs: SetupNeeds,
  machines: readonly Machine[],
  request: SetupRequest,
): Promise<OpenedBackup & { recoveryKey: string; backupTo: string | undefined }> {
  const { cli } = needs
  const { restore = '' } = request
  const [file = '', name] = /\/([^/?]+\.vault)(?=\?|$)/.exec(restore) ?? []
  const place = restore.replace(file, '') || '/'
  try {
    const given = cli.environment.P2P_RECOVERY_KEY || (cli.input.isTTY ? await askSecret(cli, 'Recovery key') : '')
    const recoveryKey = given.trim()
    if (recoveryKey === '') throw new Error(`The backup is encrypted. ${KEY_ADVICE}`)
    const { source, backupTo } = inBucket(place, request) ?? (await onMachines(needs, machines, place))
    const tools = (await cli.load(() => import('../../../node/index.ts'))).createStorageTools()
    return { ...(await tools.openBackup(source, recoveryKey, name)), recoveryKey, backupTo }
  } catch (error) {
    const sentences = [messageOf(error), ADVICE[codeOf(error) as ErrorCode] ?? []].flat().join('. ')
    const message = plain(`Cannot restore from ${restore}, so nothing was changed. ${sentences}`)
    throw new CliError('P2P_CLI_USAGE', message, {}, { cause: error })
  }
}

interface Found {
  source: CoordinatorBackupSource
  backupTo: string | undefined
}

function inBucket(name: string, request: SetupRequest): Found | undefined {
  const address = parseS3Address(name)
  if (!address) return undefined
  if (!hasS3Credentials(request)) throw new Error('Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in your environment')
  const {
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    AWS_SESSION_TOKEN: sessionToken,
  } = request.s3Credentials
  return { source: { kind: 's3', name, address, accessKeyId, secretAccessKey, sessionToken }, backupTo: name }
}

/** Searches all machines, because each leader writes to its own disk unless the directory is shared. */
async function onMachines(needs: SetupNeeds, machines: readonly Machine[], place: string): Promise<Found> {
  const [, nodeId] = /^node:(.*)/.exec(place) ?? []
  const holders = machines.filter(({ settings }) => nodeId === undefined || settings?.['node_id'] === nodeId)
  if (holders.length === 0) throw new Error(`None of the machines has the node ${nodeId}. Name its machine too`)
  const directories = nodeId
    ? [`${DATA_DIRECTORY}/state/${HOSTED_VAULTS_DIRECTORY}`]
    : [backupDestination(place), posix.resolve(place)]
  for (const directory of directories) {
    const files = new Map<string, Machine>()
    for (const machine of holders)
      for (const name of await listDirectory(needs, machine, directory))
        if (name.endsWith('.vault')) files.set(name, machine)
    if (files.size === 0) continue
    const read = async (name: string): Promise<Uint8Array> => {
      const path = posix.join(directory, name)
      const facts = await needs.connectionOf(files.get(name) as Machine).step('read_file', { path })
      return Buffer.from(facts.get('bytes') ?? '', 'base64')
    }
    const parent = posix.dirname(directory)
    const isOwn = directory === backupDestination(parent) && directory !== LOCAL_BACKUPS
    return { source: { list: async () => [...files.keys()], read }, backupTo: isOwn ? parent : undefined }
  }
  throw new Error(
    `No machine has a backup of a coordinator in ${directories.join(' or ')}. Mount the directory on the machines, or correct --restore`,
  )
}
