import type { MessagePort, Worker } from 'node:worker_threads'
import type { BytePipe, ChildChannel } from './child-channel.ts'

/**
 * The port between a node and the thread of a service, at either end. It cannot tell how much the other end has not read yet; a blocked event
 * loop is found by its heartbeat.
 */
export function portPipe(port: MessagePort | Worker, close: () => void): BytePipe {
  return {
    write(bytes, done) {
      const copy = new Uint8Array(bytes)
      port.postMessage(copy, [copy.buffer])
      done()
    },
    close,
  }
}

export function readPort(
  port: { on(event: 'message', listener: (bytes: Uint8Array) => void): unknown },
  channel: ChildChannel,
): void {
  port.on('message', ({ buffer, byteOffset, byteLength }) =>
    channel.receive(Buffer.from(buffer, byteOffset, byteLength)),
  )
}
