export const GATEWAY_INTERFACES = ['all', 'loopback', 'auto'] as const

/** The network interfaces on which a node's gateway listens. */
export type GatewayInterfaces = (typeof GATEWAY_INTERFACES)[number]

/** With `auto`, an admin asks for a public gateway by giving it the standard ports of HTTP and HTTPS. */
export function staysOnLoopback(interfaces: GatewayInterfaces, ports: readonly number[]): boolean {
  if (interfaces !== 'auto') return interfaces === 'loopback'

  const hasStandardPorts = ports.includes(80) && ports.includes(443)
  return !hasStandardPorts
}
