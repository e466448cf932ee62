import { z } from 'zod'
import { isDurationHistogram } from '../../base/duration-histogram.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { GatewayAdmin } from '../contract/gateway-admin.ts'
import { addFailedClient } from '../failed-clients.ts'
import { ROUTES_MAX, RouteTable } from '../route-table.ts'
import {
  FAILED_CLIENTS_MAX,
  FAILING_ROUTES_MAX,
  missKey,
  type MissStreak,
  type RouteSlot,
  shiftStreak,
} from '../contract/route-traffic.ts'

const COUNT = z.number().min(0)
const TRAFFIC = z.object({
  requests: COUNT.min(1),
  failures: COUNT,
  clientErrors: COUNT.optional(),
  durationMsTotal: COUNT,
  durations: z.array(COUNT),
  fineDurations: z.array(COUNT).refine(isDurationHistogram).optional(),
})
const RESPONSE = z.object({ spanMs: COUNT, routes: z.array(z.tuple([z.string().max(255), TRAFFIC])).max(ROUTES_MAX) })
const SLOT = z.object({
  fromMs: z.number(),
  toMs: z.number(),
  requests: COUNT.min(1),
  failures: COUNT,
  failedClients: z
    .array(z.tuple([z.string().max(64), COUNT]))
    .max(FAILED_CLIENTS_MAX)
    .optional(),
})
const FAILING = z.object({
  routes: z.array(z.tuple([z.string().max(255), z.array(SLOT).max(200)])).max(FAILING_ROUTES_MAX),
})
const STREAK = z.object({
  route: z.string().max(300),
  status: z.int(),
  resource: z.enum(['script', 'fetch']).optional(),
  count: COUNT,
  successes: COUNT,
  failedClients: SLOT.shape.failedClients,
  sinceMs: z.number(),
  lastMs: z.number(),
  watchedSinceMs: z.number(),
})
const STREAKS = z.object({ streaks: z.array(STREAK).max(FAILING_ROUTES_MAX) })

/** Adds up what each gateway has counted for a host. */
export async function collectRoutes(
  gateways: readonly NodeId[],
  ask: (nodeId: NodeId) => Promise<unknown>,
): ReturnType<GatewayAdmin['routes']> {
  const table = new RouteTable()
  const missing = [] as NodeId[]
  let spanMs = 0
  const collect = async (nodeId: NodeId): Promise<void> => {
    const counted = RESPONSE.parse(await ask(nodeId))
    table.add(counted.routes)
    table.shrink(ROUTES_MAX)
    spanMs = Math.max(spanMs, counted.spanMs)
  }
  await Promise.all(gateways.map((nodeId) => collect(nodeId).catch(() => missing.push(nodeId))))
  return { routes: table.entries(), spanMs, missing: missing.sort() }
}

/** Returns the slots of a host's failing routes in wall time, oldest first. A gateway that does not respond is left out. */
export async function collectFailingRoutes(
  gateways: readonly NodeId[],
  ask: (nodeId: NodeId) => Promise<unknown>,
  wallMs: () => number,
): Promise<Map<string, RouteSlot[]>> {
  const routes = new Map<string, RouteSlot[]>()
  const collect = async (nodeId: NodeId): Promise<void> => {
    const counted = FAILING.parse(await ask(nodeId))
    const nowMs = wallMs()
    for (const [route, slots] of counted.routes) {
      const timed = slots.map((slot) => ({ ...slot, fromMs: nowMs + slot.fromMs, toMs: nowMs + slot.toMs }))
      routes.set(
        route,
        [...(routes.get(route) ?? []), ...timed].sort((a, b) => a.toMs - b.toMs),
      )
    }
  }
  await Promise.allSettled(gateways.map(collect))
  return routes
}

/** Adds up a host's streaks of misses, in wall time. A gateway that is silent or older than 3.16 is left out. */
export async function collectMissStreaks(
  gateways: readonly NodeId[],
  ask: (nodeId: NodeId) => Promise<unknown>,
  wallMs: () => number,
): Promise<MissStreak[]> {
  const all: MissStreak[] = []
  const collect = async (nodeId: NodeId): Promise<void> => {
    const { streaks } = STREAKS.parse(await ask(nodeId))
    all.push(...streaks.map((streak) => shiftStreak(streak, wallMs())))
  }
  await Promise.allSettled(gateways.map(collect))
  return [...Map.groupBy(all, missKey).values()].map((streaks) => streaks.reduce(addStreak))
}

function addStreak(sum: MissStreak, streak: MissStreak): MissStreak {
  sum.count += streak.count
  sum.successes += streak.successes
  sum.sinceMs = Math.min(sum.sinceMs, streak.sinceMs)
  sum.lastMs = Math.max(sum.lastMs, streak.lastMs)
  sum.watchedSinceMs = Math.min(sum.watchedSinceMs, streak.watchedSinceMs)
  for (const [client, times] of streak.failedClients ?? []) addFailedClient(sum, client, times)
  return sum
}
