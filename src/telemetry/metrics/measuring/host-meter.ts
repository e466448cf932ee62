import { histogramSince } from '../../../base/duration-histogram.ts'
import {
  RESPONSE_BOUNDS_MS,
  type GatewayTraffic,
  type HostTraffic,
  noTraffic,
} from '../../../gateway/contract/host-traffic.ts'
import type { GatewayReport, HostReport } from '../../contract/dashboard-schemas.ts'

/** Keeps the report small if a saturated machine slows every site down. */
const SLOW_HOSTS_MAX = 200

/** Reports the requests that this node's gateway has handled since the previous call. */
export class HostMeter {
  readonly #traffic: () => GatewayTraffic | undefined
  #before: ReadonlyMap<string, HostTraffic> = new Map()

  /** @param traffic returns undefined while the node is not a gateway */
  constructor(traffic: () => GatewayTraffic | undefined) {
    this.#traffic = traffic
  }

  take(): GatewayReport | undefined {
    const traffic = this.#traffic()
    if (!traffic) return undefined
    const hosts = [...traffic.hosts].flatMap(([host, now]): [string, HostReport][] => {
      const report = requestsSince(this.#before.get(host) ?? noTraffic(), now)
      return report.calls > 0 ? [[host, report]] : []
    })
    this.#before = new Map(traffic.hosts)
    const { connections, problem, crashes } = traffic
    const slow = traffic.slowRoutes?.().slice(0, SLOW_HOSTS_MAX) ?? []
    return {
      connections,
      ...(problem !== undefined && { problem }),
      ...(crashes !== undefined && { crashes }),
      hosts: Object.fromEntries(hosts),
      ...(slow.length > 0 && { slow_routes: Object.fromEntries(slow) }),
    }
  }
}

/** Returns the requests handled between two readings. Allows for counters being reset, which happens when a host is removed and added again. */
function requestsSince(before: HostTraffic, now: HostTraffic): HostReport {
  const calls = sum(now.requests) - sum(before.requests)
  if (calls < 0) return requestsSince(noTraffic(), now)
  return {
    calls,
    errors: Math.min(calls, Math.max(0, now.failures - before.failures)),
    durations: RESPONSE_BOUNDS_MS.map((upToMs, at) => [
      Number.isFinite(upToMs) ? upToMs : null,
      Math.max(0, (now.durations[at] ?? 0) - (before.durations[at] ?? 0)),
    ]),
    fine_durations: histogramSince(before.fineDurations, now.fineDurations),
  }
}

function sum(counts: readonly number[]): number {
  return counts.reduce((total, count) => total + count, 0)
}
