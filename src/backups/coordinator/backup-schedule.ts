import { messageOf } from '../../base/errors.ts'
import type { Timer } from '../../base/time.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { AutomaticDefault } from './automatic-default.ts'
import { SCHEDULE } from './backup-operations.ts'
import { awaitsRestore, scheduleOf } from './backup-records.ts'
import { BackupRelocations } from './backup-relocations.ts'
import { hasSeparateData } from './data-directories.ts'
import { InterimBackups } from './interim-backups.ts'
import { followOwnDirectories } from './own-directories.ts'
import { scheduledPointId } from './restore-points.ts'
import type { BackupParts } from './backup-parts.ts'

/** The first check also leaves a new leader time to hear from the nodes. */
const CHECK_MS = 10_000
/** The schedule starts no operation while this many directories are busy, because most backups are due at the same time. */
const BUSY_MAX = 2

/** Starts the backups and test restores that are due, and opens the repositories that they need. */
export function backupSchedule(parts: BackupParts) {
  const { needs, facts, records, stores, operations, continuous, lost } = parts
  const relocations = new BackupRelocations(parts)
  const interim = new InterimBackups(parts, isFullyBusy)
  const automaticDefault = new AutomaticDefault(parts)
  let following: Promise<void> | undefined
  let timers: Timer[] = []
  let unsubscribe: (() => void) | undefined

  function start(): void {
    const { clock, log, reconciler } = needs
    // Every backup of the coordinator must have it, also one from before the first repository.
    records
      .rootKey()
      .catch((error: unknown) =>
        log.warning('Failed to create the key of service backups', { reason: messageOf(error) }),
      )
    unsubscribe = reconciler.onChange(() => {
      automaticDefault.check()
      openPending()
    })
    timers = [
      clock.every(CHECK_MS, () => {
        automaticDefault.check()
        startDue()
        if (needs.recovery.pendingSinceMs !== undefined) return
        startForNewNodes()
        interim.startDue()
        following ??= follow().finally(() => (following = undefined))
        const relocating = relocations.check({ isFullyBusy, startDue })
        Promise.all([relocating, lost.observe(() => facts.directories())]).catch((error: unknown) =>
          log.warning('Failed to check the destinations of backups', { reason: messageOf(error) }),
        )
      }),
      continuous.start(() => facts.directories()),
    ]
  }

  async function stop(): Promise<void> {
    unsubscribe?.()
    automaticDefault.stop()
    for (const timer of timers) timer.cancel()
    await Promise.all([operations.stop(), continuous.stop(), interim.stop(), following])
  }

  /** Never rejects. */
  async function follow(): Promise<void> {
    try {
      await followOwnDirectories(parts)
    } catch (error) {
      needs.log.warning('Failed to schedule the default backups', { reason: messageOf(error) })
    }
  }

  /** Opens the repositories of the new databases that have become healthy. */
  function openPending(): void {
    const { clock, recovery } = needs
    const due = [...records.all].filter(
      ([name, record]) => facts.isPending(name) && scheduleOf(record).backupMs <= clock.wallMs(),
    )
    if (due.length === 0 || recovery.pendingSinceMs !== undefined) return
    const directories = facts.directories()
    for (const [name] of due) {
      const directory = directories.get(name)
      if (!directory || directory.deployment.isStopped) continue
      if (!['succeeded', 'rolled-back'].includes(directory.plan.rollout.state)) continue
      if (!facts.isUnavailable(directory) && !facts.isRestoring(name)) open(name)
    }
  }

  /** Completes a default schedule by opening its repository, unless that is done or in progress. */
  function open(name: string): void {
    if (!facts.isPending(name) || operations.running(name) > 0) return
    operations.startUnattended(name, { type: 'open' }, 'the default')
    void operations.settled(name).then(() => facts.isPending(name) || startDue())
  }

  /** A file's settings reach every service, and most never store anything. Their first backup begins when they do. */
  function awaitsFiles({ name, hasData }: DataDirectory): boolean {
    const { isFromFile = false, location, settings } = facts.configured(name)
    return isFromFile && !hasData && !location && settings.dump === undefined
  }

  /** The separate files on a further node should not wait for the night. The schedule repeats a backup that has failed. */
  function startForNewNodes(): void {
    for (const directory of facts.directories().values()) {
      const { name, nodes, hasData, plan } = directory
      const record = hasData && hasSeparateData(directory) ? records.all.get(name) : undefined
      if (!record?.isScheduled || record.isPending || record.failure || !record.backups[0] || awaitsRestore(record))
        continue
      if (nodes.every((nodeId) => record.backups.some((backup) => backup.node_id === nodeId))) continue

      const isBusy =
        plan.hold ?? plan.move ?? (operations.running(name) > 0 || facts.isRestoring(name) || isFullyBusy())
      if (!isBusy && !facts.isUnavailable(directory)) operations.startUnattended(name, { type: 'backup' }, 'a new node')
    }
  }

  function isFullyBusy(): boolean {
    return [...records.all.keys()].filter((each) => operations.running(each) > 0).length >= BUSY_MAX
  }

  function startDue(): void {
    openPending()
    const { clock, recovery } = needs
    const { all } = records
    const nowMs = clock.wallMs()
    const due = [...all]
      .filter(([, record]) => record.isScheduled && !record.isPending)
      .map(([name, record]) => ({ name, ...scheduleOf(record) }))
      .filter(({ name, backupMs, verifyMs }) => Math.min(backupMs, verifyMs) <= nowMs && !operations.running(name))
      .sort((a, b) => facts.bucketsLast(a.name, b.name) || a.backupMs - b.backupMs)
    if (due.length === 0 || recovery.pendingSinceMs !== undefined) return
    const directories = facts.directories()
    for (const { name, backupMs, verifyMs, isRetry } of due) {
      const directory = directories.get(name)
      if (isFullyBusy()) return
      if (!directory || facts.isRestoring(name) || lost.isLost(directory) || awaitsFiles(directory)) continue
      const { project = directory.deployment.service } = directory.deployment
      const point = isRetry ? all.get(name)?.attemptedPoint : scheduledPointId(project, backupMs)
      const hasNode = directory.nodes.length > 0 || directory.plan.bucketLayout !== undefined
      const mayVerify = verifyMs <= nowMs && hasNode && !facts.isUnavailable(directory)
      const isReadable = !stores.isUnavailable(facts.configured(name))
      if (mayVerify && isReadable && facts.recoverable(name, directory).latest)
        operations.startUnattended(name, { type: 'verify' }, SCHEDULE)
      if (backupMs <= nowMs) operations.startUnattended(name, { type: 'backup', point }, SCHEDULE)
    }
  }

  return { start, stop, open, relocations }
}
