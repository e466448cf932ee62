import { messageOf } from '../../base/errors.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { HOUR_MS, isoTime, untilAborted } from '../../base/time.ts'
import type { OperationHandlers, Step, StoredOperation } from '../../deploy/coordinator/operations/operation.ts'
import { kindOf, SCHEDULE } from './backup-operations.ts'
import { withFailedAttempt, type ConfiguredRecord } from './backup-records.ts'
import type { BackupRelocations } from './backup-relocations.ts'
import type { BackupWork } from './backup-work.ts'
import type { BackupParts } from './backup-parts.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'

/** An older operation is not repeated. It might stop a service when nobody expects that, and no longer fits its restore point. */
const REPEAT_MS_MAX = 12 * HOUR_MS

/**
 * Runs the operations of the kind `backup`. A new leader repeats their step from the start.
 * @param isInherited whether an earlier leader began an operation
 */
export function backupStep(
  { needs, facts, records, turns, operations, maker, restores, continuous, defaults }: BackupParts,
  relocations: BackupRelocations,
  isInherited: (id: number) => boolean,
): OperationHandlers {
  const { clock } = needs

  async function perform({ directory: name, request }: Step<'backup'>, by: string, work: BackupWork): Promise<string> {
    const { notes } = work.status
    switch (request.type) {
      case 'backup':
        if (!request.isInterim) await untilDatabasesAreStored(facts.directory(name), work)
        await relocations.relocate(name, work, true)
        return maker.backUp(facts.directory(name), { ...request, isScheduled: by === SCHEDULE }, work)
      case 'verify': {
        const part = facts.newest(name)
        return continuous.replaying(name, part.backup.server?.chain, work, (each) => restores.verify(part, each))
      }
      case 'scan': {
        const message = await maker.scan(name, records.all.get(name) as ConfiguredRecord, request.nodeId, work)
        await continuous.flush(facts.directories().get(name), work.signal)
        await continuous.scan(name, request.nodeId, work)
        if (await continuous.forgetDamage(name))
          notes.push(
            'Warning: a part of the log was damaged, and a scan does not read it. The times after it are listed again, but restore only if you have repaired the repository',
          )
        return message
      }
      case 'set': {
        const directory = facts.directory(name)
        const message = await maker.configure(() => facts.directory(name), request.change, work)
        if (request.change.dry_run) return message
        await continuous.scan(name, facts.reachableNode(directory), work).catch((error: unknown) => {
          notes.push(`Warning: the log could not be read. ${messageOf(error)}`)
        })
        return message
      }
      case 'open':
        return facts.isPending(name) ? open(name, work) : `The schedule of ${name} needs no new repository`
      case 'relocate':
        await relocations.relocate(name, work, false)
        return notes.at(-1) ?? 'The destination stays'
    }
  }

  /** Apps store an object before the row that names it. So if a bucket comes last, every restored row finds its object. */
  async function untilDatabasesAreStored({ deployment }: DataDirectory, { signal }: BackupWork): Promise<void> {
    if (!deployment.bucket) return

    // A volume counts too, because it may hold a SQLite database.
    for (const { name, deployment: other } of facts.directories().values())
      if (other.project === deployment.project && !other.bucket) await untilAborted(operations.settled(name), signal)
  }

  /** Completes a default schedule as `set` would. A failure counts as that of the first backup. */
  async function open(name: string, work: BackupWork): Promise<string> {
    const deployed = (): DataDirectory => {
      if (facts.isPending(name)) return facts.directory(name)
      throw new Error('Its schedule has ended in the meantime')
    }
    try {
      const settings = await defaults.placed(deployed(), facts.reachableNode(deployed()), work)
      return await maker.configure(deployed, { settings, chosen: {}, isDefault: true }, work)
    } catch (error) {
      work.signal.throwIfAborted()
      const attemptedMs = clock.wallMs()
      const failure = { time: isoTime(attemptedMs), reason: cutReason(messageOf(error)) }
      await records.update(name, { failure, attemptedMs, failedAttempts: withFailedAttempt(facts.configured(name)) })
      throw error
    }
  }

  function requireRepeatable({ directory: name, request }: Step<'backup'>, { atMs }: StoredOperation): void {
    if (request.type === 'set' || clock.wallMs() - atMs > REPEAT_MS_MAX)
      throw new Error('The leader changed or restarted, which ended the operation. Run the command again')
    // A restore may have got its turn first.
    if (request.type === 'backup') facts.requireRunnable(name)
  }

  /** Keeps the schedule from beginning the same work again, and the next leader from reporting an interruption. */
  async function recordCancellation({ directory: name, request }: Step<'backup'>, by: string): Promise<void> {
    const nowMs = clock.wallMs()
    const id = facts.record(name)?.backups[0]?.id
    if (request.type === 'backup')
      await records.update(name, {
        begunMs: undefined,
        ...(by === SCHEDULE && { attemptedMs: nowMs, failedAttempts: 0 }),
      })
    if (request.type === 'verify' && by === SCHEDULE && id !== undefined)
      await records.update(name, {
        verification: { time: isoTime(nowMs), id, is_good: false, detail: 'The test was cancelled' },
      })
  }

  return {
    steps: {
      backup: {
        async run(step, context) {
          const { id, by } = context.operation()
          const turn = { name: step.directory, kind: kindOf(step.request) }
          const status = await turns.take(turn, context, async (work) => {
            try {
              work.signal.throwIfAborted()
              if (isInherited(id)) requireRepeatable(step, context.operation())
              return await perform(step, by, work)
            } catch (error) {
              if (context.operation().cancellation) await recordCancellation(step, by)
              throw error
            }
          })
          const { state, message, notes, id: _id, kind: _kind, ...progress } = status
          return { state, message, notes, progress }
        },
      },
    },
    rules: { backup: { finish: ({ cancellation, steps }) => (cancellation ? '' : (steps[0]?.message ?? '')) } },
  }
}
