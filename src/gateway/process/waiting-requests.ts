import { RpcError } from '../../base/errors.ts'
import { Semaphore } from '../../base/async/semaphore.ts'
import type { Clock } from '../../base/time.ts'

/** Maximum number of requests waiting for one service. */
const WAITING_MAX = 1_000
/** Limits on the memory of waiting requests. The limit per service leaves room for the others. */
const BYTES_MAX = { service: 64 * 1024 * 1024, total: 128 * 1024 * 1024 }
const HEADER_BYTES = 32 * 1024
/** A waiting request's body is not read, so flow control stops the client after about this much. */
const BUFFERED_BYTES_MAX = 256 * 1024
/** How many waiting requests a service gets at a time. All at once could exceed its backlog, or its database's connections. */
const TURNS_MAX = 32
/** A slow request or a WebSocket passes its turn on after this long. */
const TURN_MS_MAX = 2_000

/** A waiting request's right to look for an instance, and to use it. */
export interface Turn {
  /** Call this when the request has an instance. The turn then ends by itself if the request is slow. */
  limit(): void
  /** Idempotent. */
  end(): void
}

/** The requests that wait for an instance, within limits of count and memory. */
export class WaitingRequests {
  readonly #clock: Clock
  readonly #byService = new Map<string, { count: number; bytes: number; turns: Semaphore }>()
  #bytes = 0
  readonly #sleepers = new Set<() => void>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * @returns a function to call once when the request stops waiting
   * @throws {RpcError} P2P_GATEWAY_NO_INSTANCE if a limit has been reached
   */
  enter(service: string, bodyBytes: number): () => void {
    const bytes = HEADER_BYTES + Math.min(bodyBytes, BUFFERED_BYTES_MAX)
    const own = this.#byService.get(service) ?? { count: 0, bytes: 0, turns: new Semaphore(TURNS_MAX) }
    const isFull = own.bytes + bytes > BYTES_MAX.service || this.#bytes + bytes > BYTES_MAX.total
    if (isFull || own.count >= WAITING_MAX) {
      const limit = isFull ? 'memory limit' : `limit ${WAITING_MAX}`
      const message = `Too many requests are waiting for ${service} (${limit})`
      throw new RpcError('P2P_GATEWAY_NO_INSTANCE', message, { service })
    }
    const count = (sign: number): void => {
      own.count += sign
      own.bytes += sign * bytes
      this.#bytes += sign * bytes
      if (own.count > 0) this.#byService.set(service, own)
      else this.#byService.delete(service)
    }
    count(1)
    return () => count(-1)
  }

  /** Resolves after the delay, or at the next {@link wake}. */
  async sleep(delayMs: number, signal: AbortSignal): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const wake = (): void => resolve()
    const timer = this.#clock.after(delayMs, wake)
    this.#sleepers.add(wake)
    signal.addEventListener('abort', wake)
    await promise
    timer.cancel()
    this.#sleepers.delete(wake)
    signal.removeEventListener('abort', wake)
    signal.throwIfAborted()
  }

  /**
   * Waits until it is the turn of a request that has entered. Turns are given in order of arrival.
   * @returns undefined at the deadline, or if the signal has aborted
   */
  turn(service: string, limitMs: number, signal: AbortSignal): Promise<Turn | undefined> {
    const begun = Promise.withResolvers<Turn | undefined>()
    const late = new AbortController()
    let timer = this.#clock.after(limitMs, () => late.abort())
    const hold = (): Promise<void> =>
      new Promise((end) => {
        timer.cancel()
        begun.resolve({ end, limit: () => void (timer = this.#clock.after(TURN_MS_MAX, end)) })
      })
    const { turns } = this.#byService.get(service) as { turns: Semaphore }
    void turns
      .run(hold, AbortSignal.any([signal, late.signal]))
      .catch(() => begun.resolve(undefined))
      .finally(() => timer.cancel())
    return begun.promise
  }

  wake(): void {
    for (const wake of this.#sleepers) wake()
  }
}
