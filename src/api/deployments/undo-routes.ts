import { z } from 'zod'
import { projectRequests } from '../../access/projects/project-requests.ts'
import { undoOf } from '../../access/projects/undo-requests.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { PROJECT, PROJECT_UNDO } from '../../deploy/contract/project-schemas.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'
import { ROLLBACK_PROJECT_QUERY, UNDO_BODY } from './requests.ts'

const PARAMS = z.object({ project: PROJECT_NAME })

/** Routes that undo one revision of a project. Coordinator only. */
export function registerUndoRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const { shownPlan, deploy } = projectRequests(needs)

  route('GET /api/projects/{project}/undo', {
    operationId: 'previewUndo',
    summary: 'Preview what undoing a revision would change and why it might be rejected',
    params: PARAMS,
    querystring: ROLLBACK_PROJECT_QUERY,
    response: { 200: PROJECT_UNDO },
    handler: async ({ params: { project }, query, rights }) => {
      const choice = { revision: query.revision, force: query.force === 'true' }
      const { revision, request } = undoOf(needs, project, { ...choice, actor: 'user' }, rights)
      return toSnakeCase({ revision, plan: await shownPlan(request, rights), prunes: request.prune === true })
    },
  })

  route('POST /api/projects/{project}/undo', {
    operationId: 'undoRevision',
    summary: "Undo a revision's change of code, variables or secrets",
    description: 'Deploy tokens and agents can undo only what a rollback would.',
    params: PARAMS,
    body: UNDO_BODY,
    response: { 202: PROJECT },
    handler: async (incoming, reply) => {
      const { params, body, rights } = incoming
      const { revision, request } = undoOf(needs, params.project, { ...body, actor: 'user' }, rights)
      incoming.actNote = `revision ${revision.number}`

      // Only an agent's change is stored as a proposal, and its undo is always a rollback.
      const change = { rollbackTo: request.rollback?.to ?? revision.number }
      return reply.code(202).send(toSnakeCase(await deploy(change, request, incoming)))
    },
  })
}
