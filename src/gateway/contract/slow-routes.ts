import { z } from 'zod'
import { describe } from '../../base/json/schema-docs.ts'
import { NOTICEABLE_MS } from './route-waits.ts'

/** The number of slow routes that a gateway reports for one host. */
export const SLOW_ROUTES_MAX = 3

const AMOUNT = z.number().min(0)

/** A route that has been much slower than in its own past, as one gateway sees it. */
export const SLOW_ROUTE = z.object({
  route: z.string().max(255),
  wait_ms: describe(AMOUNT, 'The median wait of its latest slow requests'),
  usual_ms: describe(AMOUNT, 'The median wait before the slowdown'),
  lasted_ms: AMOUNT,
  since_normal_ms: describe(AMOUNT, 'The time since its last prompt responses before the slowdown'),
  since_slow_ms: describe(AMOUNT, 'The time since a slow request last waited'),
  watched_ms: describe(AMOUNT, 'The time since the gateway first saw the route'),
  requests: describe(AMOUNT, 'Requests since the slowdown began'),
  slow_requests: AMOUNT,
  unanswered: describe(AMOUNT, 'Slow requests that are still waiting'),
  usual_host_requests_per_s: describe(AMOUNT, 'The mean rate of the whole host before the slowdown'),
})
export type SlowRoute = z.infer<typeof SLOW_ROUTE>

/** Sorts noticeable waits first, and then by the time that visitors have lost. */
export function slowestFirst(a: SlowRoute, b: SlowRoute): number {
  const byNotice = Number(b.wait_ms >= NOTICEABLE_MS) - Number(a.wait_ms >= NOTICEABLE_MS)
  return byNotice || b.wait_ms * b.slow_requests - a.wait_ms * a.slow_requests
}
