import { once } from 'node:events'
import { connect } from 'node:tls'
import { urlToHttpOptions } from 'node:url'
import { systemCode } from '../../../base/system/system-errors.ts'
import { connectionError } from '../api-client.ts'

const HANDSHAKE_MS_MAX = 5_000

export type CoordinatorState = 'running' | 'stopped' | 'unknown'

/**
 * Tries a TLS handshake, and sends no credential. A coordinator has stopped if its port is closed, or if another cluster now has that port.
 * @param root the cluster's root certificate, which alone identifies it
 */
export async function probeCoordinator(url: string, root: string): Promise<CoordinatorState> {
  const { hostname, port = 443 } = urlToHttpOptions(new URL(url))
  const socket = connect({
    host: hostname ?? undefined,
    port: Number(port),
    ca: root,
    checkServerIdentity: () => undefined,
  })
  try {
    await once(socket, 'secureConnect', { signal: AbortSignal.timeout(HANDSHAKE_MS_MAX) })
    return 'running'
  } catch (error) {
    if (systemCode(error) === 'ECONNREFUSED') return 'stopped'

    const isOtherCluster = connectionError(error as Error, url).code === 'P2P_PKI_UNTRUSTED_COORDINATOR'
    return isOtherCluster ? 'stopped' : 'unknown'
  } finally {
    socket.destroy()
  }
}
