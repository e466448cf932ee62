import type { Clock } from '../../../../src/base/time.ts'
import type { UsePermit } from '../../../../src/base/services/uses.ts'
import { UseTunnels } from '../../../../src/gateway/index.ts'
import type { LocalTargetHost } from '../../../../src/gateway/uses/local-target.ts'
import { createLocalCertificate } from '../../../../src/pki/index.ts'
import { systemClock, systemRandom } from '../../../../src/platform/index.ts'
import { connectLocally } from '../../../../src/platform/os/index.ts'
import type { InstanceFacts, ServiceState } from '../../../../src/runtime/index.ts'
import { StubMembers } from '../../deploy/members.ts'
import type { IssuedLeaf, TestAuthority } from '../../transport/certificates.ts'
import { startTestNode } from '../../transport/nodes.ts'

export type UseNode = Awaited<ReturnType<typeof startUseNode>>

export interface UseNodeOptions {
  /** The address of each node. */
  addresses: Map<string, string>
  permits: UsePermit[]
  clock?: Clock
  /** The clock of the node's channels, which is the real one by default. */
  channelClock?: Clock
  leaf?: IssuedLeaf
  /** By default, the service `db` runs the node's `instances`. */
  services?: () => LocalTargetHost
}

/** Starts a node's TLS port and its tunnels for `uses`. */
export async function startUseNode(authority: TestAuthority, nodeId: string, options: UseNodeOptions) {
  const { addresses, permits, clock = systemClock, channelClock = systemClock, leaf } = options
  const node = await startTestNode(authority, nodeId, { clock: channelClock, ...(leaf && { leaf }) })
  addresses.set(nodeId, node.address)
  const membership = new StubMembers(nodeId, () => 0)
  membership.set(nodeId, 'worker')
  const instances: Pick<InstanceFacts, 'id' | 'state' | 'health' | 'ports'>[] = []
  const listed: LocalTargetHost = {
    stateOf: (name: string) => (name === 'db' ? ({ name, instances } as ServiceState) : undefined),
    webPortOf: (id, port = '') => instances.find((one) => one.id === id)?.ports?.[port],
    openWeb: (id, output, port = '') =>
      connectLocally(instances.find((one) => one.id === id)?.ports?.[port] ?? 0, output),
  }
  const tunnels = new UseTunnels({
    ...node,
    clock,
    random: systemRandom,
    membership,
    services: options.services ?? (() => listed),
    methods: { isDraining: false, refusal: '', secretOf: () => '', serve: (socket) => socket.destroy() },
    certificateOf: async (address) => createLocalCertificate(address, { dnsNames: [], ipAddresses: [address] }),
    stateDirectory: '/nonexistent',
    installation: nodeId,
    permits: () => permits,
    targetOf: (id) => ({ nodeId: id, addresses: [addresses.get(id) ?? ''] }),
  })
  await tunnels.start()
  const stop = async (): Promise<void> => {
    await tunnels.stop()
    await node.stop()
  }
  return { ...node, membership, instances, tunnels, stop }
}
