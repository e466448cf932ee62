import { type ControlStore, getJson, jsonValue, type StoreWrite } from '../../base/store/control-store.ts'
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

/**
 * Loads the role, and moves the node's certificate to the entries that the configuration names, where an earlier release looks for it.
 * @returns undefined if the node still has the role that it started with
 */
export async function loadStoredRole(store: ControlStore, entries: IdentityEntries): Promise<StoredRole | undefined> {
  const stored = await getJson<StoredRole>(store, ROLE_KEY)
  if (!stored) return undefined
  const operations: StoreWrite[] = []
  for (const part of ['certificate', 'key', 'trust'] as const) {
    const from = stored.entries[part]
    const to = entries[part]
    const value = from === to ? undefined : (await store.get(from))?.value
    if (value) operations.push({ type: 'put', key: to, value }, { type: 'delete', key: from })
  }
  if (operations.length === 0) return stored
  const moved = { ...stored, entries }
  // This release works with either name, so a full disk need not stop the node.
  return store.transact({ operations: [...operations, storeRole(moved)] }).then(
    () => moved,
    () => stored,
  )
}

export function storeRole(role: StoredRole): StoreWrite {
  return { type: 'put', key: ROLE_KEY, value: jsonValue(role) }
}
