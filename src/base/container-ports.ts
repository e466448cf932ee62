/** The ports on which a node listens for `uses`. Containers connect to them, so a firewall on the node must admit the engine's bridges. */
export const USE_PORTS = { first: 61_000, last: 64_999 } as const

/** Matches the bridges of Docker's networks, in ufw and iptables. */
export const DOCKER_BRIDGES = 'br-+'
