import { RpcError } from '../base/errors.ts'
import { type Clock, withDeadline } from '../base/time.ts'

/**
 * Waits up to `limitMs` for a lifecycle step of a service.
 * @param what name of the step for the error message, such as `initialize`
 * @param setting manifest field that sets the limit
 * @throws {RpcError} P2P_SERVICE_START_FAILED on timeout; the abort reason; any error from `step`
 */
export function withinLimit<T>(
  clock: Clock,
  { limitMs, what, setting, signal }: { limitMs: number; what: string; setting: string; signal?: AbortSignal },
  step: () => T | Promise<T>,
): Promise<T> {
  const message = `${what} did not finish within ${limitMs} ms (${setting})`
  const late = (): RpcError => new RpcError('P2P_SERVICE_START_FAILED', message)
  return withDeadline(clock, limitMs, { signal, late }, step)
}
