import { messageOf } from '../../base/errors.ts'
import { isoTime, MINUTE_MS } from '../../base/time.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { withWholeChains } from '../plan/object-chains.ts'
import type { BackupParts } from './backup-parts.ts'
import { awaitsRestore, type BackupRecord } from './backup-records.ts'
import { newBackupWork } from './backup-work.ts'
import { interimObstacle, surveyBucket, surveyFiles, wantsInterimBackups } from './interim-policy.ts'

const EVERY_MS = 5 * MINUTE_MS
/** Buckets have a limit of their own, because the nightly backups of other data can take hours. */
const BUSY_BUCKETS_MAX = 2

/** Says why a directory that should get interim backups gets none at present, as a clause. */
export function interimPause(
  { needs, facts, stores, lost }: BackupParts,
  directory: DataDirectory,
  record: BackupRecord,
): string | undefined {
  const { name, plan } = directory
  if (needs.recovery.pendingSinceMs !== undefined) return 'the coordinator was restored, and waits for a confirmation'
  if (record.isPending) return 'its repository has not been opened yet'

  // A backup of empty data would hide the one that the user is about to restore.
  if (lost.isLost(directory)) return 'its data is lost'
  if (awaitsRestore(record))
    return `its newest backup is of earlier data. To get that data back, run: p2p backups restore ${name}. To go on with the current data, run: p2p backups run ${name}`

  if (plan.move) return 'it is being moved'
  if (plan.hold || facts.isRestoring(name)) return 'another operation is using its data'
  if (facts.isUnavailable(directory)) return 'its data is unavailable'
  return stores.isUnavailable(record) ? 'the node that stores its backups is unavailable' : undefined
}

/** Looks for changed buckets and volumes, one at a time, and starts their backups. */
export class InterimBackups {
  readonly #parts: BackupParts
  readonly #isFullyBusy: () => boolean
  readonly #checkedMs = new Map<string, number>()
  readonly #started = new Set<string>()
  readonly #stopping = new AbortController()
  #checking: Promise<void> | undefined

  constructor(parts: BackupParts, isFullyBusy: () => boolean) {
    this.#parts = parts
    this.#isFullyBusy = isFullyBusy
  }

  startDue(): void {
    this.#checking ??= this.#checkAll().finally(() => (this.#checking = undefined))
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error('The coordinator stopped leading'))
    await this.#checking
  }

  /** Never rejects. */
  async #checkAll(): Promise<void> {
    const { needs, facts, records } = this.#parts
    const lastMs = (name: string): number => this.#lastMs(name)
    const wanted = [...records.all.keys()].filter((name) => this.#isWanted(name))

    // The one that has waited longest comes first, so that none is starved on a busy cluster.
    for (const name of wanted.sort((a, b) => lastMs(a) - lastMs(b))) {
      const isDue = records.all.get(name)?.interim?.isDue || Math.abs(needs.clock.wallMs() - lastMs(name)) >= EVERY_MS
      if (!isDue || !this.#mayStart(name)) continue

      this.#checkedMs.set(name, needs.clock.wallMs())
      const isBucket = facts.directory(name).deployment.bucket !== undefined
      await (isBucket ? this.#checkBucket(name) : this.#checkVolume(name)).catch((error: unknown) =>
        needs.log.warning('Failed to look for changes to back up', { service: name, reason: messageOf(error) }),
      )
    }
  }

  /** Returns when a directory was last checked. For a bucket, any backup counts too. */
  #lastMs(name: string): number {
    const { needs, facts, records } = this.#parts
    const { sinceMs = 0, backups = [] } = records.all.get(name) ?? {}
    if (!facts.directories().get(name)?.deployment.bucket) return this.#checkedMs.get(name) ?? sinceMs

    const backupMs = backups[0] ? Date.parse(backups[0].time) : 0
    return Math.max(this.#checkedMs.get(name) ?? sinceMs, backupMs > needs.clock.wallMs() ? 0 : backupMs)
  }

  #isWanted(name: string): boolean {
    const record = this.#parts.records.all.get(name)
    const directory = this.#parts.facts.directories().get(name)
    return record !== undefined && directory !== undefined && wantsInterimBackups(record, directory)
  }

  #mayStart(name: string): boolean {
    const { facts, records, operations } = this.#parts
    const record = records.all.get(name)
    const directory = facts.directories().get(name)
    if (!record || !directory || !this.#isWanted(name) || this.#stopping.signal.aborted) return false
    if (interimPause(this.#parts, directory, record) !== undefined || operations.running(name) > 0) return false
    return directory.deployment.bucket ? this.#busyBuckets() < BUSY_BUCKETS_MAX : !this.#isFullyBusy()
  }

  /** Counts the buckets whose interim backups are running. */
  #busyBuckets(): number {
    for (const name of this.#started) if (this.#parts.operations.running(name) === 0) this.#started.delete(name)
    return this.#started.size
  }

  async #checkBucket(name: string): Promise<void> {
    const { needs, facts, records, tasks, operations } = this.#parts
    const directory = facts.directory(name)
    const nodes = facts.servingNodes(directory)
    // A bucket that answers no requests takes no writes. It is checked as soon as it answers again.
    if (nodes.length === 0) return void this.#checkedMs.set(name, 0)

    const time = isoTime(needs.clock.wallMs())
    const work = newBackupWork('backup', '', this.#stopping.signal)
    const fingerprint = await surveyBucket(tasks, directory, nodes, work)

    const { interim, backups, failure, failedAttempts } = records.all.get(name) as BackupRecord
    const id = withWholeChains(backups)[0]?.id
    const isUnchanged = fingerprint !== undefined && fingerprint === interim?.fingerprint
    const unchanged = isUnchanged && id !== undefined && id === interim.fingerprintOf ? { id, time } : undefined
    await records.updateInterim(name, { isDue: undefined, ...(unchanged && { unchanged }) })

    // Only a success ends the report of a failure. The schedule repeats its own.
    const isWanted = !unchanged || (failure !== undefined && !failedAttempts)
    if (!isWanted || !this.#mayStart(name)) return

    this.#started.add(name)
    operations.startUnattended(name, { type: 'backup', isInterim: true }, 'interim backup')
  }

  async #checkVolume(name: string): Promise<void> {
    const { facts, records, tasks, operations } = this.#parts
    const { signal } = this.#stopping
    const work = newBackupWork('backup', '', signal)
    const directory = facts.directory(name)
    const survey = await surveyFiles(tasks, directory, work).catch(() => void signal.throwIfAborted())

    const record = facts.configured(name)
    const { interim } = record
    const obstacle = interimObstacle(survey, record, directory)
    if (obstacle !== interim?.obstacle) await records.updateInterim(name, { obstacle })

    const hasChanged = survey !== undefined && survey.entries > 0 && survey.fingerprint !== interim?.fingerprint
    if (hasChanged && obstacle === undefined && this.#mayStart(name))
      operations.startUnattended(name, { type: 'backup', isInterim: true }, 'interim backup')
  }
}
