import { RpcError } from '../../../base/errors.ts'
import type { Clock, Timer } from '../../../base/time.ts'
import type { Reply } from '../../../rpc/index.ts'

/**
 * Default maximum time to wait for a service that is about to start. This is long enough to unpack thousands of files. It does not cover
 * moving a service's data, which may take hours.
 */
const EXPECTED_MS_MAX = 30_000
/** Maximum number of waiting calls per service. Additional calls are rejected as retryable. */
const WAITING_MAX = 4_096

interface ExpectedService {
  limit: Timer
  /** Ends the wait. */
  settle: () => void
  /** Callbacks that start the waiting calls. */
  waiting: (() => void)[]
}

/** Tracks services that are about to start. Their methods may not be known yet, so every call to such a service waits. */
export class ExpectedServices {
  readonly #clock: Clock
  readonly #onChange: () => void
  readonly #expected = new Map<string, ExpectedService>()

  /** @param onChange called when {@link names} has changed */
  constructor(clock: Clock, onChange: () => void = () => {}) {
    this.#clock = clock
    this.#onChange = onChange
  }

  names(): string[] {
    return [...this.#expected.keys()]
  }

  has(service: string): boolean {
    return this.#expected.has(service)
  }

  /** @returns a function to call once the service has started or failed; it is called automatically after `limitMs` */
  expect(service: string, limitMs: number = EXPECTED_MS_MAX): () => void {
    if (this.has(service)) return () => {}
    const settle = (): void => {
      if (this.#expected.get(service) !== expected) return
      this.#expected.delete(service)
      expected.limit.cancel()
      for (const begin of expected.waiting) begin()
      this.#onChange()
    }
    const expected: ExpectedService = { limit: this.#clock.after(limitMs, settle), settle, waiting: [] }
    this.#expected.set(service, expected)
    this.#onChange()
    return settle
  }

  /** Releases the calls that are waiting for the service. This has the same effect as calling the function that `expect` returns. */
  settle(service: string): void {
    this.#expected.get(service)?.settle()
  }

  /** @param begin called once the service has started or failed; it makes the call, or throws if the call cannot be made */
  wait(service: string, { deadlineMs }: { deadlineMs: number }, reply: Reply, begin: () => void): void {
    const expected = this.#expected.get(service)
    if (!expected) {
      begin()
      return
    }
    if (expected.waiting.length >= WAITING_MAX) {
      const message = `${WAITING_MAX} calls are already waiting for service ${service} to start. Try again later`
      reply.reject(new RpcError('P2P_RPC_OVERLOADED', message, { service }))
      return
    }
    let isLate = false
    const limit = this.#clock.after(Math.max(0, deadlineMs - this.#clock.nowMs()), () => {
      isLate = true
      const message = `Service ${service} did not start before the call timed out`
      reply.reject(new RpcError('P2P_RPC_DEADLINE_EXCEEDED', message, { service }))
    })
    expected.waiting.push(() => {
      if (isLate) return
      limit.cancel()
      try {
        begin()
      } catch (error) {
        reply.reject(error)
      }
    })
  }
}
