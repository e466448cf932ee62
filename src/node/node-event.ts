import type { NodeRole } from '../base/cluster/identity.ts'
import type { JoinStatus } from '../pki/index.ts'

/**
 * A node lifecycle event, which the CLI displays. If the node was started with an IPC channel (by `p2p local` or a test), it sends the event
 * to its parent process.
 */
export type NodeEvent =
  /** Progress of a long operation, such as creating the key file. `fraction` is 0 to 1, if known. */
  | { type: 'progress'; text: string; fraction?: number }
  /** A vault was created. The recovery key is shown only once and is never stored. A worker's key never opens the cluster's backups. */
  | { type: 'vault-created'; path: string; recoveryKey: string; isWorker?: true }
  /** The certificate authority was created. */
  | { type: 'ca-created'; fingerprint: string }
  | JoinStatus
  /** Another member responded for the first time, so the node has joined its cluster. */
  | { type: 'joined'; nodeId: string; met: string }
  /** The node is serving requests on its port. */
  | {
      type: 'ready'
      nodeId: string
      role: NodeRole
      cluster: string
      url: string
      caFingerprint: string
      operatorFile?: string
    }
  | { type: 'stopping'; reason: string }
