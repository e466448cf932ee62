import { untilAborted } from '../../base/time.ts'

/**
 * Yields values from a source until the signal aborts. A source that hangs is abandoned without waiting for it.
 * @throws errors from the source; the signal's reason on abort
 */
export async function* eachUntilAborted<T>(
  source: AsyncIterable<T>,
  signal: AbortSignal,
): AsyncGenerator<T, void, undefined> {
  const iterator = source[Symbol.asyncIterator]()
  try {
    for (;;) {
      const next = await untilAborted(iterator.next(), signal)
      if (next.done) return
      yield next.value
    }
  } finally {
    // Do not await this call: if the source is hanging, `return` would hang as well.
    iterator.return?.().catch(() => {})
  }
}
