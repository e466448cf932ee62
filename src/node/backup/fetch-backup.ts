import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { NodeConfig } from '../../config/index.ts'
import { messageOf, StorageError } from '../../base/errors.ts'
import { systemFiles } from '../../platform/index.ts'
import { newestBackup } from '../../storage/index.ts'
import { openPlace } from './open-place.ts'
import { withCredentials } from './s3-credentials.ts'

/** The newest backup that was found. Also lists the destinations that could not be reached, because they may hold a newer backup. */
export interface FoundBackup {
  name: string
  /** Name of the destination that holds the backup. */
  from: string
  unasked: string[]
}

/**
 * Downloads the newest scheduled backup from any destination to a temporary file, which exists until `use` settles.
 * @param cluster cluster name; required if several clusters share a destination
 * @throws {StorageError} P2P_STORAGE_NOT_FOUND if there is no backup; errors from `use` are passed on
 */
export async function withNewestBackup<T>(
  { places, credentials }: Pick<NonNullable<NodeConfig['backup']>, 'places' | 'credentials'>,
  cluster: string | undefined,
  use: (file: string) => Promise<T>,
): Promise<T & { found: FoundBackup }> {
  // Cluster secrets are inside the vault being restored, so credentials must come from a file or the environment.
  const targets = await withCredentials(
    places,
    { file: credentials.file, secretName: undefined },
    { files: systemFiles, secretValue: () => undefined },
  )
  const unasked: string[] = []
  const requests = targets.map(async (target) => {
    try {
      const place = openPlace(target)
      return [{ place, from: target.name, ...newestBackup(await place.list(), cluster) }]
    } catch (error) {
      unasked.push(`${target.name}: ${messageOf(error)}`)
      return []
    }
  })
  const [newest] = (await Promise.all(requests)).flat().sort((a, b) => b.number - a.number)
  if (!newest) throw new StorageError('P2P_STORAGE_NOT_FOUND', `No backup was found. ${unasked.join('. ')}`)
  const { place, name, from } = newest
  const folder = await mkdtemp(join(tmpdir(), 'p2p-restore-'))
  try {
    const file = join(folder, name)
    await writeFile(file, await place.read(name), { mode: 0o600 })
    return { ...(await use(file)), found: { name, from, unasked } }
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}
