import type { Internal } from '../../base/field-names.ts'
import type * as schemas from './operation-schemas.ts'
import type { HostSteps } from './host-steps.ts'

/** A change with several steps, which the coordinator runs to its end even if the client or the leader fails. */
export type OperationStatus = Internal<typeof schemas.OPERATION>

export type OperationKind = OperationStatus['kind']

/** What an operation works on. Two operations on one target never interleave. */
export type OperationTarget = Pick<OperationStatus, 'scope' | 'subject'>

/** Reports the operations of this cluster; leader only. */
export interface Operations {
  /** Returns the running operations and the last few of each kind and target, newest first. */
  list(): OperationStatus[]
  get(id: number): OperationStatus | undefined
  /** Resolves once the operation has ended. Rejects if this node stops leading first. */
  ended(id: number): Promise<OperationStatus>
  /** @throws {DeployError} P2P_DEPLOY_BUSY if an operation is working on the target */
  requireIdle(target: OperationTarget): void
}

/** Returns the target of the operations that change a service: its project, if it has one. */
export function targetOf({ service, project }: { service: string; project?: string | undefined }): OperationTarget {
  return project === undefined ? { scope: 'service', subject: service } : { scope: 'project', subject: project }
}

export interface Drains {
  /**
   * Places nothing more on a node, and moves its services away. Returns the running drain, if there is one.
   * @param keepsData leaves the services that have data on the node
   */
  drain(nodeId: string, by: string, keepsData?: boolean): Promise<OperationStatus>
  /** Also cancels a drain. A move that has begun still finishes. */
  undrain(nodeId: string, by: string): Promise<void>
}

export interface ServiceRoutes {
  /**
   * Routes the hosts of a single service's deploy. The caller has been authorised for them.
   * @param rollout the rollout for which the hosts in `last` wait, if the deploy has one
   */
  routeAfter(
    rollout: { service: string; generation?: number },
    hosts: Pick<HostSteps, 'first' | 'last'>,
    by: string,
  ): Promise<OperationStatus>
}
