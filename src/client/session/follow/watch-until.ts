import type { ApiResult, ApiCallOptions } from '../../../api/types.ts'
import { messageOf, P2PError } from '../../../base/errors.ts'
import type { CliContext } from '../../context.ts'
import { plain } from '../../terminal/style.ts'
import type { Session } from '../connect.ts'

/** How long each long poll waits at the coordinator for a change. */
const WAIT_S = 25
/** Average interval between polls, which batches rapid changes and stays under the node's rate limit. */
const PAUSE_MS = 500
/** The default rate limit allows one request in this time. */
const OPERATION_PAUSE_MS = 300
/** The time that long polls have waited pays for this many without a delay, so the quick last changes of a rollout show immediately. */
const SAVED_POLLS_MAX = 6
/** Delay before retrying an unreachable node. */
const RETRY_MS = 2_000

type WatchedRoute =
  'GET /api/deployments/{service}' | 'GET /api/operations/{id}' | 'GET /api/previews' | 'GET /api/backups/{name}'

/**
 * Polls `route`, as a long poll if it has `X-P2P-Index`, until `isEnough` returns true. Retries if the coordinator is unreachable or restarts, since the
 * operation continues regardless.
 * @throws a non-retryable error, or the signal's reason
 */
export async function watchUntil<Route extends WatchedRoute>(
  cli: Pick<CliContext, 'pause' | 'stderr' | 'wallMs'>,
  session: Session,
  route: Route,
  {
    params,
    signal,
    isEnough,
  }: ApiCallOptions<Route> & { signal: AbortSignal; isEnough: (response: ApiResult<Route>) => boolean },
): Promise<ApiResult<Route>> {
  let index: string | undefined
  const intervalMs = route === 'GET /api/deployments/{service}' ? PAUSE_MS : OPERATION_PAUSE_MS
  let creditMs = 0
  let lastReason: string | undefined
  const ask = (): Promise<ApiResult<Route>> =>
    session.call(route as 'GET /api/deployments/{service}', {
      params: params as { service: string },
      query: index === undefined ? {} : { index, wait: `${WAIT_S}s` },
      signal,
      onHeaders: (headers) => (index = headers['x-p2p-index'] as string | undefined),
    }) as Promise<ApiResult<Route>>
  for (;;) {
    try {
      const askedMs = cli.wallMs()
      const response = await ask()
      lastReason = undefined
      if (isEnough(response)) return response
      creditMs = Math.min(creditMs + Math.max(0, cli.wallMs() - askedMs), SAVED_POLLS_MAX * intervalMs) - intervalMs
      await cli.pause(Math.max(0, -creditMs), signal)
      creditMs = Math.max(0, creditMs)
    } catch (error) {
      if (signal.aborted || !(error instanceof P2PError) || !error.facts.retryable) throw error
      const why = messageOf(error)
      if (why !== lastReason) cli.stderr.write(`${plain(why)}; retrying\n`)
      lastReason = why
      await cli.pause(RETRY_MS, signal)
    }
  }
}
