import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { describe } from '../../base/json/schema-docs.ts'
import { isBuiltInService } from '../../base/services/service-name.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { responses } from '../server/response-schemas.ts'
import { knownProjects } from '../../access/rights/rights.ts'
import { CREATE_PROJECT_BODY } from './requests.ts'

/** The route with which a member takes a new project's name, and becomes its owner. Coordinator only. */
export function registerCreateProjectRoute(app: App, needs: RouteNeeds): void {
  const users = coordinatorPart(needs.people?.admin, needs.membership, 'manage users')

  /** A project gets the services, volumes, secrets and environments whose names start like its own, so none of those may be another's. */
  function isTaken(name: string, owned: readonly string[]): boolean {
    const projects = [
      ...knownProjects(needs),
      ...users()
        .list()
        .flatMap((user) => [...(user.views ?? []), ...(user.services ?? [])]),
      ...(needs.oidc?.projects ?? []),
      // A removed project may have left data.
      ...[...(needs.projects?.owners().values() ?? [])].filter((project) => project !== undefined),
    ]
    const others = [
      ...projects,
      ...(needs.projects?.owners().keys() ?? []),
      ...needs.membership.members().flatMap(({ record }) => record.services.map((service) => service.name)),
      ...(needs.serviceBackups?.list().map((directory) => directory.name) ?? []),
      ...(needs.secrets?.list().map((secret) => secret.name.replace(/\/.*/, '')) ?? []),
    ]
    const startsLike = (longer: string, shorter: string): boolean =>
      /^(?:$|[-_])/.test(longer.slice(shorter.length)) && longer.startsWith(shorter)
    const [parent] = projects.filter((project) => startsLike(name, project)).sort((a, b) => b.length - a.length)
    const isEnvironment = parent !== undefined && owned.includes(parent) && !name.startsWith(`${parent}-preview`)
    return (
      isBuiltInService(name) ||
      (parent !== undefined && !isEnvironment) ||
      others.some((other) => startsLike(other, name))
    )
  }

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
      const {
        body: { name },
        caller,
        rights,
      } = request
      if (caller.kind !== 'person' || !rights.isMember)
        throw new RpcError(
          'P2P_RPC_INVALID_PARAMS',
          'You have a role in the whole cluster, so a first deploy creates the project. Run p2p deploy',
        )
      if (!rights.grant?.creates)
        throw new RpcError(
          'P2P_RPC_ACCESS_DENIED',
          `${caller.name} cannot create projects. An admin can allow it with the option --create-projects of p2p users set-role`,
        )
      await users().addCreated(caller.name, name, () => {
        if (!isTaken(name, rights.grant?.owns ?? [])) return
        throw new RpcError(
          'P2P_DEPLOY_REFUSED',
          `The name ${name} is taken, or could be confused with a project, environment, service or secret that exists. Choose a name that starts differently`,
        )
      })
      request.actNote = name
      return reply.code(204).send(undefined)
    },
  })
}
