import { type ControlStore, getJson, jsonValue, type Operation } from '../../base/control-store.ts'
import type { NodeRole } from '../../base/identity.ts'
import type { IdentityEntries } from '../../pki/index.ts'

export const ROLE_KEY = 'node/role'
/** Exists while the node is one of several coordinators, or a voter. */
export const SEAT_KEY = 'etcd/seat'

/** The role of a node that has been part of a group of coordinators. It overrides `coordinator_mode`. */
export interface StoredRole {
  role: NodeRole
  /** The vault entries of the node's certificate. Their default names depend on `coordinator_mode`, which may be edited later. */
  entries: IdentityEntries
}

/** @returns undefined if the node still has the role that it started with */
export function loadStoredRole(store: ControlStore): Promise<StoredRole | undefined> {
  return getJson<StoredRole>(store, ROLE_KEY)
}

export function storeRole(role: StoredRole): Operation {
  return { type: 'put', key: ROLE_KEY, value: jsonValue(role) }
}
