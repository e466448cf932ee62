import { readlinkSync } from 'node:fs'
import { z } from 'zod'
import type { NodeConfig } from '../../config/index.ts'
import type { PortGuard, PortGuardOptions } from '../../runtime/index.ts'
import { method } from '../../service/index.ts'

/** The tests name the network namespace of the machine that runs them. A node there leaves that machine's firewall alone. */
const SHARED_NETWORK_VARIABLE = 'P2P_TEST_SHARED_NETWORK'

/** @param isDevelopment whether `p2p dev` runs the node */
export function portGuardOptions({ nodeId, trustsFirewall }: NodeConfig, isDevelopment: boolean): PortGuardOptions {
  if (trustsFirewall || isInSharedTestNetwork()) return { nodeId, installsRule: false, onOpenPort: 'trust' }
  if (isDevelopment) return { nodeId, installsRule: false, onOpenPort: 'report' }

  const isRoot = process.platform === 'linux' && process.getuid?.() === 0
  return { nodeId, installsRule: isRoot, onOpenPort: 'refuse' }
}

function isInSharedTestNetwork(): boolean {
  const shared = process.env[SHARED_NETWORK_VARIABLE]
  return shared !== undefined && process.platform === 'linux' && shared === readlinkSync('/proc/self/ns/net')
}

export function checkPortsMethod(guard: PortGuard) {
  return method({
    description: "Says whether other machines can reach a service's ports on this node. Used by the leader",
    public: true,
    callers: ['front_door'],
    params: z.strictObject({ service: z.string(), ports: z.array(z.string()) }),
    result: z.object({ refusal: z.string().optional() }),
    async handler({ service, ports }) {
      const refusal = await guard.refusalOf(service, ports)
      return refusal === undefined ? {} : { refusal }
    },
  })
}
