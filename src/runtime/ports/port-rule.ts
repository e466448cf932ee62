/* Talks to the nftables table of base/net/port-table.ts. Only `installPortRule` needs a privilege. */
import { createSocket } from 'node:dgram'
import { readFileSync } from 'node:fs'
import { delimiter } from 'node:path'
import {
  PORT_REQUESTS,
  PORT_TABLE_COMMANDS,
  PRIVILEGED_SOURCE_PORT,
  REDIRECT_COMMANDS,
  RESET_HALF_OPEN_SCRIPT,
} from '../../base/net/port-table.ts'
import { USE_PORTS } from '../../base/services/container-ports.ts'
import { tryChild } from '../../platform/os/index.ts'
import { findCommand } from '../processes/system-tools.ts'

/** Nothing answers on the port of the discard protocol, and it is outside the range that the table closes. */
const DISCARD_PORT = 9
const NFT_TIMEOUT_MS = 10_000
const LOOPBACK = '127.0.0.1'

/** A request about a redirect also names the listener's address, and the port or address to which it leads. */
export type PortRequest = readonly [
  kind: keyof typeof PORT_REQUESTS,
  port: number,
  redirect?: { host: string; to?: number | string },
]

/**
 * Asks the table to close or reopen ports. Never rejects.
 * @param sourcePort by default, any free port
 * @returns whether the table is installed, and has taken every request
 */
export async function requestPorts(
  requests: readonly PortRequest[],
  sourcePort = 0,
  sourceHost = LOOPBACK,
): Promise<boolean> {
  if (process.platform !== 'linux') return false

  const socket = createSocket({ type: 'udp4', reuseAddr: sourcePort !== 0 })
  const failure = new Promise<undefined>((resolve) => socket.on('error', () => resolve(undefined)))
  socket.bind(sourcePort, sourceHost)

  const isDropped = ([kind, port, redirect]: PortRequest): Promise<boolean | undefined> => {
    const sent = new Promise<boolean>((resolve) =>
      socket.send(bytesOf(redirect?.to), port, PORT_REQUESTS[kind], (error: NodeJS.ErrnoException | null) =>
        resolve(error?.code === 'EPERM'),
      ),
    )
    return Promise.race([sent, failure])
  }

  try {
    // Without the table, a request would arrive at the program. Another firewall that drops these datagrams would drop both.
    if (!(await isDropped(['close', DISCARD_PORT])) || (await isDropped(['reopen', DISCARD_PORT]))) return false

    for (const request of requests) if (!(await isDropped(request))) return false
    return true
  } finally {
    socket.close()
  }
}

/** Encodes a port or an IPv4 address as in a packet. */
function bytesOf(to: number | string | undefined): Uint8Array | string {
  if (to === undefined) return ''
  return typeof to === 'number' ? Uint8Array.of(to >> 8, to & 0xff) : Uint8Array.from(to.split('.'), Number)
}

/** Like {@link requestPorts}, for the ports that programs open without listing them. It needs the right to bind a port below 1024. */
export function requestUnlistedPorts(requests: readonly PortRequest[]): Promise<boolean> {
  return requestPorts(requests, PRIVILEGED_SOURCE_PORT)
}

/** Like {@link requestUnlistedPorts}, for redirects. */
export async function requestRedirects(requests: readonly PortRequest[]): Promise<boolean> {
  if (!isSourcePortPrivileged()) return false

  let isTaken = true
  for (const [host, own] of Map.groupBy(requests, ([, , redirect]) => redirect?.host))
    if (!(await requestPorts(own, PRIVILEGED_SOURCE_PORT, host))) isTaken = false
  return isTaken
}

/** Whether this node can have connections redirected. */
export function canRedirect(): Promise<boolean> {
  // No listener has this address.
  return requestRedirects([['unredirect', USE_PORTS.first, { host: PORT_REQUESTS.unredirect }]])
}

/** Turns all redirects off for some minutes if any process may request one, because an app could then divert another app's connections. */
export async function suspendUnsafeRedirects(): Promise<void> {
  if (!isSourcePortPrivileged()) await requestPorts([['suspendRedirects', USE_PORTS.first]], PRIVILEGED_SOURCE_PORT)
}

function isSourcePortPrivileged(): boolean {
  try {
    return Number(readFileSync('/proc/sys/net/ipv4/ip_unprivileged_port_start', 'latin1')) > PRIVILEGED_SOURCE_PORT
  } catch {
    return false
  }
}

/** Whether this machine's firewall has the table. */
export function hasPortRule(): Promise<boolean> {
  return requestPorts([])
}

/** Returns the path of `nft`, which is outside most users' PATH. */
export function findNft(): string | undefined {
  return findCommand('nft', '/', [process.env['PATH'] ?? '', '/usr/sbin', '/sbin'].join(delimiter))
}

/** Installs the table until the next reboot. It needs root. @returns why that has failed, if it has */
export async function installPortRule(): Promise<string | undefined> {
  const nft = findNft()
  if (nft === undefined) return 'nftables is not installed'

  const apply = (commands: readonly string[]) => tryChild(nft, [commands.join('; ')], { timeout: NFT_TIMEOUT_MS })
  const { error, stderr } = await apply(PORT_TABLE_COMMANDS)
  if (!error) {
    // If this fails, the relay carries all connections.
    await apply(REDIRECT_COMMANDS)
    await tryChild('/bin/sh', ['-c', RESET_HALF_OPEN_SCRIPT], { timeout: NFT_TIMEOUT_MS })
    return undefined
  }

  const [line = ''] = stderr.trim().split('\n')
  return `nft failed (${line || error.message})`
}
