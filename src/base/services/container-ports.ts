/**
 * The ports on which a node listens for `uses`: above those that Linux assigns to outgoing connections, and above the usual ports of servers.
 * Containers connect to them, so a firewall on the node must admit the engine's bridges.
 */
export const USE_PORTS = { first: 61_000, last: 64_999 } as const

/** Matches the bridges of Docker's networks, in ufw and iptables. */
export const DOCKER_BRIDGES = 'br-+'

/** Why containers cannot connect to their node. */
export interface FirewallBlock {
  reason: string
  /** The command that adds the missing rule. */
  rule: string
}

export function firewallBlockText({ reason, rule }: FirewallBlock): string {
  return `${reason}. Run "${rule}" there`
}
