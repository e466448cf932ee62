import { Buffer } from 'node:buffer'
import { messageOf, StorageError } from '../../base/errors.ts'
import type { BackupDestination } from './backup-destination.ts'

export interface StoreBackupOptions {
  /** Prefix of the names of this cluster's backups. */
  cluster: string
  /** Number of backups to retain. */
  keep: number
  /** The name of a backup that the new one supersedes. It does not count, and is deleted. */
  replaces?: string | undefined
  nowMs: number
  /** Test-restores the bytes that were read back from the destination. Throws if they would not produce a working coordinator. */
  drill: (bytes: Uint8Array) => Promise<void>
  /** Receives the reason why a backup could not be deleted, for example a retention rule. */
  onWarning?: (warning: string) => void
}

const NUMBER_DIGITS = 6
/** Deletion stops after this many failures. If a retention rule protects the oldest backups, it also protects the newer backups. */
const DELETE_FAILURES_MAX = 3

/**
 * Writes a backup, reads it back and test-restores it. Only then are the oldest backups deleted. Backups are ordered by sequence number, so a
 * wrong clock cannot cause a deletion.
 * @returns the name of the new backup
 * @throws if verification fails; the new backup is then removed and all others are kept
 */
export async function storeBackup(
  place: BackupDestination,
  bytes: Uint8Array,
  { cluster, keep, replaces, nowMs, drill, onWarning }: StoreBackupOptions,
): Promise<string> {
  const earlier = (await place.list())
    .flatMap((name) => numberedBackups(cluster, name))
    .sort((a, b) => a.number - b.number)
  const number = String((earlier.at(-1)?.number ?? 0) + 1).padStart(NUMBER_DIGITS, '0')
  const time = new Date(nowMs).toISOString().slice(0, 16).replace(':', '')
  const name = `${cluster}-${number}-${time}.vault`
  await place.write(name, bytes)
  try {
    const found = await place.read(name)
    if (!Buffer.from(found).equals(bytes)) {
      throw new StorageError(
        'P2P_STORAGE_DAMAGED',
        `${name} differs from what was written. Check the disk at the backup destination`,
      )
    }
    await drill(found)
  } catch (error) {
    await place.remove(name).catch((cause: unknown) => {
      onWarning?.(`The failed backup ${name} could not be deleted; do not restore it. ${messageOf(cause)}`)
    })
    throw error
  }
  const failures: string[] = []
  const counted = earlier.filter((old) => old.name !== replaces)
  const kept = counted.slice(Math.max(0, counted.length + 1 - keep))
  for (const old of earlier.filter((each) => !kept.includes(each))) {
    await place.remove(old.name).catch((error: unknown) => failures.push(messageOf(error)))
    if (failures.length === DELETE_FAILURES_MAX) break
  }
  if (failures.length > 0) onWarning?.(`Old backups could not be deleted, so more than ${keep} remain. ${failures[0]}`)
  return name
}

/**
 * Returns the newest backup among `names`.
 * @param cluster required if the backups belong to several clusters
 * @throws {StorageError} P2P_STORAGE_NOT_FOUND if there is no backup or the cluster is ambiguous
 */
export function newestBackup(names: readonly string[], cluster?: string): { name: string; number: number } {
  const clusters = clustersOf(names)
  const [only, ...others] = cluster === undefined ? clusters : [cluster]
  if (others.length > 0) {
    const message = `found backups of several clusters; choose one with --cluster ${clusters.join(' | ')}`
    throw new StorageError('P2P_STORAGE_NOT_FOUND', message)
  }
  const [newest] = names.flatMap((name) => numberedBackups(only ?? '', name)).sort((a, b) => b.number - a.number)
  if (newest) return newest
  throw new StorageError('P2P_STORAGE_NOT_FOUND', `no backup${cluster === undefined ? '' : ` of ${cluster}`} was found`)
}

/** Lists the clusters that have backups among `names`. */
export function clustersOf(names: readonly string[]): string[] {
  return [...new Set(names.flatMap((name) => /^(.+)-\d+-[\dT-]{15}\.vault$/.exec(name)?.[1] ?? []))]
}

function numberedBackups(cluster: string, name: string): { name: string; number: number }[] {
  if (!name.startsWith(`${cluster}-`) || !name.endsWith('.vault')) return []
  const [, number] = /^(\d+)-[\dT-]+\.vault$/.exec(name.slice(cluster.length + 1)) ?? []
  return number === undefined ? [] : [{ name, number: Number(number) }]
}
