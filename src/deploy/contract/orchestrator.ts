import type { NodeId } from '../../base/cluster/identity.ts'
import type { UnusedDataAdmin } from '../../data/contract/unused-data.ts'
import type {
  DeployPlan,
  DeployRequest,
  DeploymentStatus,
  HistoryEntry,
  MoveRequest,
  RolloutStatus,
} from './deployment.ts'
import type { RollbackPreview, RollbackRequest } from './rollback.ts'

/** State of a drain. `drained` means that the node runs no deployed services or is offline. */
export type DrainState = 'draining' | 'drained'

/**
 * Changes the cluster's desired state; coordinators only. The history records who requested each change, and every change is durable before
 * the call returns. Each change is an operation on the service's project, and throws P2P_DEPLOY_BUSY if it does not get its turn.
 */
export interface Orchestrator {
  readonly unusedData: UnusedDataAdmin
  /** Returns the status of every service, or only of the named services that are deployed. */
  list(services?: readonly string[]): DeploymentStatus[]
  /** Returns the desired number of instances of every service, which is 0 for a job. Much cheaper than `list`. */
  wanted(): ReadonlyMap<string, number>
  /** Returns a service's status. This method and the methods below throw P2P_DEPLOY_UNKNOWN_SERVICE if the service is not deployed. */
  get(service: string): DeploymentStatus
  /** Returns the environment variables that a deployment sets. Show the values only to operators. */
  variables(service: string): Readonly<Record<string, string>>
  /** Previews a deployment without changing it. If the caller's limits forbid the deployment, its uploaded bundle is deleted. */
  plan(request: DeployRequest): Promise<DeployPlan>
  /**
   * Deploys a service.
   * @returns the rollout that was started
   * @throws {DeployError} P2P_DEPLOY_REFUSED with the plan's refusals; P2P_DEPLOY_BUSY while another change of the service is in progress
   *   (`force` replaces it); P2P_DEPLOY_ARTIFACT_UNKNOWN
   */
  deploy(request: DeployRequest, by: string): Promise<RolloutStatus>
  scale(service: string, count: number | 'every', by: string): Promise<RolloutStatus>
  /** Returns what `rollback` would do now, or why it would be refused. */
  previewRollback(service: string, request?: RollbackRequest): Promise<RollbackPreview>
  /** @throws {DeployError} with the preview's refusals; P2P_DEPLOY_BUSY if the request's fingerprint is outdated */
  rollback(service: string, by: string, request?: RollbackRequest): Promise<RolloutStatus>
  /** @param runsJob whether a scheduled job also runs now, which is the default */
  start(service: string, by: string, runsJob?: boolean): Promise<RolloutStatus>
  stop(service: string, by: string): Promise<void>
  /** Performs a rolling restart. */
  restart(service: string, by: string): Promise<RolloutStatus>
  /**
   * Removes the deployment and its history. The artifact is removed too, unless another service uses it. Resolves when all online nodes have
   * stopped the service, or after 15 s.
   */
  remove(service: string, by: string): Promise<void>
  /**
   * Moves a service and its data to another node: stops the service, copies its files and starts it on the target. The old data is retained
   * until the service is running. Moving it back while it copies cancels the move. Resolves once the move has started; use `get` to track
   * progress.
   * @throws {DeployError} P2P_DEPLOY_REFUSED; P2P_ARTIFACT_NO_ROOM with the required and available sizes
   */
  move(service: string, request: MoveRequest, by: string): Promise<DeploymentStatus>
  /**
   * Sends the artifact and secrets of a stopped service to a node, so that the node can run a `p2p exec` command for that service. Call
   * `release` when the command has exited.
   * @param node defaults to the node that holds the service's data
   * @throws {DeployError} P2P_DEPLOY_REFUSED unless exactly one node is eligible
   */
  prepareCommand(service: string, node?: NodeId): Promise<{ nodeId: NodeId; release: () => Promise<void> }>
  /** @throws {DeployError} P2P_DEPLOY_BUSY while an operation is replacing the service's data */
  requireStableData(service: string): void
  /**
   * Like `prepareCommand`, and begins the operation that lasts until `release` is called. `signal` is aborted if that operation is cancelled.
   * @param volume the volume to import, if the service has several data directories
   */
  prepareImport(
    service: string,
    place: { node: NodeId | undefined; volume?: string | undefined; isWithinServer?: boolean },
    by: string,
  ): Promise<{ nodeId: NodeId; signal: AbortSignal; release: (exitCode: number | undefined) => Promise<void> }>
  /** Moves all deployed services off the node and places no new instances there until `undrain` is called. */
  drain(nodeId: NodeId, by: string): Promise<void>
  undrain(nodeId: NodeId, by: string): Promise<void>
  /** Returns the nodes that are draining or drained. */
  drains(): ReadonlyMap<NodeId, DrainState>
  /** The entries contain the values of environment variables; see `visibleDeployment`. */
  history(service: string): Promise<HistoryEntry[]>
  /** Yields the status after each change until the rollout finishes. */
  follow(service: string, signal: AbortSignal): AsyncIterable<RolloutStatus>
  /** Calls the listener whenever the result of `list` or `drains` changes, with the services whose desired state or rollout changed, if known. */
  onChange(listener: (changed?: readonly string[]) => void): () => void
}
