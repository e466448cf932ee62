import type { NodeId } from '../../base/cluster/identity.ts'

/** These only start a change. The bucket's status shows its progress. @throws {DeployError} P2P_DEPLOY_REFUSED */
export interface BucketRepairs {
  /** Continues with the only copy that is left. */
  recover(service: string, acceptsLoss: boolean): Promise<void>
  /** Sets a copy aside, and fills a new one from the others. */
  rebuild(service: string, nodeId: NodeId): Promise<void>
}
