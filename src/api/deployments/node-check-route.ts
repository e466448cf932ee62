import { z } from 'zod'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { DATA_SAFETY_LIST, type DataSafety } from '../../machines/contract/data-safety.ts'
import { NODE_CHECK, PROJECT_CHECK } from '../../machines/contract/node-check.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { responses } from '../server/response-schemas.ts'

export function registerNodeCheckRoute(app: App, needs: RouteNeeds): void {
  const check = coordinatorPart(needs.nodeCheck, needs.membership, 'predict the loss of a node')
  app.route({
    method: 'GET',
    url: '/api/node-check',
    schema: {
      operationId: 'checkNodes',
      summary: 'Predict what the loss of each node would do',
      tags: ['deployments'],
      response: responses({ 200: NODE_CHECK }),
    },
    handler: async () => ({ nodes: await check().run() }),
  })

  app.route({
    method: 'GET',
    url: '/api/data-safety',
    schema: {
      operationId: 'checkData',
      summary: 'List the copies, possible losses and tested restores of all data',
      tags: ['deployments'],
      response: responses({ 200: DATA_SAFETY_LIST }),
    },
    handler: async ({ rights }) => {
      const scope = rights.visible()
      const isVisible = (data: DataSafety): boolean =>
        data.kind === 'tasks' ? scope.hasProject(data.project ?? '') : scope.hasDirectory(data)
      return { data: check().dataSafety().filter(isVisible) }
    },
  })

  app.route({
    method: 'GET',
    url: '/api/projects/:project/loss',
    schema: {
      operationId: 'getProjectLoss',
      summary: 'Predict what the loss of a machine would cost a project',
      tags: ['deployments'],
      params: z.object({ project: PROJECT_NAME }),
      response: responses({ 200: PROJECT_CHECK }),
    },
    handler: async ({ params }) => ({ loss: await check().ofProject(params.project) }),
  })
}
