import { ApiError, TOO_MANY_REQUESTS } from './http.ts'

/** Whether the node rejected the request permanently, as opposed to being busy, failing or unreachable. */
export function isRejected(error: unknown): boolean {
  return error instanceof ApiError && error.status > 0 && error.status < 500 && error.status !== TOO_MANY_REQUESTS
}

/**
 * Returns a `refetchInterval` that stops polling only if the request is rejected permanently. After other errors polling continues, because
 * that is how the page detects that the connection is back.
 */
export function pollEvery(ms: number): (query: { state: { error: Error | null } }) => number | false {
  return ({ state }) => (isRejected(state.error) ? false : ms)
}

const RETRY_EVERY_MS = 5_000

/** The `refetchInterval` of a query that is not polled. It is repeated until it succeeds or is rejected permanently. */
export function retryAfterFailure({ state: { error } }: { state: { error: Error | null } }): number | false {
  return error !== null && !isRejected(error) && RETRY_EVERY_MS
}
