import type { ApiCoordinators } from '../../api/types.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Control } from './control.ts'

/** Returns the body of `GET /api/coordinators` for a cluster whose state is in this node's vault. */
export function singleCoordinatorView(membership: Membership, control: Control): ApiCoordinators {
  const { nodeId, addresses } = membership.self().record
  const state = control.serving ? 'leader' : 'standby'
  return {
    store: 'vault',
    leader: control.serving ? nodeId : null,
    term: 0,
    failures_tolerated: 0,
    coordinators: [{ node_id: nodeId, state, address: addresses[0] ?? '', etcd_version: null, problems: [] }],
  }
}
