import { type ErrorCode, RpcError } from '../../base/errors.ts'
import type { CliContext } from '../context.ts'

/** Maximum total time that one request waits for a node that is rate-limiting requests or is still starting. */
const WAIT_MS_MAX = 30_000
const NOT_YET: ReadonlySet<ErrorCode> = new Set(['P2P_RPC_RATE_LIMITED', 'P2P_HTTP_STARTING'])

/**
 * Retries a request if the node is rate-limiting requests or is still starting, after the delay that the node specifies. This lets users run
 * many commands in a row without failures.
 * @throws any error from `ask`; the signal's reason
 */
export async function withinLimit<T>(
  { pause }: Pick<CliContext, 'pause'>,
  ask: () => Promise<T>,
  signal: AbortSignal = new AbortController().signal,
): Promise<T> {
  for (let waitedMs = 0; ; ) {
    try {
      return await ask()
    } catch (error) {
      const limitedMs = limitedForMs(error)
      if (limitedMs === undefined || waitedMs + limitedMs > WAIT_MS_MAX) throw error
      waitedMs += limitedMs
      await pause(limitedMs, signal)
    }
  }
}

/** Returns the retry delay requested by the node, or undefined for any other error. */
function limitedForMs(error: unknown): number | undefined {
  if (!(error instanceof RpcError) || !NOT_YET.has(error.code)) return undefined
  const { retry_after_s: afterS } = error.details
  return typeof afterS === 'number' ? afterS * 1_000 : undefined
}
