import type { Duplex } from 'node:stream'
import { json } from 'node:stream/consumers'
import { type ApiTarget, connectionError, openRequest, problemError } from './api-client.ts'

/** Upgrades a new connection to another protocol. @throws {P2PError} the same errors as `callApi` */
export function upgradeConnection(
  target: ApiTarget,
  path: string,
  protocol: string,
  signal: AbortSignal,
): Promise<Duplex> {
  return new Promise((resolve, reject) => {
    const upgrade = { connection: 'Upgrade', upgrade: protocol }
    const { outgoing } = openRequest(target, { method: 'GET', path, headers: upgrade, signal })
    outgoing.on('error', (error) => reject(signal.aborted ? signal.reason : connectionError(error, target.url)))
    outgoing.once('response', (response) => {
      const { statusCode: status = 0, headers } = response
      const refuse = (body: unknown): void => reject(problemError({ status, headers }, body, `GET ${path}`))
      json(response).then(refuse, refuse)
    })
    outgoing.once('upgrade', (_response, socket, head) => {
      if (head.length > 0) socket.unshift(head)
      resolve(socket.setTimeout(0).setNoDelay())
    })
    outgoing.end()
  })
}
