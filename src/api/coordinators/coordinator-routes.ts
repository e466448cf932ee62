import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { responses } from '../server/response-schemas.ts'
import { ADD_COORDINATORS_BODY, REMOVE_COORDINATORS_BODY } from './requests.ts'
import { CHANGED_COORDINATORS, COORDINATORS } from './schemas.ts'

const TAGS = ['cluster']

/** Routes for listing, adding and removing coordinators. Coordinator only. */
export function registerCoordinatorRoutes(app: App, needs: RouteNeeds): void {
  const admin = coordinatorPart(needs.coordinators, needs.membership, 'manage coordinators')

  app.route({
    method: 'GET',
    url: '/api/coordinators',
    schema: {
      operationId: 'listCoordinators',
      summary: 'List the coordinators, the leader and the number of failures that the cluster tolerates',
      tags: TAGS,
      response: responses({ 200: COORDINATORS }),
    },
    handler: () => admin().view(),
  })

  app.route({
    method: 'POST',
    url: '/api/coordinators/add',
    schema: {
      operationId: 'addCoordinators',
      summary: 'Promote workers to coordinators. Responds once they can take over',
      tags: TAGS,
      body: ADD_COORDINATORS_BODY,
      response: responses({ 200: CHANGED_COORDINATORS }),
    },
    handler: (request) => {
      const { nodes, voters } = request.body
      request.actNote = [...nodes, ...voters.map((nodeId) => `${nodeId} (voter)`)].join(', ')
      return admin().add(request.body)
    },
  })

  app.route({
    method: 'POST',
    url: '/api/coordinators/remove',
    schema: {
      operationId: 'removeCoordinators',
      summary: 'Demote coordinators to workers',
      tags: TAGS,
      body: REMOVE_COORDINATORS_BODY,
      response: responses({ 200: CHANGED_COORDINATORS }),
    },
    handler: (request) => {
      request.actNote = request.body.nodes.join(', ')
      return admin().remove(request.body)
    },
  })
}
