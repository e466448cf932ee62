import { toHex } from '../../base/binary/bytes.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Recovery, requireConfirmed } from '../../base/cluster/recovery.ts'
import type { Random } from '../../base/random.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { BackupOperation } from '../contract/service-backups.ts'
import type { LogDamage } from '../contract/backup-task.ts'

const RUNNING_MAX = 4
const REMEMBERED_MAX = 8

/** An operation in progress. Its work updates `status`. */
export interface BackupWork {
  status: BackupOperation
  /** Aborted when this node stops leading. */
  signal: AbortSignal
  /** Whether a restore is waiting for this operation, which then no longer waits for a lost node. */
  delaysRestore(): boolean
  /** Called if a node interrupts a task, because it is stopping. */
  onNodeStop?: () => void
  /** Called if a node finds a part of the log damaged. */
  onLogDamage?: (damage: LogDamage) => void
  /** Set by work that had nothing to do. The state changes only together with the message. */
  isSkipped?: true
}

export function newBackupWork(kind: BackupOperation['kind'], id: string, signal: AbortSignal): BackupWork {
  const status: BackupOperation = { id, kind, state: 'running', phase: 'waiting', bytes: 0, notes: [] }
  return { status, signal, delaysRestore: () => false }
}

/** Runs the operations on each data directory one after another, and remembers their results. */
export class BackupOperations {
  readonly #needs: { random: Random; log: Logger; recovery: Recovery }
  readonly #byName = new Map<string, { queue: SerialQueue; recent: BackupOperation[] }>()
  readonly #stopping = new AbortController()

  constructor(needs: { random: Random; log: Logger; recovery: Recovery }) {
    this.#needs = needs
  }

  /** Newest first. */
  of(name: string): BackupOperation[] {
    return this.#byName.get(name)?.recent ?? []
  }

  running(name: string): number {
    return this.of(name).filter(({ state }) => state === 'running').length
  }

  /** Resolves once the operations that have been started so far have ended. */
  async settled(name: string): Promise<void> {
    await this.#byName.get(name)?.queue.settled
  }

  /** @param work resolves to the result's message */
  start(
    name: string,
    kind: BackupOperation['kind'],
    by: string,
    work: (operation: BackupWork) => Promise<string>,
  ): BackupOperation {
    const { random, log, recovery } = this.#needs
    // A restored state may be wrong about where the data is.
    requireConfirmed(recovery, 'Service backups are paused')
    if (this.running(name) >= RUNNING_MAX) {
      const message = `${RUNNING_MAX} backup operations of ${name} are in progress or waiting. Try again when they have finished`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service: name })
    }
    const { signal } = this.#stopping
    const { status } = newBackupWork(kind, toHex(random.bytes(8)), signal)
    const { queue = new SerialQueue(), recent = [] } = this.#byName.get(name) ?? {}
    this.#byName.set(name, {
      queue,
      recent: [status, ...recent].filter(({ state }, i) => state === 'running' || i < REMEMBERED_MAX),
    })
    void queue.run(async () => {
      const fields = { service: name, operation: kind, by }
      try {
        signal.throwIfAborted()
        const delaysRestore = (): boolean =>
          this.of(name)
            .slice(0, this.of(name).indexOf(status))
            .some((later) => later.kind === 'restore' && later.state === 'running')
        const operation: BackupWork = { status, signal, delaysRestore }
        status.message = await work(operation)
        status.state = operation.isSkipped ? 'skipped' : 'succeeded'
        log.info('Service backup operation finished', { ...fields, result: status.message })
      } catch (error) {
        status.state = 'failed'
        status.message = messageOf(signal.aborted ? signal.reason : error)
        log.warning('Service backup operation failed', { ...fields, reason: status.message })
      }
    })
    return status
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error('The coordinator stopped leading'))
    await Promise.all([...this.#byName.values()].map(({ queue }) => queue.settled))
  }
}
