import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { addJitter } from './long-poll.ts'
import { WATCH_MS_MAX } from './watch-query.ts'

export interface StreamLifetimeNeeds {
  clock: Clock
  random: Random
  feed: { readonly stopped: AbortSignal }
}

/** Interval between keepalive comments. They keep proxies from closing the connection and show the client that the node is alive. */
const HEARTBEAT_MS = 15_000

/** The first field sent on a stream. It tells the client how long to wait before reconnecting. */
export const RETRY_FIELD = 'retry: 2000\n\n'
export const COMMENT = ':\n\n'

/**
 * Limits the lifetime of a server-sent event stream (HTML standard, section 9.2). A stream closes when the node stops. It also closes after at
 * most ten minutes, so that the client must reconnect and have its credential checked again.
 */
export class StreamLifetime {
  readonly #release: (() => void)[]

  constructor({ clock, random, feed }: StreamLifetimeNeeds, on: { beat: () => void; end: () => void }) {
    const { stopped } = feed
    const lifetimeTimer = clock.after(addJitter(WATCH_MS_MAX, random), on.end)
    const heartbeat = clock.every(HEARTBEAT_MS, on.beat)
    stopped.addEventListener('abort', on.end)
    this.#release = [
      () => lifetimeTimer.cancel(),
      () => heartbeat.cancel(),
      () => stopped.removeEventListener('abort', on.end),
    ]
  }

  /** Releases the timers and listeners. Call it when the stream closes or the client disconnects. */
  release(): void {
    for (const release of this.#release.splice(0)) release()
  }
}
