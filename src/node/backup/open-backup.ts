import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseJsonValue } from '../../base/store/control-store.ts'
import { codeOf, messageOf, StorageError } from '../../base/errors.ts'
import type { NodeRecord } from '../../base/cluster/member.ts'
import type { BackupTarget } from '../../config/index.ts'
import { readCertificate } from '../../pki/index.ts'
import { systemFiles, trustSystemAuthorities } from '../../platform/index.ts'
import { type BackupDestination, clustersOf, listVault, newestBackup, readVaultEntries } from '../../storage/index.ts'
import { formatHostPort } from '../../transport/index.ts'
import { savedRecords } from '../membership/saved-members.ts'
import { entry } from '../trust/identity-options.ts'
import { drillBackup } from './drill.ts'
import { openPlace } from './open-place.ts'
import { SETTINGS_KEY, type SavedSettings } from './saved-settings.ts'

export type BackedUpNode = Pick<NodeRecord, 'nodeId' | 'addresses' | 'labels'>

/** A coordinator's backup that has passed a test restore, and what it says about its cluster. */
export interface OpenedBackup {
  name: string
  /** Still encrypted. */
  bytes: Uint8Array
  cluster: string
  /** The root certificates, PEM. */
  trust: string
  /** The coordinator that made the backup comes first. */
  nodes: BackedUpNode[]
  acme: SavedSettings['acme']
}

export type CoordinatorBackupSource = BackupTarget | Pick<BackupDestination, 'list' | 'read'>

/**
 * Opens the newest backup. If several clusters share the source, the key selects one of them.
 * @param only the name of the backup to use instead
 * @throws {StorageError} P2P_STORAGE_NOT_FOUND, P2P_STORAGE_UNLOCK_FAILED or P2P_STORAGE_DAMAGED
 */
export async function openBackup(
  source: CoordinatorBackupSource,
  recoveryKey: string,
  only?: string,
): Promise<OpenedBackup> {
  trustSystemAuthorities()
  const place = 'kind' in source ? openPlace(source) : source
  const all = await place.list()
  const names = only ? all.filter((name) => name === only) : clustersOf(all).map((id) => newestBackup(all, id).name)
  if (names.length === 0) throw new StorageError('P2P_STORAGE_NOT_FOUND', 'It has no backup of a coordinator')
  const folder = await mkdtemp(join(tmpdir(), 'p2p-restore-'))
  let damage: string | undefined
  try {
    for (const name of names) {
      const file = join(folder, 'vault')
      const bytes = await place.read(name)
      await writeFile(file, bytes, { mode: 0o600 })
      try {
        return { name, bytes, ...(await describe(file, recoveryKey)) }
      } catch (error) {
        if (codeOf(error) === 'P2P_STORAGE_PASSWORD_INVALID') throw error
        if (codeOf(error) !== 'P2P_STORAGE_UNLOCK_FAILED')
          damage = `${name}: ${messageOf(error).replaceAll(file, name)}`
      }
    }
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
  if (damage !== undefined) throw new StorageError('P2P_STORAGE_DAMAGED', damage)
  throw new StorageError('P2P_STORAGE_UNLOCK_FAILED', `The recovery key does not open ${names.join(' or ')}`)
}

async function describe(file: string, secret: string): Promise<Omit<OpenedBackup, 'name' | 'bytes'>> {
  const unlock = { kind: 'recovery', secret } as const
  const { cluster } = await drillBackup(file, { unlock })
  const keys = (await listVault(systemFiles, file, unlock, '')).map(({ key }) => key)
  const values = await readVaultEntries(systemFiles, file, unlock, keys)
  const entries = new Map(keys.map((key, index) => [key, values[index] as Uint8Array]))
  const pem = (name: string): string => Buffer.from(entries.get(entry(name)) ?? []).toString()
  const certificate = pem('coordinator_cert.cer') || pem('worker_cert.cer')
  const own = certificate ? readCertificate(certificate) : undefined
  if (cluster === undefined || !own?.identity)
    throw new StorageError(
      'P2P_STORAGE_DAMAGED',
      'it is not the backup of a coordinator with the default certificate names',
    )
  const saved = entries.get(SETTINGS_KEY)
  const { labels = {}, acme, publicAddress } = (saved ? parseJsonValue(saved) : {}) as SavedSettings
  const { nodeId } = own.identity
  // Setup gives every node this port.
  const addresses = [...own.ipAddresses, publicAddress ?? []].flat().map((host) => formatHostPort(host, 8001))
  const others = savedRecords(entries).filter((record) => record.nodeId !== nodeId)
  return { cluster, trust: pem('ca_cert.cer'), nodes: [{ nodeId, addresses, labels }, ...others], acme }
}
