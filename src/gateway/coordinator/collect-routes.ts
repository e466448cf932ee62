import { z } from 'zod'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { GatewayAdmin } from '../contract/gateway-admin.ts'
import { ROUTES_MAX, RouteTable } from '../route-table.ts'

const COUNT = z.number().min(0)
const TRAFFIC = z.object({ requests: COUNT.min(1), failures: COUNT, durationMsTotal: COUNT, durations: z.array(COUNT) })
const RESPONSE = z.object({ spanMs: COUNT, routes: z.array(z.tuple([z.string().max(255), TRAFFIC])).max(ROUTES_MAX) })

/** Adds up what each gateway has counted for a host. */
export async function collectRoutes(
  gateways: readonly NodeId[],
  ask: (nodeId: NodeId) => Promise<unknown>,
): ReturnType<GatewayAdmin['routes']> {
  const [table, missing] = [new RouteTable(), [] as NodeId[]]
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
