import type { ApiAlerts, ApiLogLine, ApiTimelineEvent } from '../../../src/api/types.ts'
import type { ClusterData } from './cluster-view.ts'

/** Messages of `/ws/dashboard`. */
export type ServerMessage =
  | { type: 'initial'; data: ClusterData & { logs?: { logs: ApiLogLine[] }; cursor?: string }; cursor?: string }
  | { type: 'update'; data: ClusterData; cursor?: string }
  | { type: 'new_logs'; logs: ApiLogLine[]; cursor?: string }
  | { type: 'alerts'; data: ApiAlerts }
  /** Oldest first. `missed` means that earlier events were skipped. */
  | { type: 'new_events'; events: ApiTimelineEvent[]; cursor: string; missed?: boolean }
  | { type: 'dropped'; count: number; reason: string }
  | { type: 'pong' }

/** Idle timeout. The server sends a message every 4 s, so if nothing arrives for this long, even after a ping, the connection is dead. */
const IDLE_TIMEOUT_MS = 12_000
const PING_EVERY_MS = 5_000

/** Connection callbacks. `onClose` is called exactly once, when the connection closes. */
export interface SocketEvents {
  onMessage: (message: ServerMessage) => void
  /** `wasOpen` is false if the connection was refused, in which case WebSockets may not work here at all. */
  onClose: (wasOpen: boolean) => void
}

/** A WebSocket connection with an idle timeout. */
export class DashboardSocket {
  readonly #socket: WebSocket
  readonly #watch: ReturnType<typeof setInterval>
  #lastMessageAt = performance.now()
  #wasOpen = false
  #isClosed = false
  #subscription: string

  constructor(subscription: object, events: SocketEvents) {
    const scheme = window.location.protocol === 'https:' ? 'wss' : 'ws'
    this.#subscription = JSON.stringify({ type: 'subscribe', ...subscription })
    this.#socket = new WebSocket(`${scheme}://${window.location.host}/ws/dashboard?compact`)
    this.#socket.addEventListener('open', () => {
      this.#wasOpen = true
      this.#socket.send(this.#subscription)
    })
    this.#socket.addEventListener('message', ({ data }) => {
      this.#lastMessageAt = performance.now()
      events.onMessage(JSON.parse(String(data)) as ServerMessage)
    })
    this.#watch = setInterval(() => {
      if (performance.now() - this.#lastMessageAt > IDLE_TIMEOUT_MS) finish()
      else if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send('ping')
    }, PING_EVERY_MS)
    const finish = (): void => {
      if (this.#isClosed) return
      this.close()
      events.onClose(this.#wasOpen)
    }
    this.#socket.addEventListener('close', finish)
  }

  /** Replaces the subscription. */
  subscribe(subscription: object): void {
    this.#subscription = JSON.stringify({ type: 'subscribe', ...subscription })
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(this.#subscription)
  }

  /** Closes the connection without calling `onClose`. */
  close(): void {
    this.#isClosed = true
    clearInterval(this.#watch)
    this.#socket.close()
  }
}
