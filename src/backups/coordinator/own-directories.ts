import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import type { BackupParts } from './backup-parts.ts'
import { dataKindOf, isEphemeral } from './data-directories.ts'

/**
 * Gives the default schedule to each service that has begun to keep files in its own data directory, and ends it for one that has become
 * ephemeral. A deploy cannot do that, because most services never write there, and some only do so after months.
 */
export async function followOwnDirectories({ needs, facts, records, defaults, lost }: BackupParts): Promise<void> {
  const isOwn = (directory: DataDirectory): boolean => dataKindOf(directory, needs.artifacts).kind === 'files'

  for (const name of facts.directories().keys()) {
    // The service may have been removed while an earlier record was stored.
    const directory = facts.directories().get(name)
    if (!directory || directory.plan.rollout.state === 'running') continue

    const { isScheduled, isDefault } = records.all.get(name) ?? {}
    if (isScheduled) {
      const isObsolete = isDefault && isEphemeral(directory, needs.artifacts) && isOwn(directory)
      if (isObsolete) await records.update(name, { isScheduled: false })
    } else if (directory.hasData && !lost.isLost(directory) && needs.allowsBackups(name) && isOwn(directory)) {
      await defaults.adopt(directory)
    }
  }
}
