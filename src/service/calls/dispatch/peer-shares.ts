import type { NodeId, Principal } from '../../../base/cluster/identity.ts'

/** The load that one peer puts on this node. */
export interface PeerShare {
  readonly nodeId: NodeId
  /** Number of the peer's calls that have not returned, including cancelled calls. */
  running: number
  /** Total size of the parameters of the peer's running calls. A method may keep its parameters in memory until it returns. */
  paramsBytes: number
}

/** Maximum size of in-flight parameters per peer: eight maximum-size messages, or 64 calls of 1 MiB. */
export const PARAMS_BYTES_MAX = 64 * 1024 * 1024

/** Idle entries are pruned only once the table holds this many nodes, so that a call normally needs just one lookup. */
const AT_REST_MAX = 1_024

/** Counts the in-flight calls of each peer, across all its channels, services and users. */
export class PeerShares {
  readonly #shares = new Map<NodeId, PeerShare>()

  of(nodeId: NodeId): PeerShare {
    const known = this.#shares.get(nodeId)
    if (known) return known
    if (this.#shares.size >= AT_REST_MAX) {
      for (const share of this.#shares.values()) if (share.running === 0) this.#shares.delete(share.nodeId)
    }
    const share: PeerShare = { nodeId, running: 0, paramsBytes: 0 }
    this.#shares.set(nodeId, share)
    return share
  }
}

/**
 * Returns the peer that sent a call, regardless of the caller identity that the call claims. Returns undefined if the call originated on this
 * node.
 */
export function peerOf(
  { caller, relayedBy }: { caller: Principal; relayedBy?: NodeId | undefined },
  self: NodeId,
): NodeId | undefined {
  if (relayedBy !== undefined) return relayedBy
  return caller.kind === 'node' && caller.nodeId !== self ? caller.nodeId : undefined
}
