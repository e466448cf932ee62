import type { CaRotationPhase, RotationLaggard } from '../contract/enrolment.ts'
import type { NodeId } from '../../base/cluster/identity.ts'

/** A node that holds a valid certificate of the cluster. */
export interface RotationNode {
  nodeId: NodeId
  /** The node's membership status, or `absent` if the node has not been seen since this coordinator started. */
  status: RotationLaggard['status']
  /** Fingerprints of the roots that the node reports as trusted. */
  trustedRoots: readonly string[]
  /** Whether the node's certificate is signed by the current issuing CA. */
  hasNewCertificate: boolean
}

export interface RotationFacts {
  kind: 'root' | 'issuing'
  phase: CaRotationPhase
  /** Fingerprints of the roots; equal when only the issuing CA is rotated. */
  oldRoot: string
  newRoot: string
  /** Nodes that the rotation skips. */
  leftBehind: readonly NodeId[]
}

export interface RotationStep {
  /** The phase to enter now. Undefined while waiting for a node, and once the rotation is done. */
  next: CaRotationPhase | undefined
  /** Nodes that have not completed this phase, and the step that each is missing. */
  waitingFor: RotationLaggard[]
}

const AFTER: Record<CaRotationPhase, CaRotationPhase | undefined> = {
  distributing: 'renewing',
  renewing: 'dropping',
  dropping: 'done',
  done: undefined,
}

/**
 * Decides which nodes a rotation is waiting for and whether it can advance. A phase ends when every node with a valid certificate has
 * completed it: first trusting the new root, then holding a certificate under it, and finally dropping the old root.
 */
export function planRotation(rotation: RotationFacts, nodes: readonly RotationNode[]): RotationStep {
  const waited = nodes.filter(({ nodeId }) => !rotation.leftBehind.includes(nodeId))
  const waitingFor = waited.flatMap((node): RotationLaggard[] => {
    const missing = missingOf(rotation, node)
    return missing ? [{ node_id: node.nodeId, status: node.status, missing }] : []
  })
  return { next: waitingFor.length > 0 ? undefined : AFTER[rotation.phase], waitingFor }
}

function missingOf(rotation: RotationFacts, node: RotationNode): RotationLaggard['missing'] | undefined {
  switch (rotation.phase) {
    case 'distributing':
      return node.trustedRoots.includes(rotation.newRoot) ? undefined : 'trust'
    case 'renewing':
      return node.hasNewCertificate ? undefined : 'certificate'
    case 'dropping':
      // There is no old root to drop.
      if (rotation.kind === 'issuing') return undefined
      return node.trustedRoots.includes(rotation.oldRoot) ? 'drop' : undefined
    case 'done':
      return undefined
  }
}
