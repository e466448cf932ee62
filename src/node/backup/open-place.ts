import type { BackupTarget } from '../../config/index.ts'
import { StorageError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import {
  HOSTED_VAULTS_DIRECTORY,
  VAULT_CHUNK_BYTES,
  type VaultRequest,
  type VaultResponse,
} from '../../backups/contract/hosted-vaults.ts'
import { systemFiles } from '../../platform/index.ts'
import { type BackupDestination, directoryDestination, s3Destination } from '../../storage/index.ts'

/** More than the largest vault. */
const CHUNKS_MAX = (512 * 1_024 * 1_024) / VAULT_CHUNK_BYTES

export type AskNode = (nodeId: NodeId, request: VaultRequest) => Promise<VaultResponse>

export interface PlaceNeeds {
  onWarning?: (warning: string) => void
  onProgress?: () => void
  /** Absent unless the coordinator is running. */
  askNode?: AskNode
}

/** Opens a configured directory, node or bucket. @throws {StorageError} if credentials are missing, or no node can be reached */
export function openPlace(
  target: BackupTarget,
  { onWarning, onProgress, askNode }: PlaceNeeds = {},
): BackupDestination {
  if (target.kind === 'node') {
    if (askNode) return nodeDestination((request) => askNode(target.nodeId, request).finally(onProgress))
    const message = `only a running coordinator can read from a node. Copy ${HOSTED_VAULTS_DIRECTORY} from the state directory of ${target.nodeId} to this machine, and run: p2p storage restore DIRECTORY`
    throw new StorageError('P2P_STORAGE_NOT_FOUND', message)
  }
  if (target.kind === 'folder') return directoryDestination(systemFiles, target.path)
  const { address, accessKeyId, secretAccessKey, sessionToken, problem } = target
  if (problem !== undefined) throw new StorageError('P2P_STORAGE_PERMISSIONS', problem)
  if (accessKeyId !== undefined && secretAccessKey !== undefined) {
    return s3Destination({ ...address, accessKeyId, secretAccessKey, sessionToken, onWarning, onProgress })
  }
  const message = `${target.name} needs credentials. Set "credentials_file" or "credentials_secret" under "backup" in the config file, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the coordinator's environment`
  throw new StorageError('P2P_STORAGE_PERMISSIONS', message)
}

function nodeDestination(ask: (request: VaultRequest) => Promise<VaultResponse>): BackupDestination {
  return {
    list: async () => (await ask({ op: 'list' })).names ?? [],
    async write(name, bytes) {
      for (let offset = 0; offset < bytes.length; offset += VAULT_CHUNK_BYTES) {
        const end = offset + VAULT_CHUNK_BYTES
        const data = Buffer.from(bytes.subarray(offset, end)).toString('base64')
        await ask({ op: 'write', name, offset, data, is_last: end >= bytes.length })
      }
    },
    async read(name) {
      const chunks: Buffer[] = []
      do {
        const { data = '' } = await ask({ op: 'read', name, offset: chunks.length * VAULT_CHUNK_BYTES })
        chunks.push(Buffer.from(data, 'base64'))
      } while (chunks.at(-1)?.length === VAULT_CHUNK_BYTES && chunks.length < CHUNKS_MAX)
      return Buffer.concat(chunks)
    },
    remove: async (name) => void (await ask({ op: 'remove', name })),
  }
}
