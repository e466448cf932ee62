import type { ControlStore } from '../../base/store/control-store.ts'
import { StorageError } from '../../base/errors.ts'
import type { NodeId, NodeRole } from '../../base/cluster/identity.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { Finding } from '../../telemetry/contract/problem.ts'

/** What the control plane needs to know about the other coordinators. */
export interface TermGroup {
  /** Admits workers that have the first coordinator's key file. */
  joinKey: Uint8Array | undefined
  /** Whether this node is still the leader. Correct even immediately after the process was frozen. */
  isCurrent(): boolean
  /** Whether the node is a coordinator or voter. */
  has: (nodeId: NodeId) => boolean
  /** Returns the `HOST:PORT` of each of the other coordinators. */
  standbyAddresses(): string[]
  /** Returns the role in a node's next certificate. */
  roleOf(nodeId: NodeId, current: NodeRole): NodeRole
  /** Resolves once a bundle would survive the loss of this machine. */
  replicate(digest: ArtifactDigest): Promise<void>
  /** @throws {P2PError} a retryable error if restarting the node now would interrupt control */
  prepareRestart(nodeId: NodeId): Promise<void>
  /** Returns the members without which there would be no leader. */
  neededForControl: () => NodeId[]
  problems(): Finding[]
}

/** One period during which this node runs the control plane. */
export interface Term {
  /** Published in the gossip record. Undefined for a single coordinator, which is never elected. */
  number: number | undefined
  /** The cluster's entries. */
  store: ControlStore
  /** Set if other coordinators can take over, because the store is etcd. */
  group?: TermGroup
  /** Vault entry of the root CA's key, if it is not the default. */
  rootKeyEntry?: string | undefined
  /** Writes the cluster's entries to a new vault file. @returns the number of entries */
  backup(file: string): Promise<number>
  /** Called once the control plane has stopped. After it resolves, nothing more is written to `store`. */
  close(): Promise<void>
  /** Called if the control plane fails to start. Without it, the failure is thrown. */
  onFailure?: (error: unknown) => void
}

/**
 * Wraps a store for one term. A request that outlives the control plane must not write to it, because the entries may have been moved to
 * another store in the meantime.
 */
export function closableStore(store: ControlStore): Pick<Term, 'store' | 'close'> {
  const writes = new Set<Promise<unknown>>()
  let isClosed = false
  const requireOpen = (): void => {
    if (isClosed) throw new StorageError('P2P_CLUSTER_NO_LEADER', 'The control plane has stopped. Try again')
  }
  const read = async <T>(load: () => Promise<T>): Promise<T> => {
    requireOpen()
    return load()
  }
  const write = async <T>(commit: () => Promise<T>): Promise<T> => {
    requireOpen()
    const writing = commit()
    writes.add(writing)
    return writing.finally(() => writes.delete(writing))
  }
  return {
    store: {
      get revision() {
        return store.revision
      },
      get: (key) => read(() => store.get(key)),
      range: (prefix, limit) => read(() => store.range(prefix, limit)),
      watch: (prefix, options) => store.watch(prefix, options),
      transact: (transaction) => write(() => store.transact(transaction)),
    },
    async close() {
      isClosed = true
      await Promise.allSettled(writes)
    },
  }
}
