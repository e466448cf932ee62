/*
 * The nftables table that closes programs' ports to other machines. Root installs it once. A node has no privilege to change it, so the table
 * itself takes requests: a datagram to one of two loopback addresses closes or reopens the port that it was sent to.
 * See docs/adr/0110-closed-ports.md.
 */

/** Below the ephemeral ports of Linux and macOS, so that an outgoing connection cannot take a port before its program listens on it. */
export const CHOSEN_PORTS = { min: 12_000, max: 17_999 } as const

/** The table drops every datagram to `close`, and Linux reports that to the sender as EPERM. That shows a node that the table is there. */
export const PORT_REQUESTS = { close: '127.80.50.1', reopen: '127.80.50.2' } as const

/** The table's family and name, as `nft` takes them. */
export const PORT_TABLE = 'inet p2p'

const RANGE = `${CHOSEN_PORTS.min}-${CHOSEN_PORTS.max}`

/**
 * Commands for `nft`, which applies them in one transaction. Repeating them keeps the ports that are closed already.
 * No rule accepts a packet or tracks connections, so the table neither overrides another firewall nor slows the machine's traffic.
 */
export const PORT_TABLE_COMMANDS: readonly string[] = [
  `add table ${PORT_TABLE}`,
  `flush table ${PORT_TABLE}`,
  `add set ${PORT_TABLE} closed { type inet_service; size 65535; flags dynamic; }`,
  `add chain ${PORT_TABLE} input { type filter hook input priority 0; }`,
  `add rule ${PORT_TABLE} input iif != lo tcp flags & (syn | ack) == syn tcp dport @closed reject with tcp reset`,
  `add rule ${PORT_TABLE} input iif != lo udp dport @closed drop`,
  `add chain ${PORT_TABLE} requests { type filter hook output priority -10; }`,
  `add rule ${PORT_TABLE} requests ip daddr ${PORT_REQUESTS.close} udp dport ${RANGE} add @closed { udp dport } drop`,
  `add rule ${PORT_TABLE} requests ip daddr ${PORT_REQUESTS.close} udp dport != ${RANGE} drop`,
  `add rule ${PORT_TABLE} requests ip daddr ${PORT_REQUESTS.reopen} udp dport ${RANGE} delete @closed { udp dport } drop`,
]

export function isInChosenRange(port: number): boolean {
  return port >= CHOSEN_PORTS.min && port <= CHOSEN_PORTS.max
}
