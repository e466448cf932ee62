/*
 * The nftables table that closes programs' ports to other machines. Root installs it once. A node has no privilege to change it, so the table
 * itself takes requests: a datagram to one of a few loopback addresses closes or reopens the port that it was sent to.
 * It also redirects apps to the databases on their machine. See ADR 110 and ADR 125.
 */
import { USE_PORTS } from '../services/container-ports.ts'

/** Below the ephemeral ports of Linux and macOS, so that an outgoing connection cannot take a port before its program listens on it. */
export const CHOSEN_PORTS = { min: 12_000, max: 17_999 } as const

/**
 * The table drops every datagram to `close`, and Linux reports that to the sender as EPERM. That shows a node that the table is there.
 * The first two addresses are for chosen ports. The next four are for the ports that a program opens without listing them, and the
 * others for {@link REDIRECT_COMMANDS}.
 */
export const PORT_REQUESTS = {
  close: '127.80.50.1',
  reopen: '127.80.50.2',
  closeTcp: '127.80.50.3',
  reopenTcp: '127.80.50.4',
  closeUdp: '127.80.50.5',
  reopenUdp: '127.80.50.6',
  redirect: '127.80.50.7',
  unredirect: '127.80.50.8',
  suspendRedirects: '127.80.50.9',
  redirectToNode: '127.80.50.10',
} as const

/** A request for an unlisted port or a redirect counts only if it comes from this port. Root and a system service's node can bind it, but no user or program. */
export const PRIVILEGED_SOURCE_PORT = 1

/** The ports below this one belong to the machine's own servers, such as SSH. */
export const CLOSABLE_PORT_MIN = 1_024

/** Starts the interface name of each network that a node creates in Docker. Firewall rules for Docker's own `br-` names match it too. */
export const BRIDGE_PREFIX = 'br-p2p'

/** The table's family and name, as `nft` takes them. */
export const PORT_TABLE = 'inet p2p'

const RANGE = `${CHOSEN_PORTS.min}-${CHOSEN_PORTS.max}`

/** An unlisted port reopens by itself unless the node repeats its request, so a node that is killed leaves no such port closed. */
const UNLISTED_SET = '{ type inet_service; size 65535; flags dynamic, timeout; timeout 1m; }'

function unlistedRequests(set: string, close: string, reopen: string): string[] {
  const from = `udp sport ${PRIVILEGED_SOURCE_PORT}`
  return [
    `add rule ${PORT_TABLE} requests ip daddr ${close} ${from} udp dport >= ${CLOSABLE_PORT_MIN} update @${set} { udp dport } drop`,
    `add rule ${PORT_TABLE} requests ip daddr ${reopen} ${from} delete @${set} { udp dport } drop`,
  ]
}

/** A UDP client's socket looks like a server's. The table therefore remembers to whom an unlisted port has sent, and lets their replies in. */
function unlistedUdpRules(family: 'ip' | 'ip6', addressType: string): string[] {
  const peers = `${family}_peers`
  return [
    `add set ${PORT_TABLE} ${peers} { type ${addressType} . inet_service . inet_service; size 65535; flags dynamic, timeout; timeout 3m; }`,
    `add rule ${PORT_TABLE} requests udp sport @unlisted_udp update @${peers} { ${family} daddr . udp dport . udp sport }`,
    `add rule ${PORT_TABLE} input iif != lo udp dport @unlisted_udp ${family} saddr . udp sport . udp dport != @${peers} drop`,
  ]
}

/**
 * Commands for `nft`, which applies them in one transaction. Repeating them keeps the ports that are closed already.
 * No rule accepts a packet, so the table overrides no other firewall.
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

  `add set ${PORT_TABLE} unlisted_tcp ${UNLISTED_SET}`,
  `add set ${PORT_TABLE} unlisted_udp ${UNLISTED_SET}`,
  `add rule ${PORT_TABLE} input iif != lo tcp flags & (syn | ack) == syn tcp dport @unlisted_tcp reject with tcp reset`,
  ...unlistedRequests('unlisted_tcp', PORT_REQUESTS.closeTcp, PORT_REQUESTS.reopenTcp),
  ...unlistedRequests('unlisted_udp', PORT_REQUESTS.closeUdp, PORT_REQUESTS.reopenUdp),
  ...unlistedUdpRules('ip', 'ipv4_addr'),
  ...unlistedUdpRules('ip6', 'ipv6_addr'),

  // Docker before 28 forwards a neighbour's packets for 127.0.0.1, or for a container's own address. This chain runs before addresses are
  // translated, so it drops neither a reply to a container nor a packet for a published port. WSL delivers Windows' loopback on loopback0.
  `add chain ${PORT_TABLE} arrivals { type filter hook prerouting priority -300; }`,
  `add rule ${PORT_TABLE} arrivals iif != lo ip daddr 127.0.0.0/8 iifname != loopback0 drop`,
  `add rule ${PORT_TABLE} arrivals iif != lo iifname != ${BRIDGE_PREFIX}* fib daddr type unicast fib daddr oifname ${BRIDGE_PREFIX}* drop`,
]

/** A redirect ends by itself unless the node repeats its request. That is sooner than a dead node's database is failed over. */
export const REDIRECT_SECONDS = 3

/** The node process listens at addresses that begin with this. The port is privileged, so no program can take it if that process crashes. */
export const NODE_LISTENERS = { prefix: '127.252', port: PRIVILEGED_SOURCE_PORT } as const

const USE_RANGE = `${USE_PORTS.first}-${USE_PORTS.last}`
const FROM_NODE = `udp sport ${PRIVILEGED_SOURCE_PORT} udp dport ${USE_RANGE}`
/** Only a first packet counts, because the kernel also treats a connection as new that is older than its tracking. */
const IS_OPENING = 'ip daddr 127.0.0.0/8 tcp flags & (syn | ack) == syn meta nfproto != @suspended'
/** The first two bytes of a datagram's data. */
const TARGET_PORT = '@th,64,16'
/** The first four, and the test that they begin with 127.252. */
const TARGET_ADDRESS = { value: '@th,64,32', isNode: '@th,64,16 0x7ffc' }

/**
 * Commands that follow {@link PORT_TABLE_COMMANDS} in a transaction of their own, because a kernel may lack NAT. A request comes from the
 * listener's address, goes to its port, and contains the database's port or the address of the node's listener. A redirect can only lead
 * from a port for `uses` on loopback to a chosen port on loopback, or to one of {@link NODE_LISTENERS}.
 */
export const REDIRECT_COMMANDS: readonly string[] = [
  `add map ${PORT_TABLE} redirects { type ipv4_addr . inet_service : inet_service; size 65535; flags dynamic, timeout; timeout ${REDIRECT_SECONDS}s; }`,
  `add rule ${PORT_TABLE} requests ip daddr ${PORT_REQUESTS.redirect} ${FROM_NODE} ${TARGET_PORT} ${RANGE} update @redirects { ip saddr . udp dport : ${TARGET_PORT} } drop`,
  `add map ${PORT_TABLE} to_node { type ipv4_addr . inet_service : ipv4_addr; size 65535; flags dynamic, timeout; timeout ${REDIRECT_SECONDS}s; }`,
  `add rule ${PORT_TABLE} requests ip daddr ${PORT_REQUESTS.redirectToNode} ${FROM_NODE} ${TARGET_ADDRESS.isNode} update @to_node { ip saddr . udp dport : ${TARGET_ADDRESS.value} } drop`,
  `add rule ${PORT_TABLE} requests ip daddr ${PORT_REQUESTS.unredirect} ${FROM_NODE} delete @to_node { ip saddr . udp dport : ip saddr }`,
  `add rule ${PORT_TABLE} requests ip daddr ${PORT_REQUESTS.unredirect} ${FROM_NODE} delete @redirects { ip saddr . udp dport : udp dport } drop`,

  // No request ends a suspension. While it lasts, the set holds the value that every IPv4 packet has.
  `add set ${PORT_TABLE} suspended { type nf_proto; size 1; flags dynamic, timeout; timeout 10m; }`,
  `add rule ${PORT_TABLE} requests ip daddr ${PORT_REQUESTS.suspendRedirects} ${FROM_NODE} update @suspended { meta nfproto } drop`,

  `add chain ${PORT_TABLE} redirections { type nat hook output priority -110; }`,
  `add rule ${PORT_TABLE} redirections ${IS_OPENING} redirect to : ip daddr . tcp dport map @redirects`,
  `add rule ${PORT_TABLE} redirections ${IS_OPENING} dnat ip to ip daddr . tcp dport map @to_node : ${NODE_LISTENERS.port}`,

  // A database or node process that has just exited refuses the connection. If the app does not hear that, it tries again, and then waits at the relay.
  `add rule ${PORT_TABLE} requests tcp flags == rst | ack tcp sequence 0 ct status dnat ct original ip daddr 127.0.0.0/8 ct original proto-dst ${USE_RANGE} tcp sport { ${NODE_LISTENERS.port}, ${RANGE} } drop`,
]

/** Reads the loopback sockets that `ss` lists, and prints the two ports of each end of a redirected connection whose other end is gone. */
const FIND_HALF_OPEN = [
  '{ own = $4; peer = $5; sub(/.*:/, "", own); sub(/.*:/, "", peer); owns[own]; peers[peer] }',
  '$1 == "ESTAB" { open[own " " peer] }',
  'END { for (ports in open) { split(ports, port, " "); own = port[1]; peer = port[2];',
  `isClient = peer + 0 >= ${USE_PORTS.first} && peer + 0 <= ${USE_PORTS.last};`,
  `isServer = own + 0 == ${NODE_LISTENERS.port} || own + 0 >= ${CHOSEN_PORTS.min} && own + 0 <= ${CHOSEN_PORTS.max};`,
  'if (isClient && !(own in peers) || isServer && !(peer in owns)) print ports } }',
].join(' ')
const ON_LOOPBACK = 'src 127.0.0.0/8 and dst 127.0.0.0/8'

/**
 * A shell script that follows {@link REDIRECT_COMMANDS}. While the table is missing, the end of a redirected connection that sends is reset,
 * but the other end never learns that. An app would wait for its result forever, and a database would keep its locks.
 */
export const RESET_HALF_OPEN_SCRIPT = `ss -Htan ${ON_LOOPBACK} | awk '${FIND_HALF_OPEN}' | while read -r own peer; do ss -HKt ${ON_LOOPBACK} and sport = ":$own" and dport = ":$peer"; done`

export function isInChosenRange(port: number): boolean {
  return port >= CHOSEN_PORTS.min && port <= CHOSEN_PORTS.max
}
