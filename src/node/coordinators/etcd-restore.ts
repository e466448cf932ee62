import type { EtcdNeeds, Keyspace, EtcdTerm } from '../../storage/etcd/index.ts'
import { createRecovery } from '../../storage/index.ts'
import type { CoordinatorSelfReport } from './actions.ts'

/**
 * Checks whether etcd has lost changes that this node or one of the members has seen. If so, marks the state as restored, so that the operator
 * must confirm it, and ends the term, so that the next leader loads what etcd really contains.
 * @returns whether changes were lost
 */
export async function noticeRestore(
  { clock, log }: Pick<EtcdNeeds, 'clock' | 'log'>,
  term: EtcdTerm,
  keyspace: Keyspace,
  members: readonly { status: Pick<CoordinatorSelfReport, 'seenChanges'> | undefined }[] = [],
): Promise<boolean> {
  const { changes } = keyspace
  if (!changes) return false
  for (const { status } of members) changes.adopt(status?.seenChanges)
  const isRestored = await changes.catchUp(keyspace, async () => {
    const recovery = createRecovery({ clock, log, store: term.store })
    await recovery.start(term.signal)
    await recovery.begin('snapshot')
    log.error('etcd has lost acknowledged changes, as after a snapshot restore. Review the state with: p2p recovery')
  })
  if (isRestored) await term.resign('etcd was restored from a snapshot')
  return isRestored
}
