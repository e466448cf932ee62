import type { Pingable } from '../session-probe.ts'

/** Frame kinds for ping and pong. Neither has a payload, and each ping gets exactly one pong. */
const PING_KIND = 3
const PONG_KIND = 4

/** Maximum number of pending ping callbacks. Bounds memory if a peer keeps sending but never replies. */
const WAITING_MAX = 1_024

/** A channel's pings. They are sent in order with all other frames. */
export class FramePings implements Pingable {
  readonly destroyed = false
  readonly socket = { bytesRead: 0 }
  readonly #send: (kind: number) => void
  /** Callbacks by ping number, oldest first. */
  readonly #waiting = new Map<number, (error: null) => void>()
  #pings = 0
  #pongs = 0

  constructor(send: (kind: number) => void) {
    this.#send = send
  }

  ping(onAnswer?: (error: null) => void): void {
    this.#pings++
    this.#waiting.delete(this.#pings - WAITING_MAX)
    if (onAnswer) this.#waiting.set(this.#pings, onAnswer)
    this.#send(PING_KIND)
  }

  /** Counts received bytes, regardless of frame kind. */
  countReceived(bytes: number): void {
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
}
