import { z } from 'zod'
import { toCamelCase, toSnakeCase } from '../../base/json/field-names.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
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
import { responses } from '../server/response-schemas.ts'
import { HIDDEN } from '../../access/rights/hide-names.ts'

const PARAMS = z.object({ project: PROJECT_NAME })
const tags = ['deployments']

/** Routes for previews, which are deployed like any project. Coordinator only. */
export function registerPreviewRoutes(app: App, needs: RouteNeeds): void {
  const previews = coordinatorPart(needs.previews, needs.membership, 'manage previews')

  app.route({
    method: 'GET',
    url: '/api/previews',
    schema: {
      operationId: 'listPreviews',
      summary: 'List previews, and the settings of the projects that may have them',
      tags,
      response: responses({ 200: PREVIEWS }),
    },
    handler: async ({ rights }) => {
      const scope = rights.visible()
      const settings = previews()
        .settings()
        .filter(({ project }) => scope.hasPreviewsOf(project))
      return toSnakeCase({
        previews: previews()
          .list()
          .filter(({ runsAs }) => scope.hasProject(runsAs)),
        settings: settings.map((each) =>
          each.seed === undefined || !rights.viewsAsMember || scope.hasProject(each.seed)
            ? each
            : { ...each, seed: HIDDEN },
        ),
      })
    },
  })

  app.route({
    method: 'PUT',
    url: '/api/previews/:project',
    schema: {
      operationId: 'allowPreviews',
      summary: 'Allow previews of a project, or replace their settings',
      description: 'The project need not be deployed. Without `is_public`, existing previews get a login too.',
      tags,
      params: PARAMS,
      body: ALLOW_PREVIEWS,
      response: responses({ 200: PREVIEW_SETTINGS }),
    },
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

  app.route({
    method: 'DELETE',
    url: '/api/previews/:project',
    schema: {
      operationId: 'disallowPreviews',
      summary: "Refuse further deploys of a project's previews. They stay until they are removed or expire",
      tags,
      params: PARAMS,
      response: responses({ 204: z.undefined().register(SCHEMA_DOCS, { description: 'Disallowed' }) }),
    },
    handler: async ({ params: { project } }, reply) => {
      await previews().disallow(project)
      return reply.code(204).send(undefined)
    },
  })

  app.route({
    method: 'DELETE',
    url: '/api/previews/:project/:name',
    schema: {
      operationId: 'removePreview',
      summary: 'Delete a preview with its data, secrets and hosts',
      description: 'It is listed in the state `removing` until every node has deleted its files.',
      tags,
      params: PARAMS.extend({ name: PREVIEW_NAME }),
      response: responses({ 202: PREVIEW }),
    },
    handler: async ({ params: { project, name }, caller, rights }, reply) => {
      rights.own().requirePreview({ project, name })
      return reply
        .code(202)
        .send(toSnakeCase(await previews().remove(project, name, principalLabel(caller), rights.isAgent)))
    },
  })
}
