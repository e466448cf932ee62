import type { NodeId } from '../../base/cluster/identity.ts'
import type { LogFields, LogLevel } from '../../base/logging/log.ts'
import type { HostClients } from './client-traffic.ts'
import type { GatewayPlan } from './gateway-admin.ts'
import type { CurrentTraffic } from './host-traffic.ts'
import type { RouteCounts, RouteMisses } from './route-traffic.ts'
import type { HostWaits } from './route-waits.ts'

/** Settings of the gateway process. The node sends the full set on every change. */
export interface GatewaySettings {
  cluster: string
  plan: GatewayPlan
  /** For each service, the nodes on which it accepts requests and the addresses of those nodes. Keyed by `targetOf(host)`. */
  services: Readonly<Record<string, readonly ServiceNode[]>>
  /** The keys of `services` that some node has paused, or whose node is restarting. */
  paused?: readonly string[]
  /** Those of them that are being updated. */
  updating?: readonly string[]
  /** `host:port` addresses at which other nodes can reach this gateway's HTTPS port. */
  addresses?: readonly string[]
  /** `host:port` of the gateway's own node, which forwards connections to nodes that the gateway cannot dial. */
  ownNodeAddress?: string
  /** Set if the node has lost all coordinators or all other nodes, so `services` may lack instances that other gateways reach. */
  isCutOff?: boolean
  /** Fraction of new traces that are sampled. Default: 1. */
  traceRatio?: number | undefined
}

export interface ServiceNode {
  nodeId: NodeId
  addresses: readonly string[]
  /** Version of the service. */
  version: string
}

/** The data that a gateway needs to validate sessions. */
export interface SignInFacts {
  /** Public keys (JWK) of the coordinators. */
  keys: readonly object[]
  /** IDs of revoked sessions. */
  revoked: readonly string[]
}

/** Whether a gateway is running with its plan, has failed, or is still starting. */
export interface GatewayStart {
  problem?: string
  isStarting?: true
  /** Why the gateway could not store the plan. It applies the plan anyway. */
  storeProblem?: string
}

/**
 * Calls that the gateway process makes to other nodes (usually the coordinator). The gateway's own node relays them. Each call is a method of
 * the `gateway` service.
 */
export interface GatewayCalls {
  /** Redeems a single-use sign-in code. */
  redeem_code: { params: { code: string; host: string; browser: string }; answer: { assertion: string; path: string } }
  /** Revokes an assertion's session across the cluster. */
  end_session: { params: { assertion: string }; answer: object }
  /** Asks a node to dial the gateway. Used when the gateway cannot reach that node. */
  dial_gateway: { params: { token: string; addresses: readonly string[] }; answer: object }
}

/** A message from the node to the gateway process. */
export type GatewayCommand =
  | { type: 'settings'; settings: GatewaySettings }
  /** New settings for the plan that the process already has. */
  | { type: 'nodes'; settings: Omit<GatewaySettings, 'plan'> }
  | { type: 'sign-ins'; facts: SignInFacts }
  | { type: 'answer'; id: number; answer?: unknown; error?: { code: string | undefined; message: string } }
  | { type: 'revoked'; nodeId: NodeId }
  /** `isNodeStopping`: no successor needs the ports until this process has exited. `isReplaced`: a successor already listens on them. */
  | { type: 'stop'; isNodeStopping?: boolean; isReplaced?: boolean }

/**
 * A message from the gateway process to its node. A `closed` message means that the process has released its ports and is finishing in-flight
 * requests.
 */
export type GatewayProcessMessage =
  | { type: 'ready' }
  | { type: 'closed' }
  | { type: 'question'; id: number; method: keyof GatewayCalls; params: object; coordinator: NodeId }
  | { type: 'log'; logger: string; level: LogLevel; message: string; fields: LogFields }
  /** Traffic since the last report, by host. */
  | {
      type: 'traffic'
      connections: number
      hosts: [host: string, traffic: CurrentTraffic][]
      waits: [host: string, waits: HostWaits][]
      routes: [host: string, routes: RouteCounts][]
      misses: [host: string, misses: RouteMisses[]][]
      clients: [host: string, clients: HostClients][]
    }

/** Tells a gateway process that it inherits a second pair of listening sockets. */
export const SECOND_ADDRESS_FLAG = '--second-address'
