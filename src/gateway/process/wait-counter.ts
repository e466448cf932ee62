import { addDuration } from '../../base/duration-histogram.ts'
import { type HostWaits, NOTICEABLE_MS, type RouteWaits, SLOW_MS_MIN } from '../contract/route-waits.ts'
import { RouteRows } from './route-counter.ts'

/** The time that an app needs for a larger upload depends on its size, so it says nothing about the route. */
const BODY_BYTES_MAX = 1_048_576

export interface ForwardedBody {
  readonly bytes: number
  readonly endedMs?: number | undefined
}

interface WaitingRequest {
  host: string
  route: string
  service: string | undefined
  beganMs: number
  answeredMs?: number
  /** Set once the request has been sent to an instance. */
  nodeId?: string
  body?: ForwardedBody
}

/** Measures how long requests wait for their app. Unlike the other counters, it also sees those that never finish. */
export class WaitCounter {
  readonly #rows = new RouteRows<RouteWaits>(() => ({ ended: [], open: [] }))
  /** The gateway's limits on connections and streams bound this set. */
  readonly #uncounted = new Set<WaitingRequest>()

  began(request: WaitingRequest): void {
    this.#uncounted.add(request)
  }

  ended(request: WaitingRequest, status: number, nowMs: number): void {
    const waitMs = this.#uncounted.delete(request) ? waitOf(request, nowMs) : undefined
    if (waitMs === undefined) return

    // A prompt refusal or error has not done the route's work, so it does not show that the route is fast.
    if (status < 400 || waitMs >= NOTICEABLE_MS) addDuration(this.#rowOf(request).ended, waitMs)
  }

  /** Returns and resets the counters. */
  take(nowMs: number): [host: string, waits: HostWaits][] {
    for (const request of this.#uncounted) {
      const waitMs = waitOf(request, nowMs) ?? 0

      // A download or an event stream may go on for hours after its wait has ended.
      if (request.answeredMs !== undefined) this.ended(request, 200, nowMs)
      else if (waitMs >= SLOW_MS_MIN) addDuration(this.#rowOf(request).open, waitMs)
    }
    return this.#rows.take()
  }

  #rowOf({ host, route, service }: WaitingRequest): RouteWaits {
    return this.#rows.row(host, route, service)
  }
}

/** Returns undefined if the time is not the app's: the request has not reached it, or the client is still sending. */
function waitOf({ beganMs, answeredMs, nodeId, body }: WaitingRequest, nowMs: number): number | undefined {
  if (nodeId === undefined || (body && body.bytes > BODY_BYTES_MAX)) return undefined

  const sentMs = body ? body.endedMs : beganMs
  return sentMs === undefined ? undefined : Math.max(0, (answeredMs ?? nowMs) - sentMs)
}
