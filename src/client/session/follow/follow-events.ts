import { messageOf, P2PError } from '../../../base/errors.ts'
import type { Session } from '../connect.ts'
import type { EventsRequest, ServerEvent } from '../server-events.ts'

/** Delay before reconnecting. */
const RETRY_MS = 2_000

export interface FollowEventsOptions {
  /** Stops following without an error. */
  signal: AbortSignal
  /** Sleeps, and rejects if the signal is aborted. */
  pause: (durationMs: number, signal: AbortSignal) => Promise<void>
  /**
   * Called once per distinct error when the connection drops or a reconnect fails. There is no callback for a successful reconnect; events
   * simply resume.
   */
  onLost: (why: string) => void
  /** Set if the node has just responded to another request. A first connection that fails is then retried too. */
  wasReached?: boolean
}

/**
 * Yields the events at `path` indefinitely, reconnecting and resuming after the last event if the connection drops. An event ID is
 * valid only at the node that issued it.
 * @param path a function if the path depends on the node
 * @throws {P2PError} if the first connection fails, or on a later non-retryable error
 */
export async function* followEvents(
  session: Session,
  path: string | ((url: string) => string),
  options: FollowEventsOptions,
): AsyncGenerator<ServerEvent> {
  const { signal, pause, onLost } = options
  let last: { url: string; id: string } | undefined
  const requestAt = (url: string): EventsRequest => ({
    path: typeof path === 'string' ? path : path(url),
    lastEventId: url === last?.url ? last.id : undefined,
  })
  let wasOpen = options.wasReached === true
  let lastReason: string | undefined
  for (;;) {
    try {
      for await (const event of session.events(requestAt, signal)) {
        wasOpen = true
        lastReason = undefined
        if (event.id !== undefined) last = { url: session.url, id: event.id }
        yield event
      }
    } catch (error) {
      if (signal.aborted) return
      const isRetryable = error instanceof P2PError && error.facts.retryable
      if (!wasOpen || !isRetryable) throw error
      const why = messageOf(error)
      if (why !== lastReason) onLost(why)
      lastReason = why
    }
    await pause(RETRY_MS, signal).catch(() => {})
    if (signal.aborted) return
  }
}
