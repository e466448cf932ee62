import type { Clock, Timer } from '../../base/time.ts'

/**
 * Connects to one of a peer's addresses using Happy Eyeballs (RFC 8305 section 5), in the caller's order of preference. The next address is
 * tried once the previous one fails or its head start elapses. The first to connect wins and the other attempts are aborted.
 * @param connect must settle soon after its signal is aborted
 * @param discard receives connections that complete after the winner
 * @throws {AggregateError} with every failure, in address order
 */
export function raceAddresses<T, Address = string>(
  clock: Clock,
  addresses: readonly Address[],
  headStartMs: number,
  connect: (address: Address, signal: AbortSignal) => Promise<T>,
  discard: (late: T) => void,
  signal: AbortSignal,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const losers = new AbortController()
    const failures: unknown[] = []
    let next = 0
    let failed = 0
    let isDone = false
    let headStart: Timer | undefined

    const finish = (): void => {
      isDone = true
      headStart?.cancel()
      signal.removeEventListener('abort', onAbort)
      losers.abort(new Error('Dial cancelled: another address connected first, or the caller aborted.'))
    }
    const onAbort = (): void => {
      finish()
      reject(signal.reason)
    }
    const tryNext = (): void => {
      headStart?.cancel()
      if (next === addresses.length) return
      const index = next++
      headStart = clock.after(headStartMs, tryNext)
      connect(addresses[index] as Address, losers.signal).then(
        (connected) => {
          if (isDone) return discard(connected)
          finish()
          return resolve(connected)
        },
        (error: unknown) => {
          if (isDone) return
          failures[index] = error
          if (++failed === addresses.length) {
            finish()
            reject(new AggregateError(failures, 'No address could be reached.'))
          } else tryNext()
        },
      )
    }

    if (signal.aborted) reject(signal.reason)
    else if (addresses.length === 0) reject(new AggregateError([new Error('No known address')]))
    else {
      signal.addEventListener('abort', onAbort, { once: true })
      tryNext()
    }
  })
}
