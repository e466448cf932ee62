import { readFile } from 'node:fs/promises'
import { toHex } from '../../base/binary/bytes.ts'
import { messageOf, StorageError } from '../../base/errors.ts'
import type { BackupTarget } from '../../config/index.ts'
import type { VaultResponse } from '../../backups/contract/hosted-vaults.ts'
import { systemClock, systemFiles, systemRandom } from '../../platform/index.ts'
import { rekeyVault, storeBackup, type UnlockKey, verifyVault } from '../../storage/index.ts'
import { drillBackup } from './drill.ts'
import { type AskNode, openPlace, type PlaceNeeds } from './open-place.ts'

const SECRET_BYTES = 32

/** Input of the backup process. Sent over IPC because it contains secrets. */
export interface BackupJob {
  /** Path of a snapshot of the vault. */
  file: string
  unlock: UnlockKey
  rootKeyEntry: string
  cluster: string
  /** Fingerprint of the cluster's root. */
  fingerprint: string
  keep: number
  /** For each destination, the name of a backup that this one supersedes. */
  replaces?: Record<string, string | undefined>
  places: readonly BackupTarget[]
  /** Set if the key file must not open this backup, because the node that stores it may have joined with that file. */
  excludesKeyFile?: boolean
}

/** Result for one backup destination. */
export interface DestinationResult {
  /** Name of the destination. */
  to: string
  /** Name of the new backup. */
  name?: string
  failure?: string
  /** Problems that did not fail the backup. */
  warnings?: string[]
}

/** The process cannot call nodes, so it asks the coordinator to. */
export interface NodeQuestion {
  id: number
  question: Parameters<AskNode>
}
export type NodeAnswer = { id: number } & ({ response: VaultResponse } | { failure: string })

/** Writes the snapshot to all destinations in parallel, so that a hung destination does not block the others. */
export async function runBackupJob(
  requested: BackupJob,
  onResult: (result: DestinationResult) => void,
  needs?: Omit<PlaceNeeds, 'onWarning'>,
): Promise<void> {
  const job = requested.excludesKeyFile ? await withoutKeyFile(requested) : requested
  const bytes = await readFile(job.file)
  await Promise.all(
    job.places.map(async (target) => {
      const warnings = new Set<string>()
      const onWarning = (warning: string): void => void warnings.add(warning)
      const result: DestinationResult = { to: target.name }
      try {
        result.name = await storeBackup(openPlace(target, { ...needs, onWarning }), bytes, {
          cluster: job.cluster,
          keep: job.keep,
          replaces: job.replaces?.[target.name],
          nowMs: systemClock.wallMs(),
          drill: (found) => drill(found, job),
          onWarning,
        })
      } catch (error) {
        result.failure = messageOf(error)
      }
      onResult({ ...result, ...(warnings.size > 0 && { warnings: [...warnings] }) })
    }),
  )
}

/** Gives the snapshot a random secret in place of the key file's. Only this job's test restore ever knows that secret. */
async function withoutKeyFile(job: BackupJob): Promise<BackupJob> {
  const { slots } = await verifyVault(systemFiles, job.file, job.unlock)
  if (!slots.includes('plot')) return job

  const unlock: UnlockKey = { kind: 'plot', secret: toHex(systemRandom.bytes(SECRET_BYTES)) }
  await rekeyVault({ files: systemFiles, random: systemRandom }, job.file, job.unlock, unlock)
  return { ...job, unlock }
}

async function drill(found: Uint8Array, { unlock, rootKeyEntry, fingerprint }: BackupJob): Promise<void> {
  const report = await drillBackup(found, { unlock, rootKeyEntry })
  if (report.fingerprint === fingerprint) return
  throw new StorageError(
    'P2P_STORAGE_DAMAGED',
    'Backup verification failed: the backup that was read back belongs to another cluster',
  )
}
