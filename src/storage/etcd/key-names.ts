import { createHmac } from 'node:crypto'

/** Returns the names of a cluster's keys in etcd. */
export function keysOf({ cluster }: { cluster: string }) {
  const root = `/p2p/${cluster}/`
  const election = `${root}election/`
  return {
    root,
    /** Prefix of the control store's entries. */
    data: `${root}data/`,
    /** Prefix of the next six keys, which are read together. */
    election,
    /** The leader's node ID, under its lease. */
    leader: `${election}leader`,
    term: `${election}term`,
    /** The only node that may be elected while this key exists. */
    successor: `${election}successor`,
    /** Holds {@link dataKeyId} once the cluster's state is complete. */
    ready: `${election}ready`,
    /** Written after commits, so that its version rises. */
    changes: `${election}changes`,
    /** The amount by which restores of etcd have lowered that version. */
    lost: `${election}lost`,
    /** Fences the writes that copy the state from the vault. */
    moving: `${root}moving`,
  }
}

/** Identifies the data key without revealing it. */
export function dataKeyId({ dataKey }: { dataKey: Uint8Array }): string {
  return createHmac('sha256', dataKey).update('p2p-core/etcd/v1/key-id').digest('hex').slice(0, 32)
}
