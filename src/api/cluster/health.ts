import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { RouteHandler } from '../../transport/index.ts'
import type { ServiceDirectory } from '../../service/index.ts'
import type { RequestGuard } from '../server/request-guard.ts'
import { problemResponse } from '../server/problem.ts'
import type { RouteCounters } from '../server/request-counts.ts'
import { SECURITY_HEADERS } from '../server/security-headers.ts'
import { traceIdOf } from '../server/trace.ts'
import type { z } from 'zod'
import type { HEALTH } from './schemas.ts'

/** The health of a node's services. This is the only information that an anonymous caller can see. */
export type PublicHealth = z.infer<typeof HEALTH>

export interface HealthNeeds {
  clock: Clock
  services: Pick<ServiceDirectory, 'list'>
  nodeId: () => string
}

export function healthOf({ clock, services, nodeId }: HealthNeeds): PublicHealth {
  const all = services.list()
  const healthy = all.filter(({ status, health }) => status === 'running' && health !== 'failing').length
  const degraded = all.filter(
    ({ status, health, isOfPreview }) => !isOfPreview && (status === 'error' || health === 'failing'),
  ).length
  return {
    status: degraded > 0 ? 'degraded' : 'healthy',
    node_id: nodeId(),
    services: { total: all.length, healthy, degraded },
    timestamp: new Date(clock.wallMs()).toISOString(),
  }
}

/**
 * Handles `GET` and `HEAD /health` without Fastify, because load balancers poll this route constantly. The status is 200 even when the node is
 * degraded, so that one failed service does not make a load balancer stop using the node. During shutdown the port is closed, so there is no
 * response.
 */
export function createHealthRoute(
  needs: HealthNeeds & { random: Random; gate: RequestGuard; counts: RouteCounters },
): RouteHandler {
  return async (request) => {
    try {
      await needs.gate.admit('GET /health', request)
    } catch (error) {
      const traceId = traceIdOf(request.headers, needs.random)
      const response = problemResponse(error, { path: request.path, traceId })
      needs.counts.add('GET /health', response.status)
      return response
    }
    needs.counts.add('GET /health', 200)
    const headers = { ...SECURITY_HEADERS, 'content-type': 'application/json' }
    if (request.method === 'HEAD') return { status: 200, headers }
    return { status: 200, headers, body: JSON.stringify(healthOf(needs)) }
  }
}
