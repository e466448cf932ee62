import type { Http2Stream } from 'node:http2'
import { Socket } from 'node:net'

type SpliceEnd = Socket | Http2Stream

const EMPTY = Buffer.alloc(0)

/**
 * Copies bytes both ways with back-pressure. Each direction ends on its own (half-close). If one side breaks, the other is reset, so that a
 * truncated stream never looks complete. The transport's `splice` is not enough here, because it never sends a TCP reset.
 * @param readAheadBytes how much to buffer before reading pauses. With none, a tunnel forwards about one chunk per turn of the event loop
 */
export function spliceTcp(a: SpliceEnd, b: SpliceEnd, readAheadBytes = 0): void {
  forward(a, b, readAheadBytes)
  forward(b, a, readAheadBytes)
}

/** Closes a connection so that its peer sees an error. */
export function reset(end: SpliceEnd): void {
  if (end.destroyed) return
  // Resetting a socket that is shutting down fails, and keeps Node.js from exiting. A TLS socket cannot send a reset.
  if (end instanceof Socket && !end.writableEnded && !('encrypted' in end)) end.resetAndDestroy()
  else end.destroy(new Error('the other side of the tunnel was reset'))
}

function forward(from: SpliceEnd, to: SpliceEnd, readAheadBytes: number): void {
  // HTTP/2 also signals the end of a stream that was reset, or whose connection was lost.
  const isBroken = (): boolean => !(from instanceof Socket) && (from.aborted || Boolean(from.rstCode))
  const onClose = (): void => {
    if (to.destroyed || (to.writableEnded && from.writableFinished && !from.errored && !isBroken())) return
    // Deliver what has been read, which often explains why the connection was closed.
    if (to.writableFinished) reset(to)
    else if (to.writableEnded) to.once('finish', () => reset(to))
    else to.write(EMPTY, () => reset(to))
  }
  from.on('error', () => {})
  from.on('data', (chunk: Buffer) => {
    if (!to.destroyed && !to.write(chunk) && to.writableLength >= readAheadBytes) from.pause()
  })
  to.on('drain', () => from.resume())
  to.once('close', () => from.resume())
  const onEnd = (): void => void (isBroken() || to.end())
  if (from.readableEnded) onEnd()
  else from.once('end', onEnd)
  if (from.destroyed) onClose()
  else from.once('close', onClose)
}
