import type { NodeId } from '../../base/cluster/identity.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { BackupRecords } from './backup-records.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { bestSource, survivingCopies } from '../plan/best-source.ts'

interface LostDataNeeds {
  recovery: Pick<Recovery, 'backupNumber' | 'restoredAtMs'>
  reconciler: Pick<Reconciler, 'installationOf' | 'reports'>
  records: BackupRecords
  isOnline(nodeId: NodeId): boolean
}

/** Decides which data was lost together with the coordinator. Only that is ever restored without being asked for. See ADR 53. */
export class LostData {
  readonly #needs: LostDataNeeds

  constructor(needs: LostDataNeeds) {
    this.#needs = needs
  }

  /** Whether the coordinator comes from a backup, and has not seen a directory's data since. */
  isUnseen(name: string): boolean {
    const { recovery, records } = this.#needs
    return recovery.backupNumber > (records.all.get(name)?.seen?.recovery ?? 0)
  }

  /** Whether nothing better than a backup is left of a directory. */
  isLost({ name, plan }: DataDirectory): boolean {
    const { reconciler, records } = this.#needs
    if (!this.isUnseen(name)) return false
    if (!plan.bucketLayout && !this.#hasLostItsNode(plan)) return false

    const time = records.all.get(name)?.backups[0]?.time
    const { kind } = bestSource(plan, {
      reports: reconciler.reports(),
      isGivenUp: (id) => this.#isGivenUp(id),
      backupMs: time === undefined ? undefined : Date.parse(time),
    })
    return kind === 'backup' || kind === 'none'
  }

  #hasLostItsNode({ data: [place, other] = [] }: DataDirectory['plan']): boolean {
    if (!place || other) return false

    const { nodeId, installation } = place
    const isReinstalled = (this.#needs.reconciler.installationOf(nodeId) ?? installation) !== installation
    return (installation !== undefined && isReinstalled) || this.#isGivenUp(nodeId)
  }

  /** If other data has survived, a node that is offline may have survived too. */
  #isGivenUp(nodeId: NodeId): boolean {
    const { recovery, records } = this.#needs
    if (this.#needs.isOnline(nodeId)) return false
    return !records.all.values().some(({ seen }) => seen?.recovery === recovery.backupNumber && seen.hasSurvived)
  }

  /** Records the data that is in its place, so that no later outage counts as part of the disaster. */
  async observe(directories: () => ReadonlyMap<string, DataDirectory>): Promise<void> {
    const { recovery, reconciler, records } = this.#needs
    const unseen = [...records.all].filter(([name]) => this.isUnseen(name))
    const deployed = unseen.length > 0 ? directories() : undefined
    for (const [name, { sinceMs }] of unseen) {
      const plan = deployed?.get(name)?.plan
      // The server of a bucket's copy also starts on an empty disk.
      if (plan?.bucketLayout && survivingCopies(plan, reconciler.reports()).length === 0) continue

      const { data = [], hold } = plan ?? {}
      const isThere = data.some(
        ({ nodeId, installation }) => installation !== undefined && installation === reconciler.installationOf(nodeId),
      )
      if (isThere && !hold) await this.markSeen(name, sinceMs < (recovery.restoredAtMs ?? 0))
    }
  }

  async markSeen(name: string, hasSurvived = false): Promise<void> {
    const { recovery, records } = this.#needs
    if (records.all.has(name) && this.isUnseen(name))
      await records.update(name, { seen: { recovery: recovery.backupNumber, hasSurvived } })
  }
}
