import net from 'node:net'
import { getSystemErrorName } from 'node:util'

interface BoundSocket {
  fd: number
  getsockname(address: object): number
  close(): void
}

/** Binds without listening, as `node:cluster` does. A server that listens would take connections away from the child. Errors are negative numbers. */
const { _createServerHandle: bindSocket } = net as unknown as {
  _createServerHandle: (address: null, port: number, type: null) => BoundSocket | number
}

/** Bound ports that children inherit, so that a port stays open while one child replaces another. */
export class HeldPorts {
  readonly #sockets = new Map<number, BoundSocket>()

  /** @throws a system error whose message is the port */
  hold(ports: readonly number[]): void {
    for (const [port, socket] of this.#sockets) {
      if (ports.includes(port)) continue
      socket.close()
      this.#sockets.delete(port)
    }
    for (const port of ports.filter((each) => !this.#sockets.has(each))) {
      const socket = bindSocket(null, port, null)
      // libuv reports a port that is in use only at the next operation.
      const status = typeof socket === 'number' ? socket : socket.getsockname({})
      if (typeof socket !== 'number') this.#sockets.set(port, socket)
      if (status === 0) continue
      this.hold([])
      throw Object.assign(new Error(String(port)), { code: getSystemErrorName(status) })
    }
  }

  descriptorOf(port: number): number {
    const socket = this.#sockets.get(port)
    if (!socket) throw new Error(`port ${port} is not bound`)
    return socket.fd
  }
}
