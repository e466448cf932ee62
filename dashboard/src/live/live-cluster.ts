import { ApiError } from '../api/http.ts'
import { fetchCluster, fetchLogs } from './fetch-cluster.ts'
import { type ClusterView, EMPTY_VIEW, merged, viewOf, withEvents } from './cluster-view.ts'
import { LogBuffer } from './log-buffer.ts'
import { logQueryOf, type LogFilter } from './log-filter.ts'
import { DashboardSocket, type ServerMessage } from './socket.ts'

/** Polling interval, equal to the server's push interval. */
const POLL_EVERY_MS = 4_000
const RETRY_MS_MIN = 500
const RETRY_MS_MAX = 15_000
const POLL_LOG_LINES = 200
/** Minimum interval between renders while log lines stream in. */
const LINES_EVERY_MS = 100
/** After this many consecutive refusals, the WebSocket is retried only occasionally. */
const REFUSALS_MAX = 2
const POLLS_BETWEEN_RETRIES = 15

/**
 * Keeps a `ClusterView` and the logs up to date over the WebSocket, or by polling if the WebSocket is refused. After a disconnect, it
 * reconnects automatically and catches up. Consumers subscribe and read `view`.
 */
export class LiveCluster {
  readonly logs = new LogBuffer()
  #view: ClusterView = EMPTY_VIEW
  #socket: DashboardSocket | undefined
  #timer: ReturnType<typeof setTimeout> | undefined
  #polling: AbortController | undefined
  #listeners = new Set<() => void>()
  #cursor: string | undefined
  #refusals = 0
  #failures = 0
  #pollsSinceRetry = 0
  #reading: LogFilter | undefined
  #eventsCursor: string | undefined
  #isRunning = false
  #isNotifying = false
  #lastNotifiedAt = 0
  #linesTimer: ReturnType<typeof setTimeout> | undefined

  get view(): ClusterView {
    return this.#view
  }

  /** @param canUseSocket false if the session uses a bearer token, which a WebSocket cannot send */
  start(canUseSocket: boolean): void {
    this.#isRunning = true
    this.#refusals = canUseSocket ? 0 : Number.POSITIVE_INFINITY
    window.addEventListener('online', this.#retryNow)
    this.#connect()
  }

  stop(): void {
    this.#isRunning = false
    window.removeEventListener('online', this.#retryNow)
    clearTimeout(this.#timer)
    this.#polling?.abort()
    this.#socket?.close()
    this.#socket = undefined
    this.#cursor = undefined
    this.#eventsCursor = undefined
    this.logs.clear()
    this.#set(EMPTY_VIEW)
  }

  subscribe = (listener: () => void): (() => void) => {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /**
   * Subscribes to the log lines that match `filter`. Lines are only streamed while there is a subscriber. Clears the buffer, because there
   * would be a gap between the lines of an earlier subscription and the new ones.
   * @returns a function that unsubscribes
   */
  readLogs(filter: LogFilter): () => void {
    this.#reading = filter
    this.clearLines()
    this.#readingChanged()
    return () => {
      // Do nothing if a newer subscription has already replaced this subscription.
      if (this.#reading !== filter) return
      this.#reading = undefined
      this.#readingChanged()
    }
  }

  /** Clears the buffered lines. The subscription continues, and earlier lines must be refetched. */
  clearLines(): void {
    this.logs.clear()
    this.#set({ ...this.#view, droppedLines: 0 })
  }

  #readingChanged(): void {
    this.#socket?.subscribe(this.#subscription())
    if (this.#view.connection === 'polling') this.#retryNow()
  }

  #subscription(): object {
    return {
      nodes: ['*'],
      logs: this.#reading ? logQueryOf(this.#reading) : null,
      resume: this.#cursor ?? null,
      alerts: true,
      events: {},
      resume_events: this.#eventsCursor ?? null,
    }
  }

  #connect(): void {
    if (!this.#isRunning) return
    if (this.#refusals >= REFUSALS_MAX && this.#pollsSinceRetry < POLLS_BETWEEN_RETRIES) {
      this.#pollsSinceRetry++
      void this.#poll()
      return
    }
    this.#pollsSinceRetry = 0
    this.#socket = new DashboardSocket(this.#subscription(), {
      onMessage: (message) => this.#onMessage(message),
      onClose: (wasOpen) => {
        this.#socket = undefined
        this.#refusals = wasOpen ? 0 : this.#refusals + 1
        // Fall back to polling if the socket was refused. If an open socket dropped, report it and reconnect.
        if (wasOpen) this.#fail()
        else void this.#poll()
      },
    })
  }

  #onMessage(message: ServerMessage): void {
    switch (message.type) {
      case 'initial':
        this.#failures = 0
        this.#cursor = message.data.cursor ?? message.cursor ?? this.#cursor
        // Ignore the log lines in this message, because they are unfiltered. Each log view fetches its own lines.
        this.#set(viewOf(message.data, this.#view, 'live'))
        break
      case 'update':
        this.#cursor = message.cursor ?? this.#cursor
        this.#set({ ...merged(this.#view, message.data), connection: 'live' })
        break
      case 'new_logs':
        this.#cursor = message.cursor ?? this.#cursor
        if (this.logs.add(message.logs) > 0) this.#notifyOfLines()
        break
      case 'alerts':
        this.#set({ ...this.#view, alerts: message.data })
        break
      case 'new_events':
        this.#eventsCursor = message.cursor
        // The node does not resend missed events, so consumers have to refetch them.
        this.#set(withEvents(message.missed ? { ...this.#view, events: undefined } : this.#view, message.events))
        break
      case 'dropped':
        this.#set({ ...this.#view, droppedLines: this.#view.droppedLines + message.count })
        break
      case 'pong':
        break
    }
  }

  async #poll(): Promise<void> {
    this.#polling = new AbortController()
    const { signal } = this.#polling
    try {
      const query = { ...(this.#reading && logQueryOf(this.#reading)), limit: POLL_LOG_LINES }
      const logs = this.#reading ? fetchLogs(query, signal) : { logs: [] }
      const [data, lines] = await Promise.all([fetchCluster(signal), logs])
      if (signal.aborted) return
      this.#failures = 0
      this.logs.add(lines.logs)
      this.#set(viewOf(data, { ...this.#view, alerts: undefined, events: undefined }, 'polling'))
      this.#later(POLL_EVERY_MS)
    } catch (error) {
      if (signal.aborted) return
      // A 401 means that the session is over, which is handled elsewhere. Treat every other error as temporary.
      if (error instanceof ApiError && error.status === 401) return
      this.#fail()
    }
  }

  #fail(): void {
    this.#failures++
    this.#set({ ...this.#view, connection: 'offline' })
    const max = Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** this.#failures)
    this.#later(max * (0.5 + Math.random() / 2))
  }

  #later(delayMs: number): void {
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.#connect(), delayMs)
  }

  /** Skips the current delay and reconnects or polls immediately. */
  #retryNow = (): void => {
    if (this.#socket || !this.#isRunning) return
    this.#polling?.abort()
    this.#later(0)
  }

  #set(view: ClusterView): void {
    this.#view = view
    this.#notify()
  }

  /**
   * Throttled version of {@link #notify} for streaming log lines. Rendering on every frame would be too fast to read and would force a layout
   * each time.
   */
  #notifyOfLines(): void {
    if (this.#isNotifying || this.#linesTimer !== undefined) return
    const wait = this.#lastNotifiedAt + LINES_EVERY_MS - performance.now()
    if (wait <= 0) return this.#notify()
    this.#linesTimer = setTimeout(() => {
      this.#linesTimer = undefined
      this.#notify()
    }, wait)
  }

  /** Notifies listeners at most once per frame. A hidden tab has no animation frames, so it uses a timer. */
  #notify(): void {
    if (this.#isNotifying) return
    this.#isNotifying = true
    const notifyListeners = (): void => {
      this.#isNotifying = false
      this.#lastNotifiedAt = performance.now()
      for (const listener of this.#listeners) listener()
    }
    if (document.hidden) setTimeout(notifyListeners, 100)
    else requestAnimationFrame(notifyListeners)
  }
}
