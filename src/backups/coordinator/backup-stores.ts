import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Membership } from '../../base/cluster/member.ts'
import { type Clock, MINUTE_MS } from '../../base/time.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import { chosenOf } from '../plan/backup-settings.ts'
import { awaitsRestore, type BackupRecord, type NodeRepository, settingsOfFormer } from './backup-records.ts'
import { soleHolders } from './data-directories.ts'

/** A new repository needs a full backup, so a reboot should not cause one. A node that has shut down cleanly is more likely to return. */
const GIVE_UP_MS = { dead: MINUTE_MS, left: 3 * MINUTE_MS }

interface BackupStoresNeeds {
  clock: Clock
  membership: Pick<Membership, 'get' | 'members'>
  state: Pick<DesiredState, 'drained'>
  reconciler: Pick<Reconciler, 'installationOf' | 'hasHeardFromNodes'>
  leader: NodeId
}

type Repository = Pick<BackupRecord, 'location' | 'installation'>

/** Knows which nodes still have their repositories, and chooses the nodes for new ones. See ADR 53. */
export class BackupStores {
  readonly #needs: BackupStoresNeeds
  readonly #offlineSinceMs = new Map<NodeId, number>()

  constructor(needs: BackupStoresNeeds) {
    this.#needs = needs
  }

  /** Returns the current installation ID of a repository's node, if it is known. */
  installationAt(location: BackupRecord['location']): string | undefined {
    return location?.node === undefined ? undefined : this.#needs.reconciler.installationOf(location.node)
  }

  isReinstalled({ location, installation }: Repository): boolean {
    return installation !== undefined && (this.installationAt(location) ?? installation) !== installation
  }

  /** Whether a repository is on a node that is offline, removed or reinstalled. */
  isUnavailable(repository: Repository): boolean {
    const nodeId = repository.location?.node
    return nodeId !== undefined && (!isOnline(this.#needs.membership.get(nodeId)) || this.isReinstalled(repository))
  }

  /** Returns the record with the backups of its former nodes too, as far as those are available. */
  withFormer(record: BackupRecord): BackupRecord {
    const available = record.former?.filter((each) => !this.isUnavailable(each)).flatMap(backupsIn) ?? []
    // New data may use the repository of a deleted project again.
    const former = available.filter(({ id }) => !record.backups.some((backup) => backup.id === id))
    if (former.length === 0) return record
    const backups = [...record.backups, ...former].sort((a, b) => Date.parse(b.time) - Date.parse(a.time))
    return { ...record, backups }
  }

  /**
   * Lists the nodes that could store the backups of some data, best first. Coordinators have the keys anyway, so they come before workers.
   * @param preferred a destination
   */
  candidates(dataNodes: readonly NodeId[], preferred: string | undefined): NodeId[] {
    const { membership, state, leader } = this.#needs
    const rank = ({ nodeId, role }: { nodeId: NodeId; role: string }): number => {
      if (state.drained().has(nodeId)) return 4
      return [`node:${nodeId}` === preferred, nodeId === leader, role === 'coordinator', true].indexOf(true)
    }
    return membership
      .members()
      .flatMap(({ status, record }) => (status === 'alive' && !dataNodes.includes(record.nodeId) ? record : []))
      .sort((a, b) => rank(a) - rank(b) || a.nodeId.localeCompare(b.nodeId))
      .map(({ nodeId }) => nodeId)
  }

  /**
   * Says why and where a schedule needs another repository. A node that the user has chosen is never changed.
   * @param isDue whether a backup is about to begin, which cannot wait for an offline node
   */
  relocation(
    record: BackupRecord,
    directory: DataDirectory,
    { preferred, isDue }: { preferred: string | undefined; isDue: boolean },
  ): { reason: string; nodes: NodeId[] } | undefined {
    const nodeId = record.location?.node
    if (nodeId === undefined || !record.isScheduled) return undefined
    const isGivenUp = this.#isGivenUp(nodeId, isDue)
    // The next backup would be one of empty data, and newer than the real ones.
    if (awaitsRestore(record) && !this.isReinstalled(record) && !isDue) return undefined

    // Another repository ends the period of a continuous backup, so a change of primary must not cause one.
    // A bucket with a layout has other copies, or is getting them.
    const hasCopies = directory.plan.bucketLayout !== undefined
    const mustLeave = isGivenUp || (!hasCopies && soleHolders(directory).includes(nodeId))
    const mayLeave = chosenOf(record).to === undefined
    const nodes = mayLeave && mustLeave ? this.candidates(hasCopies ? [] : directory.nodes, preferred) : []
    if (nodes.length > 0) return { nodes, reason: `${nodeId} ${isGivenUp ? 'is offline' : 'has the data too'}` }
    return this.isReinstalled(record) ? { nodes: [nodeId], reason: `${nodeId} was reinstalled` } : undefined
  }

  #isGivenUp(nodeId: NodeId, isDue: boolean): boolean {
    const { clock, membership, reconciler } = this.#needs
    const member = membership.get(nodeId)
    const limitMs = GIVE_UP_MS[member?.status === 'left' ? 'left' : 'dead']
    for (const each of this.#offlineSinceMs.keys())
      if (isOnline(membership.get(each))) this.#offlineSinceMs.delete(each)
    if (isOnline(member)) return false
    const sinceMs = this.#offlineSinceMs.get(nodeId) ?? clock.nowMs()
    this.#offlineSinceMs.set(nodeId, sinceMs)
    return (isDue && reconciler.hasHeardFromNodes()) || clock.nowMs() - sinceMs >= limitMs
  }
}

function backupsIn(repository: NodeRepository): BackupRecord['backups'] {
  return repository.backups.map((backup) => ({ ...backup, stored_at: settingsOfFormer(repository).to }))
}
