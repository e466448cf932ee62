import type { NodeId } from '../../base/cluster/identity.ts'

/** Why a node has no certificate yet. Reported once for each change, not for each attempt. */
export type JoinStatus =
  /** A user must approve the key with this fingerprint. `coordinator` is the address that received the request. */
  | { type: 'pending'; nodeId: NodeId; fingerprint: string; coordinator: string }
  /** The coordinator responded, but could not connect back to this node's challenge port. The node keeps retrying. */
  | { type: 'challenge-failed'; port: number; reason: string }
  /** No coordinator responded or could serve the request. The node keeps retrying. */
  | { type: 'unreachable'; addresses: readonly string[]; reason: string }
