/** A current address of one of this machine's network interfaces. */
export interface InterfaceFact {
  /** `eth0`, `utun3`, `Ethernet 2`. */
  name: string
  /** IPv4 or IPv6 address without zone. */
  address: string
  family: 'IPv4' | 'IPv6'
  prefixLength: number
  /** Whether the address is a loopback address or is otherwise unreachable from other machines. */
  internal: boolean
  /** Whether this is a VPN or other tunnel. Tunnels are usable, but a direct network is preferred. */
  isTunnel: boolean
  /** The kind set in the configuration. If undefined, it is derived from the name and address. */
  kind?: InterfaceKind
}

/** `lan` is preferred to `vpn` when both work; an `ignored` interface is not announced. */
export const INTERFACE_KINDS = ['lan', 'vpn', 'ignored'] as const
export type InterfaceKind = (typeof INTERFACE_KINDS)[number]
