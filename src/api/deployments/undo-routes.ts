import { z } from 'zod'
import { projectRequests } from '../../access/projects/project-requests.ts'
import { undoOf } from '../../access/projects/undo-requests.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { PROJECT, PROJECT_UNDO } from '../../deploy/contract/project-schemas.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { responses } from '../server/response-schemas.ts'
import { ROLLBACK_PROJECT_QUERY, UNDO_BODY } from './requests.ts'

const COMMON = { tags: ['deployments'], params: z.object({ project: PROJECT_NAME }) }

/** Routes that undo one revision of a project. Coordinator only. */
export function registerUndoRoutes(app: App, needs: RouteNeeds): void {
  const { shownPlan, deploy } = projectRequests(needs)

  app.route({
    method: 'GET',
    url: '/api/projects/:project/undo',
    schema: {
      ...COMMON,
      operationId: 'previewUndo',
      summary: 'Preview what undoing a revision would change and why it might be rejected',
      querystring: ROLLBACK_PROJECT_QUERY,
      response: responses({ 200: PROJECT_UNDO }),
    },
    handler: async ({ params: { project }, query, rights }) => {
      const choice = { revision: query.revision, force: query.force === 'true' }
      const { revision, request } = undoOf(needs, project, { ...choice, actor: 'user' }, rights)
      return toSnakeCase({ revision, plan: await shownPlan(request, rights), prunes: request.prune === true })
    },
  })

  app.route({
    method: 'POST',
    url: '/api/projects/:project/undo',
    schema: {
      ...COMMON,
      operationId: 'undoRevision',
      summary: "Undo a revision's change of code, variables or secrets",
      description: 'Deploy tokens and agents can undo only what a rollback would.',
      body: UNDO_BODY,
      response: responses({ 202: PROJECT }),
    },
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
