import { type ControlStore, getJson, jsonValue, type StoreWrite } from '../../base/store/control-store.ts'
import type { NodeId, NodeRole } from '../../base/cluster/identity.ts'
import type { EtcdTerm } from '../../storage/etcd/index.ts'
import { CERTIFIED_KEY, entryOf, type Roster, ROSTER_KEY } from './roster.ts'

/** The state of an elected leader. Only the leader changes the roster, so its own is always current. */
export class Leadership {
  readonly term: EtcdTerm
  roster: Roster
  /** The workers whose next certificate is a coordinator's. Only a running `add` puts a node here. */
  readonly promoting = new Set<NodeId>()

  constructor(term: EtcdTerm, roster: Roster) {
    this.term = term
    this.roster = roster
  }

  async save(roster: Roster): Promise<void> {
    await storeRoster(this.term.store, roster)
    this.roster = roster
  }

  /** Returns the role in a node's next certificate. A machine that takes over a coordinator's name joins as a worker, and stays one. */
  roleOf(nodeId: NodeId, current: NodeRole): NodeRole {
    if (this.promoting.has(nodeId)) return 'coordinator'
    return entryOf(this.roster, nodeId)?.isVoter === false ? current : 'worker'
  }
}

/** Stores the roster together with the list of nodes whose certificates must be revoked once they leave it. */
export async function storeRoster(
  store: ControlStore,
  roster: Roster,
  extraOperations: StoreWrite[] = [],
): Promise<void> {
  const before = (await getJson<NodeId[]>(store, CERTIFIED_KEY)) ?? []
  const certified = new Set([...before, ...roster.filter(({ isVoter }) => !isVoter).map(({ nodeId }) => nodeId)])
  await store.transact({
    operations: [
      { type: 'put', key: ROSTER_KEY, value: jsonValue(roster) },
      { type: 'put', key: CERTIFIED_KEY, value: jsonValue([...certified]) },
      ...extraOperations,
    ],
  })
}
