import type { MessagePort, Worker } from 'node:worker_threads'
import type { BytePipe, ChildChannel } from './child-channel.ts'

/**
 * Wraps either end of the message port between a node and a service thread. The port has no backpressure, so the node relies on the heartbeat
 * to detect a thread that has stopped reading.
 */
export function portPipe(port: MessagePort | Worker, close: () => void): BytePipe {
  return {
    write(bytes, done) {
      const clone = new Uint8Array(bytes)
      port.postMessage(clone, [clone.buffer])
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
