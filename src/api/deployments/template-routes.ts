import { z } from 'zod'
import { principalLabel } from '../../base/cluster/identity.ts'
import { describe } from '../../base/json/schema-docs.ts'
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
import { responses } from '../server/response-schemas.ts'

const tags = ['deployments']

/** Routes for the templates of new projects. Coordinator only. */
export function registerTemplateRoutes(app: App, needs: RouteNeeds): void {
  const templates = coordinatorPart(needs.templates, needs.membership, 'provide templates')

  app.route({
    method: 'GET',
    url: '/api/templates',
    schema: {
      operationId: 'listTemplates',
      summary: 'List the built-in templates, and those of the connected catalogue',
      tags,
      response: responses({ 200: TEMPLATES }),
    },
    handler: () => templates().list(),
  })

  app.route({
    method: 'POST',
    url: '/api/templates/render',
    schema: {
      operationId: 'renderTemplate',
      summary: "Return a template's files with new secrets, and store nothing",
      tags,
      body: TEMPLATE_REQUEST,
      response: responses({ 200: RENDERED_TEMPLATE }),
    },
    handler: ({ body }) => templates().render(body),
  })

  app.route({
    method: 'POST',
    url: '/api/templates/projects',
    schema: {
      operationId: 'createProjectFromTemplate',
      summary: 'Create a project from a template',
      description: 'Stores its secrets and files. Nothing runs until its plan is approved, like that of a push.',
      tags,
      body: TEMPLATE_REQUEST,
      response: responses({ 200: TEMPLATE_PROJECT }),
    },
    handler: async (request) => {
      const created = await templates().create(request.body, principalLabel(request.caller))
      request.actNote = `${request.body.project} from ${request.body.template}`
      return created
    },
  })

  app.route({
    method: 'PUT',
    url: '/api/templates/catalogue',
    schema: {
      operationId: 'connectCatalogue',
      summary: 'Connect a catalogue of templates, pinned to one commit',
      tags,
      body: CATALOGUE_REQUEST,
      response: responses({ 200: CATALOGUE }),
    },
    handler: async (request) => {
      const catalogue = await templates().connect(request.body)
      request.actNote = `${catalogue.url} at ${catalogue.commit}`
      return catalogue
    },
  })

  app.route({
    method: 'DELETE',
    url: '/api/templates/catalogue',
    schema: {
      operationId: 'disconnectCatalogue',
      summary: 'Disconnect the catalogue. Projects keep their files',
      tags,
      response: responses({ 204: describe(z.undefined(), 'Disconnected') }),
    },
    handler: async (_, reply) => {
      await templates().disconnect()
      return reply.code(204).send(undefined)
    },
  })
}
