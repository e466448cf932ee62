import { SerialQueue } from '../../base/async/serial-queue.ts'
import { formatBytes } from '../../base/binary/bytes.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock } from '../../base/time.ts'
import type { StepContext, StepResult } from '../../deploy/coordinator/operations/operation.ts'
import { BACKUP_PHASES } from '../contract/backup-progress.ts'
import type { LogDamage } from '../contract/backup-task.ts'
import type { BackupOperation } from '../contract/service-backups.ts'

const PROGRESS_MS = 5_000

export type TaskContext = Pick<StepContext, 'operation' | 'report' | 'signal' | 'waitFor'>

/** Work on a directory's backups that is in progress. It updates `status`. */
export interface BackupWork {
  status: BackupOperation
  /** Aborted when its operation is cancelled, or this node stops leading. */
  signal: AbortSignal
  /** Whether a restore or a failover is waiting for this work, which then no longer waits for a lost node. */
  delaysRecovery(): boolean
  /** Called if a node interrupts a task, because it is stopping. */
  onNodeStop?: () => void
  /** Called if a node finds a part of the log damaged. */
  onLogDamage?: (damage: LogDamage) => void
  /** Set by work that had nothing to do. */
  isSkipped?: true
}

export function newBackupWork(kind: BackupOperation['kind'], id: string, signal: AbortSignal): BackupWork {
  const status: BackupOperation = { id, kind, state: 'running', phase: 'waiting', bytes: 0, notes: [] }
  return { status, signal, delaysRecovery: () => false }
}

/** Lets the steps of operations work on each directory's backups one after another. */
export class BackupTurns {
  readonly #needs: { clock: Clock; log: Logger }
  readonly #byName = new Map<string, { queue: SerialQueue; statuses: BackupOperation[] }>()

  constructor(needs: { clock: Clock; log: Logger }) {
    this.#needs = needs
  }

  /** Lists the work that runs or waits, oldest first. Each has the ID of its operation. */
  of(name: string): readonly BackupOperation[] {
    return this.#byName.get(name)?.statuses ?? []
  }

  async settled(name: string): Promise<void> {
    await this.#byName.get(name)?.queue.settled
  }

  async allSettled(): Promise<void> {
    await Promise.all(this.#byName.keys().map((name) => this.settled(name)))
  }

  /**
   * Does a step's work in its turn, and reports its progress as that of `target`.
   * @param perform resolves to the result's message. It is called even if the operation has been cancelled meanwhile.
   */
  async take(
    { name, kind, target = name }: { name: string; kind: BackupOperation['kind']; target?: string },
    context: TaskContext,
    perform: (work: BackupWork) => Promise<string>,
  ): Promise<BackupOperation & StepResult> {
    const { clock, log } = this.#needs
    const { id, by } = context.operation()
    const { queue = new SerialQueue(), statuses = [] } = this.#byName.get(name) ?? {}
    this.#byName.set(name, { queue, statuses })
    const work: BackupWork = {
      ...newBackupWork(kind, String(id), context.signal),
      delaysRecovery: () => statuses.slice(1).some((later) => later.kind === 'restore'),
    }
    const { status, signal } = work
    statuses.push(status)
    const result = queue.run(async (): Promise<StepResult> => {
      const fields = { service: name, operation: kind, by }
      try {
        const message = await perform(work)
        log.info('Service backup operation finished', { ...fields, result: message })
        return { state: work.isSkipped ? 'skipped' : 'succeeded', message }
      } catch (error) {
        const message = messageOf(signal.aborted ? signal.reason : error)
        log.warning('Service backup operation failed', { ...fields, reason: message })
        return { state: 'failed', message }
      } finally {
        statuses.shift()
      }
    })
    const timer = clock.every(PROGRESS_MS, () =>
      context.report(
        `${target}: ${BACKUP_PHASES[status.phase]}${status.bytes > 0 ? `, ${formatBytes(status.bytes)}` : ''}`,
      ),
    )
    const { state, message } = await context.waitFor(result).finally(() => timer.cancel())
    return { ...status, state, message }
  }
}
