import type { Duplex } from 'node:stream'
import { messageOf } from '../../base/errors.ts'
import type { BytePipe, ChildChannel } from './child-channel.ts'

const NO_BYTES = Buffer.alloc(0)

/** The socket between a node and the process of a service, at either end. */
export function socketPipe(socket: Duplex): BytePipe {
  return {
    write(bytes, done) {
      if (socket.destroyed) return
      // Nearly every write is taken at once, but its callback would come a tick later and hold up the next one.
      socket.write(bytes)
      if (socket.writableLength === 0) done()
      else socket.write(NO_BYTES, done)
    },
    close: () => void socket.end(),
  }
}

/**
 * Closes the channel with its socket.
 * @param gone reason given when the other end has gone; without it, that of the socket
 */
export function closeWithSocket(socket: Duplex, channel: ChildChannel, gone?: string): void {
  socket.on('error', (error) => channel.ended(gone ?? messageOf(error)))
  socket.once('end', () => channel.close(gone ?? 'the other end closed it'))
  socket.once('close', () => channel.ended(gone ?? 'the other end is gone'))
}
