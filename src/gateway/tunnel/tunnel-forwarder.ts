import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type ChannelRegistry, splice, type Transport } from '../../transport/index.ts'
import { FORWARD_PROTOCOL, NODE_HEADER } from './tunnel-protocol.ts'
import { acceptTunnels } from './upgrade-to-tunnels.ts'

export interface TunnelForwarderNeeds {
  transport: Pick<Transport, 'onUpgrade' | 'facts'>
  paths: Pick<ChannelRegistry['paths'], 'stream'>
  log: Logger
}

/** Lets this node's own gateway reach other nodes through this node's channels. The gateway still authenticates to the far node itself. */
export function forwardOwnGateway({ transport, paths, log }: TunnelForwarderNeeds, self: NodeId): void {
  transport.onUpgrade((request, socket) => {
    const refuse = (status: string): void =>
      void socket.end(`HTTP/1.1 ${status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n`)
    socket.on('error', () => {})
    if (transport.facts(request).gateway !== self) return refuse('403 Forbidden')
    const nodeId = String(request.headers[NODE_HEADER] ?? '')
    const closed = new AbortController()
    socket.once('close', () => closed.abort())
    paths.stream(nodeId, closed.signal).then(
      (stream) => {
        acceptTunnels(socket, () => {}, FORWARD_PROTOCOL)
        splice(socket, stream)
      },
      (error: unknown) => {
        log.debug('Failed to forward a gateway connection', { peer: nodeId, why: messageOf(error) })
        refuse('502 Bad Gateway')
      },
    )
  }, FORWARD_PROTOCOL)
}
