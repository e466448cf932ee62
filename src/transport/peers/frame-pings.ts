import type { Pingable } from '../session-probe.ts'

/** Kinds of two frames without payload. Each ping is answered by one pong. */
const PING_KIND = 3
const PONG_KIND = 4

/** Unanswered pings whose answer somebody is told of; a peer that sends and never answers must not fill the memory. */
const WAITING_MAX = 64
/** So many bytes in one check period are more than chatter: the sender may have a queue. */
const BULK_BYTES = 16 * 1024

/** Pings of a channel whose carrier has none. They travel in order with all other frames. */
export class FramePings implements Pingable {
  readonly destroyed = false
  readonly socket = { bytesRead: 0 }
  readonly #send: (kind: number) => void
  /** By the number of their ping, oldest first. */
  readonly #waiting = new Map<number, (error: null) => void>()
  #pings = 0
  #pongs = 0
  #bytesReadAtCheck = 0

  constructor(send: (kind: number) => void) {
    this.#send = send
  }

  ping(onAnswer?: (error: null) => void): void {
    this.#pings++
    this.#waiting.delete(this.#pings - WAITING_MAX)
    if (onAnswer) this.#waiting.set(this.#pings, onAnswer)
    this.#send(PING_KIND)
  }

  /** Counts bytes that have come, of whatever frames. */
  heard(bytes: number): void {
    this.socket.bytesRead += bytes
  }

  /** @returns false for a frame that is neither ping nor pong */
  take(kind: number): boolean {
    if (kind === PING_KIND) this.#send(PONG_KIND)
    else if (kind !== PONG_KIND) return false
    else if (this.#pongs < this.#pings) {
      this.#waiting.get(++this.#pongs)?.(null)
      this.#waiting.delete(this.#pongs)
    }
    return true
  }

  /**
   * Call once per check period. On a slow line the ping of a peer waits behind all that it has sent, longer than the peer waits for
   * the answer. So whoever is sent much gives a sign of life unasked.
   */
  reassure(): void {
    const { bytesRead } = this.socket
    if (bytesRead - this.#bytesReadAtCheck >= BULK_BYTES) this.ping()
    this.#bytesReadAtCheck = bytesRead
  }
}
