import { z } from 'zod'
import { deletionRequest } from '../../access/projects/project-belongings.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { DELETION_PLAN, DELETION_REQUEST } from '../../deploy/contract/project-deletion.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'

const SHARED = {
  params: z.object({ project: PROJECT_NAME }),
  response: { 200: DELETION_PLAN },
}

/** The routes that delete a project for good. Coordinator only. */
export function registerDeleteProjectRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const deletions = coordinatorPart(needs.deletions, needs.membership, 'manage projects')

  route('GET /api/projects/{project}/deletion', {
    ...SHARED,
    operationId: 'planProjectDeletion',
    summary: 'Preview what deleting a project would delete and keep',
    handler: async ({ params: { project }, rights }) =>
      rights.withoutForeignNames(await deletions().plan(deletionRequest(needs, rights, project))),
  })

  route('POST /api/projects/{project}/deletion', {
    ...SHARED,
    operationId: 'deleteProject',
    summary: 'Delete a project with its data, secrets, previews and access, and free its name',
    description: 'Its backups are kept for the admins. If the deletion is interrupted, repeat the request.',
    body: DELETION_REQUEST,
    handler: async (incoming) => {
      const { params, body, rights } = incoming
      const deletesData = body.delete_data === true
      if (deletesData) incoming.actNote = 'with its data'
      return deletions().delete(deletionRequest(needs, rights, params.project), { deletesData })
    },
  })
}
