import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { messageOf } from '../../base/errors.ts'
import { withDeadline } from '../../base/time.ts'
import { refusalError } from './errors.ts'
import type { EtcdNeeds } from './needs.ts'

const DIAL_MS = 3_000

/**
 * Listens on the peer port before etcd does, so that the other members can check that they reach it.
 * @returns a function that frees the port
 * @throws {StorageError} P2P_CLUSTER_REFUSED
 */
export async function holdPeerPort(port: number, bindAddress?: string): Promise<() => Promise<void>> {
  const server = createServer((socket) => socket.destroy())
  // Like etcd, listen on IPv6 too if the address is the IPv4 wildcard.
  await once(server.listen(port, bindAddress === '0.0.0.0' ? undefined : bindAddress), 'listening').catch(
    (error: unknown) => {
      throw refusalError(
        `Cannot listen on the etcd peer port ${port}: ${messageOf(error)}. Free the port, or change etcd_peer_port`,
      )
    },
  )
  return () => new Promise((resolve) => server.close(() => resolve()))
}

/** Explains why another member's peer port cannot be reached from this machine. Returns undefined if it can. */
export async function peerPortProblem(
  { clock }: Pick<EtcdNeeds, 'clock'>,
  host: string,
  port: number,
  timeoutMs = DIAL_MS,
): Promise<string | undefined> {
  const socket = connect({ host, port })
  try {
    const late = (): Error => new Error(`no response within ${timeoutMs / 1000} s`)
    await withDeadline(clock, timeoutMs, { late }, (signal) => once(socket, 'connect', { signal }))
    return undefined
  } catch (error) {
    return `Cannot reach the etcd peer port ${port} of ${host}: ${messageOf(error)}. Open that port between the coordinators`
  } finally {
    socket.destroy()
  }
}
