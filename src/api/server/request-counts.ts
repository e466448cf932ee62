import type { RouteKey } from '../../access/rights/access-table.ts'

/** Counts the requests handled since startup, by route and status. The counters are plain numbers, so counting costs almost nothing. */
export interface RouteCounters {
  /** @param route undefined for paths that do not exist */
  add(route: RouteKey | undefined, status: number): void
  list(): { route: string; status: number; count: number }[]
}

export function createRequestCounts(): RouteCounters {
  const counts = new Map<string, Map<number, number>>()
  return {
    add(route = 'unknown' as RouteKey, status) {
      const byStatus = counts.get(route)
      if (byStatus) byStatus.set(status, (byStatus.get(status) ?? 0) + 1)
      else counts.set(route, new Map([[status, 1]]))
    },
    list: () =>
      [...counts].flatMap(([route, byStatus]) => [...byStatus].map(([status, count]) => ({ route, status, count }))),
  }
}
