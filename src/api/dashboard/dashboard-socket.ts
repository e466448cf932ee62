import type { IncomingHttpHeaders } from 'node:http'
import type { Duplex } from 'node:stream'
import type { WebSocket } from 'ws'
import type { Principal } from '../../base/cluster/identity.ts'
import type { ConnectionFacts } from '../../transport/index.ts'
import {
  type ClientMessage,
  type LogSubscription,
  parseClientMessage,
  type DashboardSubscription,
} from './client-message.ts'
import type { FeedTarget } from './shared-feed.ts'
import { TextMessage } from './text-message.ts'

/** The credential that was used to open a socket. The credential is checked repeatedly while the socket is open. */
export interface SocketOpener {
  caller: Principal & { kind: 'person' }
  headers: IncomingHttpHeaders
  connection: ConnectionFacts
}

/** Close codes (RFC 6455 section 7.4.1): 1001 node stopping, 1008 no longer allowed, 1011 server error, 1013 client too slow. */
export const CLOSE_CODES = { goingAway: 1001, notAllowed: 1008, failed: 1011, tooSlow: 1013 } as const

/**
 * Maximum number of bytes buffered for one client. A client that exceeds the limit is disconnected. It can then reconnect and resume from its
 * cursor.
 */
export const BUFFERED_BYTES_MAX = 2 * 1024 * 1024
/** A client that is catching up receives more data once its buffer falls below this size. */
const BUFFERED_BYTES_LOW = 256 * 1024
/**
 * How long a client has to finish closing before the socket is terminated. The period is long because buffered data drains slowly on a poor
 * connection.
 */
const CLOSE_GRACE_MS = 15_000
/** Maximum number of messages a client may send between two updates. */
const MESSAGES_MAX = 64

const PONG = new TextMessage('{"type":"pong"}')

export interface DashboardSocketNeeds {
  webSocket: WebSocket
  /** The underlying connection. Broadcast frames are built once and written to it directly. */
  stream: Duplex
  opener: SocketOpener
  after: (delayMs: number, fn: () => void) => { cancel(): void }
  onSubscribe: (subscription: DashboardSubscription) => void
  /** @param isCut whether the client was disconnected for reading too slowly */
  onClose: (isCut: boolean) => void
}

/** One open dashboard. */
export class DashboardSocket {
  readonly opener: SocketOpener
  readonly #needs: DashboardSocketNeeds
  readonly #webSocket: WebSocket
  nodes: readonly string[] = ['*']
  /** The client's log filter. */
  choice: LogSubscription = {}
  /** Aborts the current log subscription. Undefined if there is none. */
  logs: AbortController | undefined
  /** All log lines up to this cursor have been sent or filtered out. */
  cursor = 0
  /** Aborts the current event subscription. Undefined if there is none. */
  events: AbortController | undefined
  /** Whether `initial` has been sent. It is always the first message. */
  isOpened = false
  /** The client's latest subscription. */
  wanted: DashboardSubscription | undefined
  #messages = 0
  #isResponsive = true
  #isClosing = false
  #isCut = false
  #drained: (() => void)[] = []

  constructor(needs: DashboardSocketNeeds) {
    this.#needs = needs
    this.opener = needs.opener
    this.#webSocket = needs.webSocket
    const { webSocket } = needs
    webSocket.on('message', (data, isBinary) => this.#onMessage(data as Buffer, isBinary))
    webSocket.on('pong', () => {
      this.#isResponsive = true
    })
    webSocket.on('close', () => {
      this.#isClosing = true
      this.#endFeeds()
      this.#resolveDrained()
      needs.onClose(this.#isCut)
    })
    // Errors are handled in the `close` event that follows them. This empty listener only prevents an error from crashing the process.
    webSocket.on('error', () => {})
  }

  send(message: TextMessage): void {
    if (this.#isClosing) return
    const { stream, webSocket } = this.#needs
    // The WebSocket library itself writes only control frames, so writing directly to the stream cannot reorder messages.
    stream.write(message.frame(webSocket.extensions !== ''), () => {
      if (this.#drained.length > 0 && webSocket.bufferedAmount <= BUFFERED_BYTES_LOW) this.#resolveDrained()
    })
  }

  /** Returns a feed target for this socket. A client that falls too far behind is disconnected. */
  target(onCursor: (cursor: number) => void): FeedTarget {
    return {
      deliver: ({ message, count, cursor }) => {
        if (this.#isTooSlow(count)) return
        this.send(message)
        onCursor(cursor)
      },
      drained: () => this.#untilDrained(),
      failed: () => this.close(CLOSE_CODES.failed, 'failed to read the log or the timeline'),
    }
  }

  /** Sends an update, or disconnects a client that has fallen too far behind. */
  update(message: TextMessage): void {
    if (!this.#isTooSlow(0)) this.send(message)
  }

  #untilDrained(): Promise<void> {
    if (this.#isClosing || this.#webSocket.bufferedAmount <= BUFFERED_BYTES_LOW) return Promise.resolve()
    return new Promise((resolve) => this.#drained.push(resolve))
  }

  /** Resets the count of client messages for the next update interval. */
  resetMessageCount(): void {
    this.#messages = 0
  }

  /** Sends a ping, or closes the socket if the client did not respond to the previous ping. */
  probe(): void {
    if (!this.#isResponsive) {
      this.#webSocket.terminate()
      return
    }
    this.#isResponsive = false
    this.#webSocket.ping()
  }

  close(code: number, reason: string): void {
    if (this.#isClosing) return
    this.#isClosing = true
    this.#endFeeds()
    this.#webSocket.close(code, reason)
    const cut = this.#needs.after(CLOSE_GRACE_MS, () => this.#webSocket.terminate())
    this.#webSocket.once('close', () => cut.cancel())
  }

  #isTooSlow(lines: number): boolean {
    if (this.#isClosing) return true
    if (this.#webSocket.bufferedAmount <= BUFFERED_BYTES_MAX) return false
    const reason = 'client too slow; reconnect and resume from the cursor'
    this.send(new TextMessage(JSON.stringify({ type: 'dropped', count: lines, reason })))
    this.#isCut = true
    this.close(CLOSE_CODES.tooSlow, reason)
    return true
  }

  #onMessage(data: Buffer, isBinary: boolean): void {
    const message = isBinary || ++this.#messages > MESSAGES_MAX ? undefined : parseClientMessage(data.toString('utf8'))
    if (!message) this.close(CLOSE_CODES.notAllowed, 'unknown message or too many messages')
    else this.#handle(message)
  }

  #handle(message: ClientMessage): void {
    if (message.type === 'subscribe') this.#needs.onSubscribe(message)
    else if (!this.#isTooSlow(0)) this.send(PONG)
  }

  #endFeeds(): void {
    this.logs?.abort()
    this.events?.abort()
  }

  #resolveDrained(): void {
    for (const resolve of this.#drained.splice(0)) resolve()
  }
}
