import { z } from 'zod'
import { toCamelCase, toSnakeCase } from '../../base/json/field-names.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import {
  ALLOW_PREVIEWS,
  PREVIEW,
  PREVIEW_NAME,
  PREVIEW_SETTINGS,
  PREVIEWS,
} from '../../pushes/contract/preview-schemas.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { HIDDEN } from '../../access/rights/hide-names.ts'

const PARAMS = z.object({ project: PROJECT_NAME })

/** Routes for previews, which are deployed like any project. Coordinator only. */
export function registerPreviewRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const previews = coordinatorPart(needs.previews, needs.membership, 'manage previews')

  route('GET /api/previews', {
    operationId: 'listPreviews',
    summary: 'List previews, and the settings of the projects that may have them',
    response: { 200: PREVIEWS },
    handler: async ({ rights }) => {
      const permit = rights.visible()
      const settings = previews()
        .settings()
        .filter(({ project }) => permit.hasPreviewsOf(project))
      return toSnakeCase({
        previews: previews()
          .list()
          .filter(({ runsAs }) => permit.hasProject(runsAs)),
        settings: settings.map((each) =>
          each.seed === undefined || !rights.viewsAsMember || permit.hasProject(each.seed)
            ? each
            : { ...each, seed: HIDDEN },
        ),
      })
    },
  })

  route('PUT /api/previews/{project}', {
    operationId: 'allowPreviews',
    summary: 'Allow previews of a project, or replace their settings',
    description: 'The project need not be deployed. Without `is_public`, existing previews get a login too.',
    params: PARAMS,
    body: ALLOW_PREVIEWS,
    response: { 200: PREVIEW_SETTINGS },
    handler: async (request) => {
      const { params, body, caller } = request
      const settings = { ...params, ...toCamelCase(body) }
      const seed = body.seed === undefined ? [] : [`seeded from ${body.seed}`]
      const risks = body.without_sandbox ? ['without a sandbox'] : []
      request.actNote = [...body.hosts, body.is_public ? 'public' : 'with a login', ...seed, ...risks].join(', ')
      await previews().allow(settings, principalLabel(caller))
      return toSnakeCase(settings)
    },
  })

  route('DELETE /api/previews/{project}', {
    operationId: 'disallowPreviews',
    summary: "Refuse further deploys of a project's previews. They stay until they are removed or expire",
    params: PARAMS,
    response: { 204: noBody('Disallowed') },
    handler: async ({ params: { project } }, reply) => {
      await previews().disallow(project)
      return reply.code(204).send(undefined)
    },
  })

  route('DELETE /api/previews/{project}/{name}', {
    operationId: 'removePreview',
    summary: 'Delete a preview with its data, secrets and hosts',
    description: 'It is listed in the state `removing` until every node has deleted its files.',
    params: PARAMS.extend({ name: PREVIEW_NAME }),
    response: { 202: PREVIEW },
    handler: async ({ params: { project, name }, caller, rights }, reply) => {
      rights.own().requirePreview({ project, name })
      return reply
        .code(202)
        .send(toSnakeCase(await previews().remove(project, name, principalLabel(caller), rights.isAgent)))
    },
  })
}
