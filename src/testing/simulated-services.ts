import type { NodeId, NodeIdentity, NodeRole } from '../base/cluster/identity.ts'
import { silentLogger } from '../base/logging/log.ts'
import type { ReleasablePeers } from '../base/cluster/peer.ts'
import type { Random } from '../base/random.ts'
import type { Clock } from '../base/time.ts'
import type { Gossip } from '../network/index.ts'
import { ServiceManager } from '../runtime/index.ts'
import { defineService, type ServiceDefinition } from '../service/index.ts'
import type { ServiceProxy } from '../service/sdk/index.ts'
import { SimulatedDisk } from './simulated-disk.ts'

/** The environment of a simulated service. The service must use this clock and random source for runs to be reproducible. */
export interface SimulatedPlace {
  nodeId: NodeId
  role: NodeRole
  /** The process's clock. Its timers pause while the process is suspended and are dropped when it exits. */
  clock: Clock
  random: Random
}

/** Creates a node's services. Called on every start, so services lose their in-memory state on restart. */
export type ServicesOf = (place: SimulatedPlace) => readonly ServiceDefinition[]

/** The services of one simulated process. They run the production code, all in the current thread. */
export interface SimulatedServices {
  /** Makes calls as if from a service on this node. */
  readonly proxy: ServiceProxy
  stop(): Promise<void>
}

/** The service name under which a test makes calls. */
const CALLER = 'simulation'

export function startServices(
  needs: { gossip: Gossip; peers: ReleasablePeers; clock: Clock; random: Random },
  identity: NodeIdentity,
  servicesOf: ServicesOf,
): SimulatedServices {
  const { gossip, peers, clock, random } = needs
  const disk = new SimulatedDisk(random)
  const manager = new ServiceManager(
    { clock, random, log: silentLogger, files: disk, membership: gossip, peers },
    { identity, sdkUrl: '' },
  )
  let proxy: ServiceProxy | undefined
  const caller = defineService({
    name: CALLER,
    version: '1.0.0',
    description: 'Makes calls on behalf of the test',
    methods: {},
    initialize(service) {
      proxy = service.proxy
    },
  })
  const { nodeId, role } = identity
  for (const service of [caller, ...servicesOf({ nodeId, role, clock, random })]) manager.register(service)
  manager.onChange(() => gossip.update({ services: manager.records() }))
  // As on a real node, a service that cannot start is listed as failed. Any other failure is a bug and fails the test.
  void manager.start()
  return {
    get proxy() {
      if (!proxy) throw new Error(`The services on ${nodeId} have not started yet. Advance the clock first.`)
      return proxy
    },
    stop: () => manager.stop(),
  }
}
