/** The entry that holds the root CA's private key. A vault may use another name (`ssl_ca_key_file`); etcd always uses this one. */
export const ROOT_KEY_ENTRY = 'certs/ca_key.key'

/** Cluster entries that describe the set of coordinators. They have no meaning outside etcd, so backups omit them. */
export const COORDINATORS_PREFIX = 'coordinators/'

/** A node's own entries about its use of etcd, such as the data key. Backups omit them, because a backup restores to one coordinator. */
export const ETCD_MEMBERSHIP_PREFIX = 'etcd/'

/**
 * The owner of each control store key. The cluster's entries move to etcd when there are several coordinators; a node's own entries always
 * stay in its vault. The longest matching prefix decides. A test checks that every key in the source is listed.
 */
const OWNERS: Readonly<Record<string, KeyOwner>> = {
  'acme/': 'cluster',
  'agent/': 'node',
  'alerts/': 'cluster',
  'audit/': 'node',
  'auth/': 'cluster',
  'auth/revoked-elsewhere/': 'node',
  'backup/': 'cluster',
  'certs/': 'node',
  [ROOT_KEY_ENTRY]: 'cluster',
  'cluster/coordinators': 'node',
  'cluster/members/': 'cluster',
  'cluster/neighbours': 'node',
  [COORDINATORS_PREFIX]: 'cluster',
  'deploy/': 'cluster',
  [ETCD_MEMBERSHIP_PREFIX]: 'node',
  'gateway/': 'cluster',
  'gateway/plan/': 'node',
  'import/': 'node',
  'migrations/': 'cluster',
  'node/': 'node',
  'node-migrations/': 'node',
  'pki/': 'cluster',
  'secrets/': 'cluster',
  'services/database-certificates/': 'node',
  'services/program-key': 'node',
  'services/stopped': 'node',
  'storage/recovery': 'cluster',
  'tasks/key': 'node',
  'tasks/offline': 'cluster',
  'upgrade/': 'cluster',
}

const LONGEST_FIRST = Object.entries(OWNERS).sort(([a], [b]) => b.length - a.length)

export type KeyOwner = 'cluster' | 'node'

/** Returns undefined if the key is not listed. */
export function ownerOfKey(key: string): KeyOwner | undefined {
  return LONGEST_FIRST.find(([prefix]) => key.startsWith(prefix))?.[1]
}

/** Whether an entry is shared by all coordinators. An unlisted key stays with the node. */
export function isClusterKey(key: string): boolean {
  return ownerOfKey(key) === 'cluster'
}
