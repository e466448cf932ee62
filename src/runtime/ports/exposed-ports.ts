import { once } from 'node:events'
import { connect } from 'node:net'
import { networkInterfaces } from 'node:os'
import { portsBeyondLoopback } from '../processes/listening-ports.ts'

const CONNECT_TIMEOUT_MS = 1_000

/** Returns those of the ports on which something listens at an address other than loopback. A machine without a network has none. */
export async function exposedPorts(ports: readonly number[]): Promise<Set<number>> {
  if (ports.length === 0) return new Set()

  const addresses = Object.values(networkInterfaces())
    .flatMap((each) => each ?? [])
    .filter(({ internal }) => !internal)
  if (addresses.length === 0) return new Set()

  if (process.platform === 'linux') return new Set(ports).intersection(await portsBeyondLoopback())

  // Other systems have no table of sockets to read. A link-local address cannot be dialled without its interface.
  const hosts = addresses.filter(({ scopeid }) => !scopeid).map(({ address }) => address)
  const attempts = ports.flatMap((port) => hosts.map(async (host) => ((await accepts(host, port)) ? port : [])))
  return new Set((await Promise.all(attempts)).flat())
}

async function accepts(host: string, port: number): Promise<boolean> {
  const socket = connect({ host, port }).on('error', () => {})
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) })
    return true
  } catch {
    return false
  } finally {
    socket.destroy()
  }
}
