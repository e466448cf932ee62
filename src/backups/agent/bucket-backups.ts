import type { WriteChunk } from '../../base/binary/bytes.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { isoTime } from '../../base/time.ts'
import { DamagedObject, type ObjectClientNeeds } from '../../buckets/agent/objects/object-client.ts'
import { ObjectNames } from '../../buckets/agent/objects/object-names.ts'
import type { SkippedObjects } from '../../buckets/agent/objects/transfer-objects.ts'
import type { ServiceSpec } from '../../runtime/index.ts'
import type { TaskOf, TaskResult } from '../contract/backup-task.ts'
import { LACKS_CHARACTERS_MAX, type ServiceBackup } from '../contract/service-backups.ts'
import { backUpObjects, type UploadTimesNeeds } from './object-backups.ts'
import { ObjectIndexes, type ObjectIndexesNeeds } from './object-indexes.ts'
import type { Repository } from './repository.ts'

const RESTARTS_MAX = 4

type BucketBackupsNeeds = ObjectClientNeeds & ObjectIndexesNeeds & UploadTimesNeeds

/** Stores the full and interim backups of the buckets on this node. */
export class BucketBackups {
  readonly indexes: ObjectIndexes
  readonly #needs: BucketBackupsNeeds

  constructor(needs: BucketBackupsNeeds) {
    this.#needs = needs
    this.indexes = new ObjectIndexes(needs)
  }

  /** An interim backup has no parent, and holds every object, if this node did not make the one that the task names. */
  async store(
    repository: Repository,
    spec: ServiceSpec,
    task: Pick<TaskOf<'backup'>, 'directory' | 'time' | 'restore_point' | 'interim'>,
    progress: { bytes: number },
  ): Promise<Pick<TaskResult, 'warning' | 'notes'> & { backup: ServiceBackup }> {
    const { directory: name, time, restore_point: point, interim } = task
    const comparison = await this.indexes.begin(name, interim?.parent)
    const kind = { format: 'objects', is_interim: interim && true, parent: comparison.parent, has_times: true } as const
    const skipped = { encrypted: new ObjectNames(), damaged: new Set<string>() }
    let endedMs = 0

    const produce = async (store: WriteChunk, gone: AbortSignal): Promise<void> => {
      progress.bytes = 0
      skipped.encrypted = new ObjectNames()
      const write: WriteChunk = (chunk) => {
        progress.bytes += chunk.length
        return store(chunk)
      }
      await backUpObjects(this.#needs, { spec, comparison, skipped }, write, gone)
      endedMs = this.#needs.clock.wallMs()
    }

    // Each run of restic costs half a second, so the frequent backups remove stale locks only if one is in their way.
    if (!interim) await repository.unlock()
    const stored = await skippingDamage(skipped.damaged, () =>
      repository.unlocking(() => repository.store({ name, time, restore_point: point, ...kind }, produce)),
    )
    await comparison.commit(stored.id, skipped.damaged)

    const { lacks, ...texts } = skippedTexts(skipped)
    return { backup: { ...stored, ended: isoTime(endedMs), ...(lacks !== '' && { lacks }) }, ...texts }
  }
}

/** An archive cannot take back the start of an object, so the backup begins again without it, and then tests each large object first. */
async function skippingDamage<T>(damaged: Set<string>, store: () => Promise<T>): Promise<T> {
  for (let restarts = 0; ; restarts++) {
    try {
      return await store()
    } catch (error) {
      if (!(error instanceof DamagedObject) || restarts >= RESTARTS_MAX) throw error
      damaged.add(error.key)
    }
  }
}

function skippedTexts({
  encrypted,
  damaged,
}: SkippedObjects): Pick<TaskResult, 'warning' | 'notes'> & { lacks: string } {
  const names = new ObjectNames()
  for (const key of damaged) names.add(key)

  const [broken] = names.notes((objects) => `${objects} whose bytes the bucket cannot deliver`)
  const [locked] = encrypted.notes((objects) => `${objects} that only the app's own key can read (SSE-C)`)
  return {
    lacks: cutText([broken, locked].filter(Boolean).join(', and '), LACKS_CHARACTERS_MAX),
    notes: locked === undefined ? [] : [`Warning: the backup lacks ${locked}. Encrypt them in the app instead`],
    // It also keeps the older backups, which may have those objects.
    ...(broken && { warning: `The backup lacks ${broken}. Upload them again or delete them, then make a backup` }),
  }
}
