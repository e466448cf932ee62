import type { Duplex } from 'node:stream'

/** Copies bytes in both directions, with backpressure. When one stream closes, the other closes too, after any data that was complete. */
export function splice(first: Duplex, second: Duplex): void {
  for (const [from, to] of [
    [first, second],
    [second, first],
  ] as const) {
    const onClose = (): void => {
      if (from.readableEnded && !to.writableFinished) to.once('finish', () => to.destroy())
      else to.destroy(from.errored ?? undefined)
    }
    from.on('error', () => {})
    if (from.destroyed) to.destroy()
    else from.once('close', onClose).pipe(to)
  }
}
