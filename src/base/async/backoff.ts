export interface BackoffLimits {
  /** Delay after the first failure. Doubles with each further failure. */
  minMs: number
  maxMs: number
}

/**
 * Returns the delay before the next attempt, using exponential backoff with jitter.
 * @param failures number of consecutive failures, at least 1
 * @param jitter jitter in [0, 1); shortens the delay by up to half, so that clients that failed together do not retry together
 */
export function backoffMs({ minMs, maxMs }: BackoffLimits, failures: number, jitter = 0): number {
  // Cap the exponent: the power would overflow to Infinity, and 0 × Infinity is NaN.
  const fullMs = Math.min(maxMs, minMs * 2 ** Math.min(failures - 1, 30))
  return fullMs * (1 - jitter / 2)
}
