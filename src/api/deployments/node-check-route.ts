import { z } from 'zod'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { DATA_SAFETY_LIST, type DataSafety } from '../../machines/contract/data-safety.ts'
import { NODE_CHECK, PROJECT_CHECK } from '../../machines/contract/node-check.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'

export function registerNodeCheckRoute(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const check = coordinatorPart(needs.nodeCheck, needs.membership, 'predict the loss of a node')
  route('GET /api/node-check', {
    operationId: 'checkNodes',
    summary: 'Predict what the loss of each node would do',
    response: { 200: NODE_CHECK },
    handler: async () => ({ nodes: await check().run() }),
  })

  route('GET /api/data-safety', {
    operationId: 'checkData',
    summary: 'List the copies, possible losses and tested restores of all data',
    response: { 200: DATA_SAFETY_LIST },
    handler: async ({ rights }) => {
      const permit = rights.visible()
      const isVisible = (data: DataSafety): boolean =>
        data.kind === 'tasks' ? permit.hasProject(data.project ?? '') : permit.hasDirectory(data)
      return { data: check().dataSafety().filter(isVisible) }
    },
  })

  route('GET /api/projects/{project}/loss', {
    operationId: 'getProjectLoss',
    summary: 'Predict what the loss of a machine would cost a project',
    params: z.object({ project: PROJECT_NAME }),
    response: { 200: PROJECT_CHECK },
    handler: async ({ params }) => ({ loss: await check().ofProject(params.project) }),
  })
}
