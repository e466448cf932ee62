/*
 * The shim's copying between two local sockets. It has no optimising compiler, so Node.js's streams would cost more than the system calls.
 * Data is therefore read into one shared buffer, and written straight to the other descriptor whenever that has room.
 */
import { writeSync } from 'node:fs'
import { Socket } from 'node:net'
import { spliceTcp } from '../../processes/splice-tcp.ts'

const READ_BYTES = 64 * 1024
const shared = Buffer.allocUnsafeSlow(READ_BYTES)

/** Node.js offers neither a socket's descriptor, nor `onread` for one that is already connected. */
interface WithHandle {
  _handle: { fd: number } | null
}

/* oxlint-disable no-underscore-dangle -- the name is Node's */

export class RelayedSocket {
  /** It emits no data. */
  readonly socket: Socket
  /** Called once, with the first bytes. If it returns true, it has taken over the socket and those bytes. */
  onFirst: ((first: Buffer) => boolean) | undefined
  #peer: Socket | undefined
  /** What has arrived before there was a peer. */
  #early: Buffer = Buffer.alloc(0)

  /** @param original a connected socket that has not read anything. Do not use it afterwards. */
  constructor(original: Socket) {
    const owner = original as unknown as WithHandle
    const onread = { buffer: shared, callback: (length: number): boolean => this.#forward(length) }
    this.socket = new Socket({ handle: owner._handle, allowHalfOpen: true, onread } as object)
    owner._handle = null
    // A server counts the original as one of its connections.
    this.socket.on('error', () => {}).once('close', () => original.destroy())
  }

  /** Copies both ways, with the half-closes and resets of {@link spliceTcp}. */
  join(other: RelayedSocket): void {
    this.#sendTo(other.socket)
    other.#sendTo(this.socket)
    spliceTcp(this.socket, other.socket)
  }

  #sendTo(peer: Socket): void {
    this.#peer = peer
    if (this.#early.length > 0) peer.write(this.#early)
    this.#early = Buffer.alloc(0)
    this.socket.resume()
  }

  /** @returns false to pause reading */
  #forward(length: number): boolean {
    const peer = this.#peer
    if (!peer) {
      this.#early = Buffer.concat([this.#early, shared.subarray(0, length)])
      const { onFirst } = this
      this.onFirst = undefined
      return onFirst?.(this.#early) === true || this.#early.length < READ_BYTES
    }
    if (peer.destroyed) return true
    const written = peer.writableLength === 0 ? tryWrite(peer, length) : 0
    return written === length || peer.write(Buffer.from(shared.subarray(written, length)))
  }
}

/** @returns the number of bytes that the kernel has taken */
function tryWrite(socket: Socket, length: number): number {
  try {
    return writeSync((socket as unknown as WithHandle)._handle?.fd ?? -1, shared, 0, length)
  } catch {
    // The stream waits if the socket is full, and reports any other error.
    return 0
  }
}
