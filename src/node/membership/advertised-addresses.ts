import type { InterfaceFact } from '../../base/net/interface-fact.ts'
import { ownValue } from '../../base/json/own-value.ts'
import type { NodeConfig } from '../../config/index.ts'
import { localAddresses } from '../../network/index.ts'
import { interfaceFacts } from '../../platform/index.ts'

/** Returns this machine's current interfaces. Configured kinds override the detected kinds. */
export function interfacesOf({ interfaceKinds }: NodeConfig): InterfaceFact[] {
  return interfaceFacts().map((fact) => {
    const kind = ownValue(interfaceKinds, fact.name)
    return kind ? { ...fact, kind } : fact
  })
}

/** Returns the `HOST:PORT` addresses at which other nodes can reach this node, best first. */
export function advertisedAddresses(config: NodeConfig, port = config.port): string[] {
  return localAddresses(interfacesOf(config), {
    bindAddress: config.bindAddress,
    port,
    ...(config.advertiseAddress !== undefined && { advertiseAddresses: [config.advertiseAddress] }),
  })
}
