import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, MINUTE_MS } from '../../base/time.ts'
import type { BackupMaker } from './backup-maker.ts'
import { type BackupOperations, SCHEDULE } from './backup-operations.ts'
import type { BackupWork } from './backup-work.ts'
import type { BackupRecords } from './backup-records.ts'
import type { BackupStores } from './backup-stores.ts'
import type { ContinuousBackups } from './continuous-backups.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'

const RELOCATION = { retryMs: 2 * MINUTE_MS, nodesMax: 3 }

interface BackupRelocationsNeeds {
  clock: Clock
  log: Logger
  records: BackupRecords
  stores: BackupStores
  operations: BackupOperations
  maker: BackupMaker
  continuous: ContinuousBackups
  /** Returns the default destination. */
  preferred(): string | undefined
  directories(): ReadonlyMap<string, DataDirectory>
  /** Whether the data is unavailable or being restored, so that its schedule must stay where it is. */
  needsRepository(directory: DataDirectory): boolean
  isFullyBusy(): boolean
  /** Starts the backups that are due. */
  startDue(): void
}

/** Moves schedules to other repositories when their nodes are lost or receive the data. */
export class BackupRelocations {
  readonly #needs: BackupRelocationsNeeds
  /** When a schedule last failed to continue on another node. */
  readonly #stuckMs = new Map<string, number>()

  constructor(needs: BackupRelocationsNeeds) {
    this.#needs = needs
  }

  /** Compares the records with the nodes as they are now. */
  async check(): Promise<void> {
    const { clock } = this.#needs
    const onNodes = [...this.#needs.records.all].filter(([, { location }]) => location?.node !== undefined)
    const directories = onNodes.length > 0 ? this.#needs.directories() : undefined
    for (const [name] of onNodes) {
      if (!this.#relocationOf(directories?.get(name), false) || this.#needs.operations.running(name) > 0) continue
      if (clock.nowMs() - (this.#stuckMs.get(name) ?? -Infinity) < RELOCATION.retryMs || this.#needs.isFullyBusy())
        continue
      this.#needs.operations.startUnattended(name, { type: 'relocate' }, SCHEDULE)
      void this.#needs.operations.settled(name).then(() => this.#needs.startDue())
    }
    // The leader may not have heard from the node when the repository was recorded.
    for (const [name, { location, installation: known }] of onNodes) {
      const installation = this.#needs.stores.installationAt(location)
      if (known === undefined && installation !== undefined && this.#needs.operations.running(name) === 0)
        await this.#needs.records.update(name, { installation })
    }
  }

  #relocationOf(directory: DataDirectory | undefined, isDue: boolean): ReturnType<BackupStores['relocation']> {
    const record = directory && this.#needs.records.all.get(directory.name)
    if (!directory || !record) return undefined
    const found = this.#needs.stores.relocation(record, directory, { preferred: this.#needs.preferred(), isDue })
    if (!found || this.#needs.needsRepository(directory)) return undefined
    const { hold, move } = directory.plan
    return hold || move?.state === 'copying' ? undefined : found
  }

  /** Continues a schedule in another repository, if it needs one. If no node works, the schedule stays and reports its own problem. */
  async relocate(name: string, operation: BackupWork, isDue: boolean): Promise<void> {
    const { clock, log } = this.#needs
    const directory = this.#needs.directories().get(name)
    if (!directory) return
    const { reason, nodes = [] } = this.#relocationOf(directory, isDue) ?? {}
    for (const nodeId of nodes.slice(0, RELOCATION.nodesMax)) {
      try {
        await this.#needs.continuous.relocating(name, () => this.#needs.maker.relocate(directory, nodeId, operation))
        log.warning('Service backups continue in another repository', { service: name, node: nodeId, reason })
        operation.status.notes.push(`The backups of ${name} continue on ${nodeId}, because ${reason}`)
        return
      } catch (error) {
        operation.signal.throwIfAborted()
        this.#stuckMs.set(name, clock.nowMs())
        operation.status.notes.push(`Warning: the backups of ${name} cannot continue on ${nodeId}. ${messageOf(error)}`)
      }
    }
  }
}
