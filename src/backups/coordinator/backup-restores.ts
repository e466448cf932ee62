import { cutReason } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import { isoTime } from '../../base/time.ts'
import type { BackupMakerNeeds } from './backup-maker-needs.ts'
import type { BackupRecord, ConfiguredRecord } from './backup-records.ts'
import type { BackupSettings, ServiceBackup } from '../contract/service-backups.ts'
import type { BackupWork } from './backup-work.ts'
import { engineOfFormat } from '../../databases/engines/engines.ts'
import type { TaskOf } from '../contract/backup-task.ts'
import { chainOf } from '../plan/object-chains.ts'
import { completedAt, logRepository } from './log-periods.ts'
import { engineOfSoleUser, refusal } from './data-directories.ts'
import type { RestorePart } from './plan-restore.ts'

/** A backup with the record of its repository. */
export interface BackupToRead extends RestorePart {
  record: ConfiguredRecord
  /** The backups from which a bucket returns to the time in `replay`. */
  around?: readonly ServiceBackup[] | undefined
}

/** The leader's steps in staging backups and testing them. */
export class BackupRestores {
  readonly #needs: BackupMakerNeeds

  constructor(needs: BackupMakerNeeds) {
    this.#needs = needs
  }

  /** @returns the ID of the directory that holds the data, or undefined if its services must be held first */
  async stage(
    part: BackupToRead,
    options: Pick<TaskOf<'stage'>, 'is_held' | 'without_isolation'>,
    operation: BackupWork,
  ): Promise<string | undefined> {
    const { nodeId, backup } = part
    const task = { action: 'stage', ...this.source(part), ...options } as const
    operation.status.total_bytes = backup.size_bytes
    const { copy: key, notes = [] } = await this.#needs.facts.withService(nodeId, task.service, operation.signal, () =>
      this.#needs.tasks.run(nodeId, task, operation),
    )
    operation.status.notes.push(...notes)
    return key === undefined ? undefined : `${nodeId}-${key}`
  }

  /** Records the outcome, unless this node stops leading or the testing node stops. The test is then still due. */
  async verify(part: BackupToRead, operation: BackupWork): Promise<string> {
    const { clock, records, tasks } = this.#needs
    const { name, record, backup, target, nodeId } = part
    const save = (isGood: boolean, detail: string): Promise<void> =>
      records.update(name, { verification: { time: isoTime(clock.wallMs()), id: backup.id, is_good: isGood, detail } })
    operation.status.total_bytes = backup.size_bytes
    let isInterrupted = false
    try {
      const task = { action: 'verify', ...this.source(part), may_start: record.settings.verify !== 'read' } as const
      const { notes = [] } = await this.#needs.facts.withService(
        nodeId,
        target.deployment.service,
        operation.signal,
        () => tasks.run(nodeId, task, { ...operation, onNodeStop: () => (isInterrupted = true) }),
      )
      await save(true, notes[0] ?? '')
      return `Backup ${backup.id} of ${name} passed its test restore. ${notes[0]}`
    } catch (error) {
      operation.signal.throwIfAborted()
      if (!isInterrupted) await save(false, cutReason(messageOf(error)))
      throw error
    }
  }

  /** @throws {DeployError} if the directory cannot receive such a backup */
  source(part: BackupToRead) {
    const { name, record, backup, target } = part
    const { artifacts, tasks } = this.#needs
    const { id, format, server, tables } = backup
    const database = engineOfFormat(format)
    if (format === 'dump' && record.load === undefined)
      throw refusal(
        name,
        `Backup ${id} is the output of a dump command. Run p2p backups set with --dump and --load first`,
      )
    if (database && engineOfSoleUser(target, artifacts) !== database)
      throw refusal(name, `Backup ${id} is of ${database.name}, but ${target.name} is not recognised as that database`)
    if (format === 'objects' && !target.deployment.bucket)
      throw refusal(name, `Backup ${id} holds objects, but ${target.name} is not a bucket. Choose one with --into`)
    if (format !== 'objects' && target.deployment.bucket)
      throw refusal(
        name,
        `Backup ${id} is not of a bucket. To copy a volume into ${target.name}, use p2p bucket import`,
      )
    const replay = format === 'objects' ? undefined : part.replay
    const repository = tasks.access(
      name,
      backup.stored_at ? formerSettings(record, backup.stored_at) : record.settings,
      record.password,
    )
    return {
      repository,
      directory: target.name,
      service: target.deployment.service,
      id,
      format,
      load: record.load,
      server,
      tables,
      ...(format === 'objects' && this.#objectSources(part)),
      ...(replay && { replay: { ...replay, repository: logRepository(repository), from: completedAt(backup) } }),
    }
  }

  #objectSources(part: BackupToRead): Pick<TaskOf<'stage'>, 'objects' | 'size_bytes'> {
    const { name, record, backup, replay, around } = part
    const chain = chainOf(record.backups, backup)
    if (!chain)
      throw refusal(name, `Backup ${backup.id} builds on one that is gone. Choose another from: p2p backups ${name}`)

    const sizes = chain.flatMap((link) => link.size_bytes ?? [])
    // Later backups may replace the objects of earlier ones, so only the largest is a size that the bucket has had.
    const size = { size_bytes: sizes.length === 0 ? undefined : Math.max(...sizes) }
    if (!backup.is_interim && !replay) return size

    const backups = (around ?? chain).map(({ id, is_interim, parent }) => ({ id, is_interim, parent }))
    return { ...size, objects: { backups, until: replay?.until } }
  }
}

function formerSettings({ former = [] }: BackupRecord, to: string): BackupSettings {
  return former.find(({ settings }) => settings?.to === to)?.settings ?? { to }
}
