import { z } from 'zod'
import { principalLabel } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import { toCamelCase, toSnakeCase } from '../../base/json/field-names.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import {
  type ListedVariable,
  PROJECT_VARIABLES,
  type ProjectVariables,
  VARIABLES_CHANGE,
  VARIABLES_RESULT,
} from '../../deploy/contract/project-variables.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'
import { knownProjects } from '../../access/rights/rights.ts'
import { requireSettable } from '../../access/projects/secret-rights.ts'

const PARAMS = z.object({ project: PROJECT_NAME })
const NOTE_LENGTH_MAX = 500

/** Routes for the variables of a project. Coordinator only. */
export function registerVariableRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const projects = coordinatorPart(needs.projects, needs.membership, 'manage projects')
  const secrets = coordinatorPart(needs.secrets, needs.membership, 'store secrets')

  function variablesOf(project: string): ProjectVariables {
    if (projects().get(project) ?? knownProjects(needs).includes(project)) return projects().variables
    const message = `Project ${project} was not found. Deploy it or connect its repository first`
    throw new RpcError('P2P_DEPLOY_UNKNOWN_SERVICE', message, { project })
  }

  route('GET /api/projects/{project}/variables', {
    operationId: 'listProjectVariables',
    summary: "List the environment variables of a project's services, and where each comes from",
    params: PARAMS,
    response: { 200: PROJECT_VARIABLES },
    handler: async ({ params: { project }, rights }) => {
      const { variables, forPreviews } = variablesOf(project).list(project)
      const showsValues = rights.may('GET /api/deployments/{service}/env') && rights.own().hasProject(project)
      const visible = (each: ListedVariable): ListedVariable => (showsValues ? each : { ...each, value: undefined })
      return toSnakeCase({ variables: variables.map(visible), forPreviews: forPreviews.map(visible) })
    },
  })

  route('POST /api/projects/{project}/variables', {
    operationId: 'changeProjectVariables',
    summary: 'Set or remove variables of a project, which outlive its deploys and rollbacks',
    description: 'Each service that gets one restarts once. If one of them fails, the whole change is undone.',
    params: PARAMS,
    body: VARIABLES_CHANGE,
    response: { 200: VARIABLES_RESULT },
    handler: async (request) => {
      const { params, body, caller, rights } = request
      const { project } = params
      const authorise = (names: readonly string[]): void => requireSettable(needs, rights, secrets().list(names), names)
      const change = { ...toCamelCase(body), project, rights: rights.toDeploy(project), authorise }
      const variables = body.create ? projects().variables : variablesOf(project)
      const result = await variables.change(change, principalLabel(caller))
      request.actNote = cutText(
        `${body.dry_run ? 'dry run: ' : ''}${body.for_previews ? 'for previews: ' : ''}${result.changed.join(', ')}`,
        NOTE_LENGTH_MAX,
      )
      return toSnakeCase(result)
    },
  })
}
