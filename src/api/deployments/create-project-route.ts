import { z } from 'zod'
import { describe } from '../../base/json/schema-docs.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { responses } from '../server/response-schemas.ts'
import { CREATE_PROJECT_BODY } from './requests.ts'
import { createProject } from '../../access/projects/create-project.ts'

/** The route with which a member takes a new project's name, and becomes its owner. Coordinator only. */
export function registerCreateProjectRoute(app: App, needs: RouteNeeds): void {
  app.route({
    method: 'POST',
    url: '/api/projects',
    schema: {
      operationId: 'createProject',
      summary: 'Create a project, and become its owner',
      description:
        'For a member whom an admin lets create projects. Other users create a project with its first deploy.',
      tags: ['deployments'],
      body: CREATE_PROJECT_BODY,
      response: responses({ 204: describe(z.undefined(), 'Created') }),
    },
    handler: async (request, reply) => {
      const { name } = request.body
      await createProject(needs, request.rights, name)
      request.actNote = name
      return reply.code(204).send(undefined)
    },
  })
}
