import type { IncomingMessage, ServerResponse } from 'node:http'

/** A request that receives at least this much per timeout period is slow, not stalled. The minimum keeps a trickle from holding a connection. */
export const PROGRESS_BYTES_MIN = 16 * 1024

/**
 * Responds with status 408 and closes the connection if an HTTP/1.1 request's body stalls. Replaces the `requestTimeout` of Node.js, which also
 * aborts a body that is arriving steadily. Like the other HTTP/1.1 timeouts, it runs on the real clock.
 */
export function limitReceipt(request: IncomingMessage, response: ServerResponse, timeoutMs: number): void {
  if (request.complete) return

  const { headers, socket } = request
  if (headers['content-length'] === undefined && headers['transfer-encoding'] === undefined) return
  let checkedBytes = socket.bytesRead
  const timer = setInterval(() => {
    const isArriving = socket.bytesRead - checkedBytes >= PROGRESS_BYTES_MIN
    checkedBytes = socket.bytesRead
    if (isArriving && !request.complete) return
    clearInterval(timer)
    if (request.complete) return
    if (!response.headersSent && socket.writable)
      socket.write('HTTP/1.1 408 Request Timeout\r\nConnection: close\r\n\r\n')
    socket.destroy()
  }, timeoutMs).unref()
  request.once('close', () => clearInterval(timer))
}
