import { z } from 'zod'
import { CLUSTER_SERVICES_QUERY, GET_SERVICE_QUERY } from './requests.ts'
import { CLUSTER_SERVICES, SERVICE_DETAILS, SERVICES } from './schemas.ts'
import { RpcError } from '../../base/errors.ts'
import type { ServiceState } from '../../runtime/index.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { serviceDetails, serviceView } from '../cluster/node-view.ts'
import { sourcesFor } from '../../access/rights/visible-sources.ts'
import { coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import { routesOf } from '../server/routes.ts'

/** Routes that describe the services of this node and of the cluster. Method calls use `POST /rpc`. */
export function registerServiceRoutes(app: App, needs: RouteNeeds): void {
  const { services, serviceHost } = needs
  const route = routesOf(app, 'services')
  const states = (): Map<string, ServiceState> =>
    new Map(serviceHost?.states().map((state) => [state.name, state] as const))

  route('GET /api/services', {
    operationId: 'listClusterServices',
    summary: 'List the state of every service in the cluster, with its instances',
    description: 'Includes built-in services, those in services directories, and those whose nodes are dead.',
    querystring: CLUSTER_SERVICES_QUERY,
    response: { 200: CLUSTER_SERVICES },
    handler: async ({ query: { name }, rights }) => {
      const { dashboard, problems } = sourcesFor(needs, rights)
      if (!dashboard) throw coordinatorOnly(needs.membership, "know the state of the cluster's services")

      const names = name === undefined ? undefined : [name]
      return { services: dashboard.services({ names, problems: problems?.list().groups }) }
    },
  })

  route('GET /services', {
    operationId: 'listServices',
    summary: "List this node's services by name",
    response: { 200: SERVICES },
    handler: async ({ rights }) => {
      const known = states()
      const { hasService } = rights.visible()
      return Object.fromEntries(
        services
          .list()
          .filter(({ name }) => hasService(name))
          .map((service) => [service.name, serviceView(service, known.get(service.name))]),
      )
    },
  })

  route('GET /services/{name}', {
    operationId: 'getService',
    summary: 'Get a service on this node, including the schemas of its methods',
    params: z.object({ name: z.string() }),
    querystring: GET_SERVICE_QUERY,
    response: { 200: SERVICE_DETAILS },
    handler: async (request) => {
      const { name } = request.params
      const service = services.get(name)
      if (service) return serviceDetails(service, states().get(name), request.query.private === 'true')
      const known = services
        .list()
        .map((other) => other.name)
        .filter(request.rights.visible().hasService)
      throw new RpcError(
        'P2P_SERVICE_NOT_FOUND',
        `Service ${name} not found on this node. Services here: ${known.join(', ') || 'none'}. GET /cluster/nodes lists the services of other nodes`,
        { service: name },
      )
    },
  })
}
