import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { CREATE_PROJECT_BODY } from './requests.ts'
import { createProject } from '../../access/projects/create-project.ts'

/** The route with which a member takes a new project's name, and becomes its owner. Coordinator only. */
export function registerCreateProjectRoute(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')

  route('POST /api/projects', {
    operationId: 'createProject',
    summary: 'Create a project, and become its owner',
    description: 'For a member whom an admin lets create projects. Other users create a project with its first deploy.',
    body: CREATE_PROJECT_BODY,
    response: { 204: noBody('Created') },
    handler: async (request, reply) => {
      const { name } = request.body
      await createProject(needs, request.rights, name)
      request.actNote = name
      return reply.code(204).send(undefined)
    },
  })
}
