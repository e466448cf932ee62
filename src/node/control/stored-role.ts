import { jsonValue, type StoreWrite } from '../../base/store/control-store.ts'
import type { NodeRole } from '../../base/cluster/identity.ts'
import type { IdentityEntries } from '../../pki/index.ts'

export const ROLE_KEY = 'node/role'
/** Exists while the node is one of several coordinators, or a voter. */
export const ETCD_MEMBERSHIP_KEY = 'etcd/seat'

/** The role of a node that has been part of a group of coordinators. It overrides `coordinator_mode`. */
export interface StoredRole {
  role: NodeRole
  /** The vault entries of the node's certificate. Their default names depend on `coordinator_mode`, which may be edited later. */
  entries: IdentityEntries
}

export function storeRole(role: StoredRole): StoreWrite {
  return { type: 'put', key: ROLE_KEY, value: jsonValue(role) }
}
