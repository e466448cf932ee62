import { didYouMean } from '../../base/text/did-you-mean.ts'
import { CONTROLLED_SERVICE, DRAINED_NODE, DRAINING_NODE } from './schemas.ts'
import type { FastifyRequest } from 'fastify'
import { z } from 'zod'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { DRAIN_QUERY } from '../deployments/requests.ts'
import { NetworkError } from '../../base/errors.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { registerDataRoutes } from './data-routes.ts'
import { registerExecRoute } from './exec-route.ts'
import { registerForwardRoute } from './forward-route.ts'
import { routesOf } from '../server/routes.ts'
import { CONTROL_SERVICE_BODY } from './requests.ts'

/** Maximum time that a request waits. The service itself may take longer to stop and start, within its own limits. */
const CONTROL_MS_MAX = 60_000

/** Routes for controlling a service on one node, running commands, and draining nodes. */
export function registerControlRoutes(app: App, needs: RouteNeeds): void {
  registerServiceControl(app, needs)
  registerExecRoute(app, needs)
  registerForwardRoute(app)
  registerDataRoutes(app, needs)
  registerDraining(app, needs)
}

function registerServiceControl(app: App, { clock, membership, services }: RouteNeeds): void {
  const route = routesOf(app, 'services')

  async function control(
    request: FastifyRequest,
    nodeId: string,
    service: string,
    action: 'start' | 'stop' | 'restart',
  ) {
    request.actNode = nodeId
    const context = { caller: request.caller, traceId: request.id, deadlineMs: clock.nowMs() + CONTROL_MS_MAX }
    await services.call('deploy_agent/control_service', { service_name: service, action }, context, nodeId)
    return { success: true as const, worker_id: nodeId, service_name: service, action }
  }

  route('POST /api/dashboard/control-service', {
    operationId: 'controlService',
    summary: 'Start, stop or restart a service on one node',
    description:
      'Returns when the action has completed. A service stopped this way stays stopped on that node, even after the node restarts. To stop a service on all nodes, use `POST /api/deployments/{service}/stop`.',
    body: CONTROL_SERVICE_BODY,
    response: { 200: CONTROLLED_SERVICE },
    handler: async (request) => {
      const { worker_id: requested, service_name: service, action } = request.body
      request.rights.own().requireService(service)
      const { role, nodeId: self } = membership.self().record
      const nodeId = requested === 'coordinator' && role === 'coordinator' ? self : requested
      requireMember(membership, nodeId)
      return control(request, nodeId, service, action)
    },
  })

  route('POST /services/{name}/restart', {
    operationId: 'restartService',
    summary:
      'Restart a service on this node. If two instances can run at once, the new instance starts before the old one stops',
    params: z.object({ name: SERVICE_NAME }),
    response: { 200: CONTROLLED_SERVICE },
    handler: async (request) => control(request, membership.self().record.nodeId, request.params.name, 'restart'),
  })
}

function registerDraining(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const { membership } = needs
  const operations = coordinatorPart(needs.operations, membership, 'manage deployments')
  const common = {
    params: z.object({ id: z.string().min(1).max(128) }),
    response: { 200: DRAINED_NODE },
  }
  route('POST /api/nodes/{id}/drain', {
    ...common,
    operationId: 'drainNode',
    summary: 'Move all deployed services and their data off a node, and place nothing on it until it is undrained',
    querystring: DRAIN_QUERY,
    response: { 200: DRAINING_NODE },
    handler: async ({ params: { id }, query, caller }) => {
      const drains = operations()
      requireMember(membership, id)
      const operation = await drains.drain(id, principalLabel(caller), query.keep_data === 'true')
      return { node_id: id, is_draining: true, operation: toSnakeCase(operation) }
    },
  })
  route('POST /api/nodes/{id}/undrain', {
    ...common,
    operationId: 'undrainNode',
    summary: 'Allow services to be placed on a node again',
    handler: async ({ params: { id }, caller }) => {
      const drains = operations()
      requireMember(membership, id)
      await drains.undrain(id, principalLabel(caller))
      return { node_id: id, is_draining: false }
    },
  })
}

/** @throws {NetworkError} P2P_NETWORK_NODE_UNKNOWN, with a suggestion if a similar ID exists */
function requireMember(membership: RouteNeeds['membership'], nodeId: string): void {
  if (membership.get(nodeId)) return
  const known = membership.members().map(({ record }) => record.nodeId)
  const meant = didYouMean(nodeId, known)
  const hint = meant === undefined ? 'List nodes with GET /cluster/nodes' : `Did you mean ${meant}?`
  throw new NetworkError('P2P_NETWORK_NODE_UNKNOWN', `Node ${nodeId} not found. ${hint}`, {
    node: nodeId,
    ...(meant !== undefined && { meant }),
  })
}
