import type { Internal } from '../../base/json/field-names.ts'
import type { Deployment } from './deployment.ts'
import type * as schemas from './operation-schemas.ts'
import type { HostSteps, ListedHost } from './host-steps.ts'

/** A change of a project, a service or a node, which the coordinator runs to its end even if the client or the leader fails. */
export type OperationStatus = Internal<typeof schemas.OPERATION>

export type OperationKind = OperationStatus['kind']

/** What an operation works on. Two operations on one target never interleave. */
export type OperationTarget = Pick<OperationStatus, 'scope' | 'subject'>

/** Reports the operations of this cluster; leader only. */
export interface Operations {
  /** Returns the running operations and the last few of each kind and target, newest first. Backups come last, and only while they run. */
  list(): OperationStatus[]
  get(id: number): OperationStatus | undefined
  /** Resolves once the operation has ended. Rejects if this node stops leading first. */
  ended(id: number): Promise<OperationStatus>
  /**
   * Interrupts an operation, which then undoes what it can. Does nothing if the operation has ended, or is already undoing its changes and
   * the cancellation is not forced.
   * @returns the operation's status, without waiting for its end
   */
  cancel(id: number, cancellation: OperationCancellation): Promise<OperationStatus>
}

export interface OperationCancellation {
  by: string
  /** Whether undoing may give a service back privileges that the operation took away. */
  mayRestorePrivileges: boolean
  /** Ends an operation that is being undone, without undoing anything more. */
  isForced: boolean
}

/** Returns the target of the operations that change a service: its project, or else the service itself. */
export function targetOf({
  service,
  network,
  // A container of 3.0 or 3.1 is in its project's network, but does not name the project.
  project = network,
}: Pick<Deployment, 'service' | 'project' | 'network'>): OperationTarget {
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
  /** Visits a host as it is and as it would be with this route. @returns what the route would break, if anything */
  moveProblem(route: ListedHost): Promise<string | undefined>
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

export type KeepPreview = Record<'notes' | 'warnings', string[]>

export interface DataKeeping {
  /** Says what {@link keepData} would do, or refuses as it would. */
  previewKeep(service: string, from: string | undefined, into?: string): Promise<KeepPreview>
  /**
   * Begins the operation that moves a service's data into volumes.
   * @param from the ID of the data that wins if that of several instances cannot be merged
   * @param into the service's volume for the databases that no volume can hold at their present paths
   * @throws {DeployError} P2P_DEPLOY_REFUSED, P2P_DEPLOY_BUSY
   */
  keepData(service: string, from: string | undefined, by: string, into?: string): Promise<OperationStatus>
}
