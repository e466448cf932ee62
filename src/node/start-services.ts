import { contextOfNode } from '../service/index.ts'
import { PathMonitor, PathOptimiser } from '../network/index.ts'
import { systemClock as clock, systemRandom as random } from '../platform/index.ts'
import { LogShipper } from '../telemetry/index.ts'
import { interfacesOf } from './membership/advertised-addresses.ts'
import type { BuiltNode } from './build-services.ts'
import { createCertificatePublisher } from './trust/certificate-publisher.ts'
import { createKnownPeers } from './membership/known-peers.ts'
import type { ComponentStack } from './lifecycle.ts'
import type { NodeOptions } from './options.ts'
import { createRecordPublisher } from './membership/record-publisher.ts'
import type { AskCoordinator } from './trust/revocation-source.ts'

const TRUST_TIMEOUT_MS = 10_000

/** Phase 4: starts the services, then gossip, then everything that depends on both. */
export async function startServices(
  stack: ComponentStack,
  node: BuiltNode,
  { config, log, logSpool }: NodeOptions,
): Promise<void> {
  const { trust, gossip, peers, services } = node
  await stack.start(node.gatewayParts.tunnels)
  await stack.start(services)
  gossip.update({ services: services.records() })
  await stack.start(gossip)
  const { store } = node.vault
  await stack.start(createKnownPeers({ store, membership: gossip, peers, log }))
  await stack.start(
    new LogShipper({ clock, random, log, spool: logSpool, calls: services, membership: gossip }, node.identity),
  )
  await stack.start(
    new PathOptimiser({
      peers,
      clock,
      random,
      log,
      interfaces: () => interfacesOf(config),
      addressesOf: (peerId) => gossip.get(peerId)?.record.addresses ?? [],
    }),
  )
  await stack.start(new PathMonitor({ peers, gossip, clock, random, log }))
  const ask: AskCoordinator = (method, params, coordinator, signal) => {
    const context = contextOfNode({ clock, random }, node.identity, 'trust', TRUST_TIMEOUT_MS, signal)
    return services.call(`system/${method}`, params, context, coordinator)
  }
  for (const component of trust.follow(gossip, ask)) await stack.start(component)
  await stack.start(
    createRecordPublisher({
      gossip,
      services,
      engine: node.engine,
      credentials: trust.credentials,
      addresses: node.addresses,
      port: node.transport.address().port,
      publicAddress: config.publicAddress,
      clock,
      log,
    }),
  )
  await stack.start(createCertificatePublisher({ gossip, peers, clock, log, trust }))
  await stack.start(node.tasks)
  await stack.start({ name: 'control plane', start: () => node.control.joined(), stop: () => node.control.retire() })
  node.coordination.joined(node)
  for (const component of [
    ...node.deployments.components,
    ...node.gatewayParts.components,
    ...node.metrics.components,
  ]) {
    await stack.start(component)
  }
}
