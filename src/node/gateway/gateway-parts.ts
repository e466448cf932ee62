import { join } from 'node:path'
import type { Component } from '../../base/component.ts'
import { VERSION } from '../../base/version.ts'
import type { GatewayTraffic } from '../../gateway/contract/host-traffic.ts'
import {
  GatewayAgent,
  createSignInRelay,
  TunnelServer,
  GatewayProcess,
  type OpenTunnels,
  type SignInRelayNeeds,
} from '../../gateway/index.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random } from '../../platform/index.ts'
import type { ServiceManager } from '../../runtime/index.ts'
import type { ServiceDefinition } from '../../service/index.ts'
import type { ClusterAccess } from '../join-cluster.ts'
import type { NodeOptions } from '../options.ts'
import { gatewayLaunchCommand } from '../../platform/release-files.ts'

/** The components of a node that route HTTP requests to services. */
export interface GatewayParts {
  /** Returns the built-in `gateway` service. On the leader, it also signs users in to protected hosts. */
  service: () => ServiceDefinition
  /**
   * Start the tunnels before the services, so that the tunnels stop last. Responses that are in flight at shutdown can then still reach the
   * gateways.
   */
  tunnels: Component
  /** Start these after services and gossip. */
  components: Component[]
  /** Returns the maximum time that the gateway may take to stop. */
  stopMsMax: () => number
  /** Returns statistics on external requests, or undefined while the node is not a gateway. */
  traffic: () => GatewayTraffic | undefined
  /** Creates the component that sends session state to the gateway. */
  signInRelay: (facts: SignInRelayNeeds['facts']) => Component
}

export function createGatewayParts(
  access: ClusterAccess,
  { services, tunnels }: { services: ServiceManager; tunnels: OpenTunnels },
  { config: { stateDirectory, otlp, gatewayInterfaces }, log, shim }: NodeOptions,
): GatewayParts {
  const { identity, vault, gossip, transport, verifier, trust, control } = access
  const common = { clock, random, log, store: vault.store, membership: gossip }
  const gatewayProcess = new GatewayProcess({ clock, random, log, shim }, gatewayLaunchCommand(), gatewayInterfaces)
  const tunnelServer = new TunnelServer(
    { transport, services: services.host, verifier, open: tunnels, trust, clock, log },
    identity,
  )
  const agent = new GatewayAgent(
    {
      ...common,
      files,
      outdatedPlanPath: join(stateDirectory, 'gateway-plan-outdated'),
      revocations: trust.revocations,
      process: gatewayProcess,
      tunnels: tunnelServer,
      transport,
      paths: access.peers.paths,
      recovery: {
        get backupNumber() {
          return control.authority?.recovery.backupNumber ?? 0
        },
      },
    },
    { identity, softwareVersion: VERSION, traceRatio: otlp?.traceRatio },
  )
  return {
    service: () => ({ ...agent.service, methods: { ...control.plane?.gateways.methods, ...agent.service.methods } }),
    tunnels: tunnelServer,
    components: [agent],
    stopMsMax: () => agent.stopMsMax,
    traffic: () => gatewayProcess.traffic(),
    signInRelay: (facts) => createSignInRelay({ ...common, calls: services, process: gatewayProcess, facts }, identity),
  }
}
