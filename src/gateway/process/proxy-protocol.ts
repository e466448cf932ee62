import type { Server, Socket } from 'node:net'
import { Server as TlsServer } from 'node:tls'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock } from '../../base/time.ts'
import { plainAddress } from '../../transport/index.ts'
import { AddressRanges } from '../address-ranges.ts'
import { hasProxySignature, parseProxyHeader, type ProxyHeader } from './proxy-header.ts'

const HEADER_MS_MAX = 10_000
/** Minimum time between two warnings of the same kind. A misconfigured load balancer fails on every connection. */
const WARNING_MS = 60_000

/**
 * Takes each client's address from the PROXY protocol header of a TCP load balancer. The listed addresses must send a header, and no others may.
 * An optional header would let clients write their own through a load balancer that sends none.
 */
export class ProxyProtocol {
  readonly #clock: Clock
  readonly #log: Logger
  readonly #warnedMs = new Map<string, number>()
  #senders = new AddressRanges([])

  constructor({ clock, log }: { clock: Clock; log: Logger }) {
    this.#clock = clock
    this.#log = log
  }

  /** Sets the addresses of the load balancers, for new connections. */
  setSenders(ranges: readonly string[]): void {
    this.#senders = new AddressRanges(ranges)
  }

  /** Delays the server's current `connection` listeners until the header has been read. The socket's `remoteAddress` is then the client's. */
  attach(server: Server): void {
    const listeners = server.listeners('connection') as ((socket: Socket) => void)[]
    server.removeAllListeners('connection').on('connection', (socket) => {
      const serve = (some: typeof listeners): void => {
        for (const listener of some) listener.call(server, socket)
      }
      if (this.#senders.check(plainAddress(socket.remoteAddress))) this.#readHeader(socket, () => serve(listeners))
      else if (server instanceof TlsServer) {
        // Only the server's own listener, which starts the handshake, has to wait. Connection limits apply immediately.
        serve(listeners.slice(1))
        this.#refuseHeader(socket, () => serve(listeners.slice(0, 1)))
      } else serve(listeners)
    })
    if (server instanceof TlsServer) {
      server.prependListener('secureConnection', (socket) => {
        setRemoteAddress(socket, (socket as unknown as { _parent: Socket })._parent.remoteAddress)
      })
    }
    server.prependListener('clientError', ({ rawPacket }: { rawPacket?: Buffer }, socket: Socket) => {
      if (rawPacket && hasProxySignature(rawPacket)) this.#warnUnexpected(socket)
    })
  }

  /** Checks the first bytes of a TLS connection, because the error of a failed handshake does not include them. */
  #refuseHeader(socket: Socket, serve: () => void): void {
    const close = (): void => void socket.destroy()
    const timer = this.#clock.after(HEADER_MS_MAX, close)
    socket.on('error', close).once('close', () => timer.cancel())
    socket.once('readable', () => {
      timer.cancel()
      const bytes = socket.read() as Buffer | null
      if (bytes === null) return close()
      if (hasProxySignature(bytes)) {
        this.#warnUnexpected(socket)
        return close()
      }
      socket.unshift(bytes)
      serve()
    })
  }

  #warnUnexpected(socket: Socket): void {
    const message =
      'Refused an unexpected PROXY protocol header. If your load balancer sent it, run: p2p gateways add NODE --proxy-protocol ADDRESS'
    this.#warn(message, { from: plainAddress(socket.remoteAddress) })
  }

  #readHeader(socket: Socket, serve: () => void): void {
    const from = plainAddress(socket.remoteAddress)
    let bytes = Buffer.alloc(0)
    const close = (): void => void socket.destroy()
    const refuse = (reason: string): void => {
      close()
      // Health checks and idle pooled connections may send nothing at all.
      if (bytes.length === 0) return
      const message =
        'Refused a connection without a valid PROXY protocol header. Enable the protocol on the load balancer, or remove its address from --proxy-protocol'
      this.#warn(message, { from, reason })
    }
    const timer = this.#clock.after(HEADER_MS_MAX, () => refuse(`the header took more than ${HEADER_MS_MAX / 1_000} s`))
    const onEnd = (): void => refuse('the connection ended within the header')
    const onReadable = (): void => {
      const chunk = socket.read() as Buffer | null
      if (chunk === null) return
      bytes = Buffer.concat([bytes, chunk])
      let header: ProxyHeader | undefined
      try {
        header = parseProxyHeader(bytes)
      } catch (error) {
        refuse(messageOf(error))
      }
      if (!header) return
      timer.cancel()
      socket.off('readable', onReadable).off('end', onEnd)
      socket.unshift(bytes.subarray(header.sizeBytes))
      setRemoteAddress(socket, header.source ?? from)
      serve()
    }
    socket.on('error', close).on('readable', onReadable).once('end', onEnd)
    socket.once('close', () => timer.cancel())
  }

  #warn(message: string, fields: { from: string; reason?: string }): void {
    const nowMs = this.#clock.nowMs()
    if (nowMs - (this.#warnedMs.get(message) ?? -Infinity) < WARNING_MS) return
    this.#warnedMs.set(message, nowMs)
    this.#log.warning(message, fields)
  }
}

function setRemoteAddress(socket: Socket, value: string | undefined): void {
  Object.defineProperty(socket, 'remoteAddress', { value })
}
