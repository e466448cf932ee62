import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock } from '../../base/time.ts'
import type { LogFilter, LogLine, LogPage, LogReader, LogSources } from '../../telemetry/contract/log-line.ts'
import { LOG_LIMIT_DEFAULT, logFilterOf, logLineText } from '../../telemetry/contract/log-schemas.ts'
import type { LogSubscription, DashboardSubscription } from './client-message.ts'
import type { DashboardSocket } from './dashboard-socket.ts'
import { type FeedMessage, SharedFeed } from './shared-feed.ts'
import { TextMessage } from './text-message.ts'

/** Maximum number of missed lines to replay. Older lines are skipped. */
const RESUME_LINES_MAX = 20_000

/** The tail of the log, sent in the `initial` message. */
interface LogEnd {
  page: LogPage
  sources: LogSources
}

/** Sends log lines to subscribed dashboards. */
export class LogFeed {
  readonly #logs: LogReader
  readonly #log: Logger
  readonly #feed: SharedFeed<LogLine, LogFilter>
  /** Cursor of the latest known line. Undefined while the log cannot be read. */
  #latest: number | undefined
  #reading: Promise<LogEnd | undefined> | undefined

  constructor({ logs, clock, log }: { logs: LogReader; clock: Clock; log: Logger }) {
    this.#logs = logs
    this.#log = log
    const source = {
      name: 'log lines',
      subscribe: (filter: LogFilter, options: { after: number; signal: AbortSignal }) =>
        logs.subscribe(filter, options),
      cursorOf: ({ cursor }: LogLine) => cursor,
      messagesOf: logMessages,
    }
    this.#feed = new SharedFeed({ clock, log, source })
  }

  /**
   * Reads the tail of the log. Concurrent callers share one read.
   * @returns undefined if the log cannot be read; the rest of the dashboard still works
   */
  readEnd(): Promise<LogEnd | undefined> {
    this.#reading ??= this.#readEndNow().finally(() => {
      this.#reading = undefined
    })
    return this.#reading
  }

  async #readEndNow(): Promise<LogEnd | undefined> {
    try {
      const [page, sources] = await Promise.all([
        this.#logs.query({}, { limit: LOG_LIMIT_DEFAULT }),
        this.#logs.sources(),
      ])
      this.#advance(page.latest)
      return { page, sources }
    } catch (error) {
      this.#log.warning('Failed to read the log for a dashboard', { error: messageOf(error) })
      this.#latest = undefined
      return undefined
    }
  }

  /** Polls for the latest cursor. Never rejects. */
  async poll(): Promise<void> {
    try {
      this.#advance((await this.#logs.query({}, { limit: 1 })).latest)
    } catch {
      // Not logged here, because `readEnd` logs the same failure.
      this.#latest = undefined
    }
  }

  #advance(latest: number): void {
    this.#latest = Math.max(this.#latest ?? 0, latest)
  }

  /** Applies the client's log filter, resuming after the lines it already has. */
  async subscribe(socket: DashboardSocket, { logs, resume }: DashboardSubscription): Promise<void> {
    // Refresh the cached cursor. It may be several seconds old, and a stale cursor would replay every line stored in the meantime.
    await this.readEnd()
    const latest = this.#latest
    if (latest === undefined) {
      this.follow(socket, logs, undefined)
      return
    }
    const from = Math.min(resume ?? latest, latest)
    const tooOld = latest - RESUME_LINES_MAX - from
    if (tooOld > 0 && logs) {
      const reason = `older than the last ${RESUME_LINES_MAX} lines`
      socket.send(new TextMessage(JSON.stringify({ type: 'dropped', count: tooOld, reason })))
    }
    this.follow(socket, logs, Math.max(from, latest - RESUME_LINES_MAX))
  }

  /**
   * Replaces the socket's log subscription.
   * @param after the cursor after which to start, or undefined if the log cannot be read. In that case, lines are sent once the log is
   * readable again.
   */
  follow(socket: DashboardSocket, choice: LogSubscription, after: number | undefined): void {
    socket.logs?.abort()
    socket.logs = undefined
    socket.choice = choice
    if (after === undefined) return
    socket.cursor = after
    if (!choice) return
    socket.logs = new AbortController()
    const target = socket.target((cursor) => (socket.cursor = cursor))
    this.#feed.follow(filterOf(choice), target, { after, signal: socket.logs.signal })
  }

  /**
   * If a socket has no active log subscription, moves its cursor to the end of the log. A socket has no subscription if the client wants no
   * lines or if the log could not be read.
   */
  catchUp(socket: DashboardSocket): void {
    if (!socket.logs && this.#latest !== undefined) this.follow(socket, socket.choice, this.#latest)
  }
}

/** Converts the client's choice into a log filter. Empty keys are omitted, so that equal filters serialise identically. */
function filterOf(choice: NonNullable<LogSubscription>): LogFilter {
  const provided = Object.entries(logFilterOf(choice)).filter(([, value]) => value !== undefined && value !== '')
  return Object.fromEntries(provided) as LogFilter
}

/** Builds a separate message for each node's lines, because P2P Core 2 clients expect that. Only the last message advances the cursor. */
function logMessages(group: readonly LogLine[], before: number): FeedMessage[] {
  const byNode = Map.groupBy(group, ({ nodeId }) => nodeId)
  const end = group.at(-1)?.cursor ?? before
  const timestamp = new Date(group.at(-1)?.receivedMs ?? 0).toISOString()
  return [...byNode].map(([nodeId, lines], index) => {
    const cursor = index === byNode.size - 1 ? end : before
    const head = JSON.stringify({ type: 'new_logs', node_id: nodeId, timestamp, cursor: String(cursor) })
    const message = new TextMessage(`${head.slice(0, -1)},"logs":[${lines.map(logLineText).join()}]}`)
    return { message, count: lines.length, cursor }
  })
}
