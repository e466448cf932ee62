export interface HealthRule {
  /** Number of consecutive failures after which the instance is `failing`. */
  failures: number
  /** Number of consecutive successes after which the instance is `healthy` again. */
  successes: number
  /** Number of consecutive failures after which the instance is restarted; 0 disables restarts. */
  restartAfter: number
}

/** Derives the health of an instance from a series of check results, so that a single failed check does not make the instance unhealthy. */
export class HealthMeter {
  readonly #rule: HealthRule
  #consecutiveFailures = 0
  #consecutiveSuccesses = 0
  #reason: string | undefined
  #isExcused = false

  constructor(rule: HealthRule) {
    this.#rule = rule
  }

  /** Why the instance is failing; undefined while it is healthy. */
  get reason(): string | undefined {
    return this.#reason
  }

  /** Whether the instance must be restarted. */
  get needsRestart(): boolean {
    const { restartAfter } = this.#rule
    return !this.#isExcused && restartAfter > 0 && this.#consecutiveFailures >= restartAfter
  }

  succeeded(): void {
    this.#consecutiveFailures = 0
    this.#consecutiveSuccesses++
    if (this.#consecutiveSuccesses >= this.#rule.successes) this.#reason = undefined
  }

  /** @param isExcused whether to ignore this failure for now. It is counted later if an unexcused failure follows before the next success. */
  failed(reason: string, isExcused = false): void {
    this.#consecutiveSuccesses = 0
    this.#consecutiveFailures++
    this.#isExcused = isExcused
    if (isExcused) return
    if (this.#consecutiveFailures >= this.#rule.failures || this.#reason !== undefined) this.#reason = reason
  }
}
