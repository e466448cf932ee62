import type { Server, Socket } from 'node:net'

/** For each address at which a service reaches another. */
export const USE_CONNECTIONS_MAX = 4_096
/** Connections that are open only to be refused. Any more are closed at once. */
const REFUSED_MAX = 12_288
const REFUSAL_MS_MAX = 30_000

export interface ConnectionLimit {
  /** The response to a connection beyond the limit. Without one, it is closed. */
  refusal: string | undefined
  onConnection: (socket: Socket) => void
  /** Called at the first refusal, and again only after half of the connections have closed. */
  onFull: () => void
}

/** Passes on a server's connections up to {@link USE_CONNECTIONS_MAX}, and refuses the others. */
export function limitConnections(server: Server, { refusal, onConnection, onFull }: ConnectionLimit): void {
  let count = 0
  let isReported = false
  const onClose = (): void => {
    if (--count <= USE_CONNECTIONS_MAX / 2) isReported = false
  }

  server.maxConnections = USE_CONNECTIONS_MAX + REFUSED_MAX
  server.on('connection', (socket) => {
    if (count < USE_CONNECTIONS_MAX) {
      count++
      return onConnection(socket.once('close', onClose))
    }

    if (!isReported) onFull()
    isReported = true
    refuse(socket, refusal)
  })
}

/** It reads the whole request, because closing a socket with unread data resets it, and the client then loses the response. */
function refuse(socket: Socket, refusal: string | undefined): void {
  if (refusal === undefined) return void socket.destroy()

  const limit = setTimeout(() => socket.destroy(), REFUSAL_MS_MAX).unref()
  socket.on('error', () => {}).once('close', () => clearTimeout(limit))
  socket.once('data', () => socket.end(refusal)).once('end', () => socket.end())
  socket.resume()
}
