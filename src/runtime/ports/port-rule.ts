/* Talks to the nftables table of base/net/port-table.ts. Only `installPortRule` needs a privilege. */
import { createSocket } from 'node:dgram'
import { delimiter } from 'node:path'
import { PORT_REQUESTS, PORT_TABLE_COMMANDS, PRIVILEGED_SOURCE_PORT } from '../../base/net/port-table.ts'
import { tryChild } from '../../platform/os/index.ts'
import { findCommand } from '../processes/system-tools.ts'

/** Nothing answers on the port of the discard protocol, and it is outside the range that the table closes. */
const DISCARD_PORT = 9
const NFT_TIMEOUT_MS = 10_000

export type PortRequest = readonly [kind: keyof typeof PORT_REQUESTS, port: number]

/**
 * Asks the table to close or reopen ports. Never rejects.
 * @param sourcePort by default, any free port
 * @returns whether the table is installed, and has taken every request
 */
export async function requestPorts(requests: readonly PortRequest[], sourcePort = 0): Promise<boolean> {
  if (process.platform !== 'linux') return false

  const socket = createSocket({ type: 'udp4', reuseAddr: sourcePort !== 0 })
  const failure = new Promise<undefined>((resolve) => socket.on('error', () => resolve(undefined)))
  socket.bind(sourcePort, '127.0.0.1')

  const isDropped = ([kind, port]: PortRequest): Promise<boolean | undefined> => {
    const sent = new Promise<boolean>((resolve) =>
      socket.send('', port, PORT_REQUESTS[kind], (error: NodeJS.ErrnoException | null) =>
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

/** Like {@link requestPorts}, for the ports that programs open without listing them. It needs the right to bind a port below 1024. */
export function requestUnlistedPorts(requests: readonly PortRequest[]): Promise<boolean> {
  return requestPorts(requests, PRIVILEGED_SOURCE_PORT)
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

  const { error, stderr } = await tryChild(nft, [PORT_TABLE_COMMANDS.join('; ')], { timeout: NFT_TIMEOUT_MS })
  if (!error) return undefined

  const [line = ''] = stderr.trim().split('\n')
  return `nft failed (${line || error.message})`
}
