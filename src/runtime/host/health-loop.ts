import { messageOf, RpcError } from '../../base/errors.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { HealthMeter, type HealthRule } from '../supervision/health-meter.ts'

export interface HealthSchedule extends HealthRule {
  /** Delay between the end of one check and the start of the next. */
  intervalMs: number
  /** A check that takes longer than this fails. */
  timeoutMs: number
  /** Until a program passes its first check, the delay doubles from 50 ms up to this. Default: 50. */
  firstIntervalMs?: number | undefined
}

export interface HealthLoopOptions {
  /** Resolves if the instance is healthy. The signal is aborted after `timeoutMs`. */
  probe: (signal: AbortSignal) => Promise<void>
  /** Whether to ignore failures until the first success. Start-up has its own time limit. */
  isTolerant: boolean
  /** Whether a timeout is currently expected and should not count as a failure. */
  isSilenceExplained?: () => boolean
  /** Called after each check. */
  onAnswer: (loop: HealthLoop) => void
}

/** Delay between health checks until a program passes its first check. */
const FIRST_INTERVAL_MS = 50

/** Runs a health check periodically. */
export class HealthLoop {
  readonly #clock: Clock
  readonly #schedule: HealthSchedule
  readonly #probe: (signal: AbortSignal) => Promise<void>
  readonly #isPatient: boolean
  readonly #isSilenceExplained: () => boolean
  readonly #onResponse: (loop: HealthLoop) => void
  readonly #meter: HealthMeter
  #timer: Timer | undefined
  #currentCheck: AbortController | undefined
  #hasSucceeded = false
  #checks = 0
  #lastFailure: string | undefined

  constructor(
    clock: Clock,
    schedule: HealthSchedule,
    { probe, isTolerant, isSilenceExplained, onAnswer }: HealthLoopOptions,
  ) {
    this.#isPatient = isTolerant
    this.#isSilenceExplained = isSilenceExplained ?? (() => false)
    this.#clock = clock
    this.#schedule = schedule
    this.#probe = probe
    this.#onResponse = onAnswer
    this.#meter = new HealthMeter(schedule)
  }

  /** Why the instance is failing; undefined while it is healthy. */
  get reason(): string | undefined {
    return this.#meter.reason
  }

  /** The most recent failure. Becomes undefined once a check has passed. */
  get waitsBecause(): string | undefined {
    return this.#isWaited ? this.#lastFailure : undefined
  }

  get needsRestart(): boolean {
    return this.#meter.needsRestart
  }

  get hasSucceeded(): boolean {
    return this.#hasSucceeded
  }

  /** Runs the first check immediately. */
  start(): void {
    this.#check()
  }

  stop(): void {
    this.#timer?.cancel()
    this.#currentCheck?.abort(new RpcError('P2P_RPC_CANCELLED', 'Health check cancelled'))
    this.#currentCheck = undefined
  }

  #check(): void {
    const check = new AbortController()
    const { timeoutMs } = this.#schedule
    this.#currentCheck = check
    this.#checks++
    const limit = this.#clock.after(timeoutMs, () => {
      check.abort(new RpcError('P2P_RPC_DEADLINE_EXCEEDED', `no response within ${timeoutMs} ms`))
    })
    const onResponse = (take: () => void): void => {
      limit.cancel()
      if (this.#currentCheck !== check) return
      take()
      this.#timer = this.#clock.after(this.#delayMs(), () => this.#check())
      this.#onResponse(this)
    }
    this.#probe(check.signal).then(
      () =>
        onResponse(() => {
          this.#hasSucceeded = true
          this.#meter.succeeded()
        }),
      (error: unknown) => {
        const isFailureIgnored = check.signal.aborted && this.#isSilenceExplained()
        onResponse(() => this.#failed(messageOf(error), isFailureIgnored))
      },
    )
  }

  #failed(reason: string, isFailureIgnored: boolean): void {
    this.#lastFailure = reason
    if (!this.#isWaited) this.#meter.failed(reason, isFailureIgnored)
  }

  get #isWaited(): boolean {
    return this.#isPatient && !this.#hasSucceeded
  }

  #delayMs(): number {
    const { intervalMs, firstIntervalMs = FIRST_INTERVAL_MS } = this.#schedule
    return this.#isWaited
      ? Math.min(intervalMs, firstIntervalMs, FIRST_INTERVAL_MS * 2 ** (this.#checks - 1))
      : intervalMs
  }
}
