import { Duplex } from 'node:stream'
import { hasHttp2Deadlock } from '../base/system/node-version.ts'

/** This limit is well above every flow-control window, so it can only be reached by a peer that ignores flow control. */
const BUFFERED_BYTES_MAX = 64 * 1024 * 1024

/**
 * Wraps the socket of an HTTP/2 session so that reading continues while the session waits for a write. Doing this on one end of the connection
 * is enough to prevent the deadlock described at {@link hasHttp2Deadlock}. The wrapper costs CPU time, so on unaffected Node.js versions the
 * socket is returned unchanged.
 */
export function keepReading(socket: Duplex, nodeVersion = process.versions.node): Duplex {
  if (!hasHttp2Deadlock(nodeVersion) || socket.destroyed) return socket
  const wrapper = new Duplex({
    readableHighWaterMark: BUFFERED_BYTES_MAX,
    read: () => void socket.resume(),
    write: (chunk: Buffer, _encoding, done) => void socket.write(chunk, done),
    writev: (chunks, done) => void socket.write(Buffer.concat(chunks.map(({ chunk }) => chunk as Buffer)), done),
    final: (done) => void socket.end(done),
    destroy(error, done) {
      socket.destroy()
      done(error)
    },
  })
  socket.on('data', (chunk: Buffer) => {
    if (!wrapper.push(chunk)) socket.pause()
  })
  socket.once('end', () => wrapper.push(null))
  socket.on('error', (error) => wrapper.destroy(error))
  socket.once('close', () => wrapper.destroy())
  // The HTTP/2 session reports errors, but it stops listening for them once it is destroyed.
  wrapper.on('error', () => {})
  return wrapper
}
