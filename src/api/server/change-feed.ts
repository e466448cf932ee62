import { Listeners } from '../../base/async/listeners.ts'
import type { Clock } from '../../base/time.ts'

/** A change counter that long polls can wait on. */
export interface ChangeFeed {
  /** Index of the latest change. Its initial value is the node's startup time in Unix milliseconds (see MemberFeed). */
  readonly index: number
  /** @returns a function that unsubscribes */
  onChange(listener: () => void): () => void
  /** Aborted when the node stops, to release anything that is waiting. */
  readonly stopped: AbortSignal
}

/** Counts the changes that `source` emits. The index is incremented before listeners are called. */
export function createChangeFeed(
  { clock, stopped }: { clock: Clock; stopped: AbortSignal },
  source: { onChange(listener: () => void): () => void },
): ChangeFeed {
  const listeners = new Listeners()
  let index = Math.floor(clock.wallMs())
  const unsubscribe = source.onChange(() => {
    index++
    listeners.emit()
  })
  stopped.addEventListener('abort', unsubscribe, { once: true })
  return {
    get index() {
      return index
    },
    onChange(listener) {
      return listeners.add(listener)
    },
    stopped,
  }
}
