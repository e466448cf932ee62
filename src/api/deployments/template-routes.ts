import { principalLabel } from '../../base/cluster/identity.ts'
import {
  CATALOGUE,
  CATALOGUE_REQUEST,
  RENDERED_TEMPLATE,
  TEMPLATE_PROJECT,
  TEMPLATE_REQUEST,
  TEMPLATES,
} from '../../templates/contract/templates.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'

/** Routes for the templates of new projects. Coordinator only. */
export function registerTemplateRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const templates = coordinatorPart(needs.templates, needs.membership, 'provide templates')

  route('GET /api/templates', {
    operationId: 'listTemplates',
    summary: 'List the built-in templates, and those of the connected catalogue',
    response: { 200: TEMPLATES },
    handler: () => templates().list(),
  })

  route('POST /api/templates/render', {
    operationId: 'renderTemplate',
    summary: "Return a template's files with new secrets, and store nothing",
    body: TEMPLATE_REQUEST,
    response: { 200: RENDERED_TEMPLATE },
    handler: ({ body }) => templates().render(body),
  })

  route('POST /api/templates/projects', {
    operationId: 'createProjectFromTemplate',
    summary: 'Create a project from a template',
    description: 'Stores its secrets and files. Nothing runs until its plan is approved, like that of a push.',
    body: TEMPLATE_REQUEST,
    response: { 200: TEMPLATE_PROJECT },
    handler: async (request) => {
      const created = await templates().create(request.body, principalLabel(request.caller))
      request.actNote = `${request.body.project} from ${request.body.template}`
      return created
    },
  })

  route('PUT /api/templates/catalogue', {
    operationId: 'connectCatalogue',
    summary: 'Connect a catalogue of templates, pinned to one commit',
    body: CATALOGUE_REQUEST,
    response: { 200: CATALOGUE },
    handler: async (request) => {
      const catalogue = await templates().connect(request.body)
      request.actNote = `${catalogue.url} at ${catalogue.commit}`
      return catalogue
    },
  })

  route('DELETE /api/templates/catalogue', {
    operationId: 'disconnectCatalogue',
    summary: 'Disconnect the catalogue. Projects keep their files',
    response: { 204: noBody('Disconnected') },
    handler: async (_, reply) => {
      await templates().disconnect()
      return reply.code(204).send(undefined)
    },
  })
}
