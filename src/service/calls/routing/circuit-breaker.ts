import { codeOf, type ErrorCode } from '../../../base/errors.ts'

/** Window over which the failure ratio is measured. */
const WINDOW_MS = 10_000
const FAILURES_MIN = 5
const FAILED_RATIO = 0.5
const OPEN_MS_FIRST = 1_000
const OPEN_MS_MAX = 30_000

/** Errors that indicate a problem with the instance itself. Any other error shows that the instance is working and able to respond. */
const INSTANCE_ERRORS: ReadonlySet<ErrorCode | undefined> = new Set<ErrorCode>([
  'P2P_TRANSPORT_CHANNEL_CLOSED',
  'P2P_TRANSPORT_UNREACHABLE',
  'P2P_TRANSPORT_OVERLOADED',
  'P2P_RPC_DEADLINE_EXCEEDED',
  'P2P_RPC_INTERNAL',
  'P2P_RPC_OVERLOADED',
])

/**
 * Stops sending calls to an instance when most calls to it fail. A closed breaker admits all calls, and an open breaker admits none. After a
 * delay, an open breaker becomes half-open and admits one probe call at a time.
 */
export class CircuitBreaker {
  #windowBeginMs = -Infinity
  #calls = 0
  #failures = 0
  /** Undefined while the breaker is closed. */
  #opensAtMs: number | undefined
  #openMs = OPEN_MS_FIRST
  #isTrying = false

  get isClosed(): boolean {
    return this.#opensAtMs === undefined
  }

  /** Time at which a probe call is allowed; undefined while the breaker is closed. */
  get retryAtMs(): number | undefined {
    return this.#opensAtMs
  }

  /** Whether a call may proceed now. If the breaker is half-open, the admitted call becomes the probe. */
  admits(nowMs: number): boolean {
    if (this.#opensAtMs === undefined) return true
    if (nowMs < this.#opensAtMs || this.#isTrying) return false
    this.#isTrying = true
    return true
  }

  succeeded(nowMs: number): void {
    if (this.#opensAtMs !== undefined) {
      this.#opensAtMs = undefined
      this.#openMs = OPEN_MS_FIRST
      this.#isTrying = false
      this.#beginWindow(nowMs)
    }
    this.#calls++
  }

  failed(error: unknown, nowMs: number): void {
    const code = codeOf(error)
    if (code === 'P2P_RPC_CANCELLED') {
      // A cancelled call does not show whether the instance is healthy.
      this.#isTrying = false
      return
    }
    if (!INSTANCE_ERRORS.has(code)) {
      this.succeeded(nowMs)
      return
    }
    if (this.#isTrying) {
      this.#isTrying = false
      this.#open(nowMs, Math.min(this.#openMs * 2, OPEN_MS_MAX))
      return
    }
    if (nowMs - this.#windowBeginMs > WINDOW_MS) this.#beginWindow(nowMs)
    this.#calls++
    this.#failures++
    const isTooMuch = this.#failures >= FAILURES_MIN && this.#failures >= this.#calls * FAILED_RATIO
    if (isTooMuch && this.#opensAtMs === undefined) this.#open(nowMs, OPEN_MS_FIRST)
  }

  #open(nowMs: number, openMs: number): void {
    this.#openMs = openMs
    this.#opensAtMs = nowMs + openMs
  }

  #beginWindow(nowMs: number): void {
    this.#windowBeginMs = nowMs
    this.#calls = 0
    this.#failures = 0
  }
}
