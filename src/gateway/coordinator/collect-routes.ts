import { z } from 'zod'
import { isDurationHistogram } from '../../base/duration-histogram.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { GatewayAdmin } from '../contract/gateway-admin.ts'
import { ROUTES_MAX, RouteTable } from '../route-table.ts'
import {
  FAILED_CLIENTS_MAX,
  FAILING_ROUTES_MAX,
  missKey,
  type MissSeries,
  type RouteSlot,
} from '../contract/route-traffic.ts'

const COUNT = z.number().min(0)
const TRAFFIC = z.object({
  requests: COUNT.min(1),
  failures: COUNT,
  successes: COUNT,
  // A node of 3.20 omits it for a day after its own upgrade.
  clientErrors: COUNT.default(0),
  durationMsTotal: COUNT,
  durations: z.array(COUNT),
  fineDurations: z.array(COUNT).refine(isDurationHistogram),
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
const SLOTS = z.array(SLOT).max(200)
const FAILING = z.object({
  routes: z.array(z.tuple([z.string().max(255), SLOTS])).max(FAILING_ROUTES_MAX),
})
const MISS_SERIES = z.object({
  route: z.string().max(300),
  status: z.int(),
  resource: z.enum(['script', 'fetch']).optional(),
  isUnfollowed: z.literal(true).optional(),
  target: z.string().max(300).optional(),
  slots: SLOTS,
})
const MISSES = z.object({ misses: z.array(MISS_SERIES).max(FAILING_ROUTES_MAX) })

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
    for (const [route, slots] of counted.routes) routes.set(route, withSlots(routes.get(route), slots, nowMs))
  }
  await Promise.allSettled(gateways.map(collect))
  return routes
}

/** Returns the slots of a host's misses in wall time, oldest first. A gateway that does not respond is left out. */
export async function collectMisses(
  gateways: readonly NodeId[],
  ask: (nodeId: NodeId) => Promise<unknown>,
  wallMs: () => number,
): Promise<MissSeries[]> {
  const all = new Map<string, MissSeries>()
  const collect = async (nodeId: NodeId): Promise<void> => {
    const { misses } = MISSES.parse(await ask(nodeId))
    const nowMs = wallMs()
    for (const series of misses) {
      const key = missKey(series)
      all.set(key, { ...series, slots: withSlots(all.get(key)?.slots, series.slots, nowMs) })
    }
  }
  await Promise.allSettled(gateways.map(collect))
  return [...all.values()]
}

/** @param added with times that are relative to `nowMs` */
function withSlots(known: readonly RouteSlot[] | undefined, added: readonly RouteSlot[], nowMs: number): RouteSlot[] {
  const timed = added.map((slot) => ({ ...slot, fromMs: nowMs + slot.fromMs, toMs: nowMs + slot.toMs }))
  return [...(known ?? []), ...timed].sort((a, b) => a.toMs - b.toMs)
}
