/** An HTTP/2 stream that a client has opened. */
interface IncomingStream {
  readonly closed: boolean
  readonly destroyed: boolean
  on(event: 'error', listener: () => void): unknown
  destroy(): unknown
}

/**
 * Every listener for the `stream` event of an HTTP/2 server must call this first. Node.js emits that event one tick after the request has
 * arrived. By then, the client may have reset the stream or ended the connection, and `respond` would throw.
 * @returns false if the stream can no longer be answered, and has been discarded
 */
export function acceptStream(stream: IncomingStream): boolean {
  // Without a listener, a reset by the client would crash the process.
  stream.on('error', ignore)
  const isOpen = !stream.closed && !stream.destroyed
  if (!isOpen) stream.destroy()
  return isOpen
}

function ignore(): void {}
