import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'
import { ADD_COORDINATORS_BODY, REMOVE_COORDINATORS_BODY } from './requests.ts'
import { CHANGED_COORDINATORS, COORDINATORS } from './schemas.ts'

/** Routes for listing, adding and removing coordinators. Coordinator only. */
export function registerCoordinatorRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'cluster')
  const admin = coordinatorPart(needs.coordinators, needs.membership, 'manage coordinators')

  route('GET /api/coordinators', {
    operationId: 'listCoordinators',
    summary: 'List the coordinators, the leader and the number of failures that the cluster tolerates',
    response: { 200: COORDINATORS },
    handler: () => admin().view(),
  })

  route('POST /api/coordinators/add', {
    operationId: 'addCoordinators',
    summary: 'Promote workers to coordinators. Responds once they can take over',
    body: ADD_COORDINATORS_BODY,
    response: { 200: CHANGED_COORDINATORS },
    handler: (request) => {
      const { nodes, voters } = request.body
      request.actNote = [...nodes, ...voters.map((nodeId) => `${nodeId} (voter)`)].join(', ')
      return admin().add(request.body)
    },
  })

  route('POST /api/coordinators/remove', {
    operationId: 'removeCoordinators',
    summary: 'Demote coordinators to workers',
    body: REMOVE_COORDINATORS_BODY,
    response: { 200: CHANGED_COORDINATORS },
    handler: (request) => {
      request.actNote = request.body.nodes.join(', ')
      return admin().remove(request.body)
    },
  })
}
