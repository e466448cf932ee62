import type { NodeId } from '../base/cluster/identity.ts'
import type { Call, Caller } from '../service/index.ts'

/** Maximum time that a user waits for a service to start or stop. The service's own timeouts may be longer. */
export const CONTROL_TIMEOUT_MS = 60_000

export interface ControlRequest {
  nodeId: NodeId
  service: string
  action: 'start' | 'stop' | 'restart'
}

/** Starts and stops a service on any node, whether or not the service was installed with `p2p deploy`. */
export interface NodeControl {
  /**
   * Resolves when the service has started or stopped. A stopped service stays stopped after its node restarts.
   * @param context the requesting user and the deadline
   * @throws {RpcError} P2P_SERVICE_NOT_FOUND, also for built-in services; P2P_SERVICE_START_FAILED, P2P_RPC_NO_INSTANCE,
   * P2P_RPC_ACCESS_DENIED; {NetworkError} P2P_NETWORK_NODE_UNKNOWN
   */
  control(request: ControlRequest, context: Call): Promise<void>
}

export function createNodeControl(needs: { calls: Caller }): NodeControl {
  return {
    async control({ nodeId, service, action }, context) {
      await needs.calls.call('deploy_agent/control_service', { service_name: service, action }, context, nodeId)
    },
  }
}
