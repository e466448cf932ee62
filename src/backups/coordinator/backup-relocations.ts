import { messageOf } from '../../base/errors.ts'
import { MINUTE_MS } from '../../base/time.ts'
import { SCHEDULE } from './backup-operations.ts'
import type { BackupParts } from './backup-parts.ts'
import type { BackupStores } from './backup-stores.ts'
import type { BackupWork } from './backup-work.ts'

const RELOCATION = { retryMs: 2 * MINUTE_MS, nodesMax: 3 }

/** Moves schedules to other repositories when their nodes are lost or receive the data. */
export class BackupRelocations {
  readonly #parts: BackupParts
  /** When a schedule last failed to continue on another node. */
  readonly #stuckMs = new Map<string, number>()

  constructor(parts: BackupParts) {
    this.#parts = parts
  }

  /** Compares the records with the nodes as they are now. */
  async check(schedule: { isFullyBusy(): boolean; startDue(): void }): Promise<void> {
    const { needs, records, stores, operations } = this.#parts
    const onNodes = [...records.all].filter(([, { location }]) => location?.node !== undefined)
    for (const [name] of onNodes) {
      if (!this.#relocationOf(name, false) || operations.running(name) > 0) continue
      const hasJustFailed = needs.clock.nowMs() - (this.#stuckMs.get(name) ?? -Infinity) < RELOCATION.retryMs
      if (hasJustFailed || schedule.isFullyBusy()) continue

      operations.startUnattended(name, { type: 'relocate' }, SCHEDULE)
      void operations.settled(name).then(() => schedule.startDue())
    }

    // The leader may not have heard from the node when the repository was recorded.
    for (const [name, { location, installation: known }] of onNodes) {
      const installation = stores.installationAt(location)
      if (known === undefined && installation !== undefined && operations.running(name) === 0)
        await records.update(name, { installation })
    }
  }

  #relocationOf(name: string, isDue: boolean): ReturnType<BackupStores['relocation']> {
    const { facts, records, stores, defaults, lost } = this.#parts
    const directory = facts.directories().get(name)
    const record = records.all.get(name)
    if (!directory || !record) return undefined

    const found = stores.relocation(record, directory, { preferred: defaults.settings?.to, isDue })
    // Data that is unavailable or being restored needs the repository that it has.
    if (!found || facts.isUnavailable(directory) || lost.isLost(directory) || facts.isRestoring(name)) return undefined
    const { hold, move } = directory.plan
    return hold || move?.state === 'copying' ? undefined : found
  }

  /** Continues a schedule in another repository, if it needs one. If no node works, the schedule stays and reports its own problem. */
  async relocate(name: string, operation: BackupWork, isDue: boolean): Promise<void> {
    const { needs, facts, maker, continuous } = this.#parts
    const { clock, log } = needs
    const directory = facts.directories().get(name)
    if (!directory) return
    const { reason, nodes = [] } = this.#relocationOf(name, isDue) ?? {}
    for (const nodeId of nodes.slice(0, RELOCATION.nodesMax)) {
      try {
        await continuous.relocating(name, () => maker.relocate(directory, nodeId, operation))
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
