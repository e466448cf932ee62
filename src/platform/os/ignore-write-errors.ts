import type { Socket } from 'node:net'

/**
 * When a program rejects an upload, it sends its response and closes the connection. The next write then fails. That error must be ignored, or
 * it would destroy the socket before the response has been read.
 */
export function ignoreWriteErrors(socket: Socket): void {
  /* oxlint-disable no-underscore-dangle -- the names are Node's */
  const write = socket._write.bind(socket)
  const writev = socket._writev?.bind(socket)
  socket._write = (chunk, encoding, done) => write(chunk, encoding, () => done())
  socket._writev = (chunks, done) => writev?.(chunks, () => done())
  /* oxlint-enable no-underscore-dangle */
}
