import { z } from 'zod'
import { assert } from '../../base/assert.ts'
import { DeployError } from '../../base/errors.ts'
import { toCamelCase, toSnakeCase } from '../../base/json/field-names.ts'
import { ACCESS_CHANGE, ACCESS_STATUS } from '../../deploy/contract/project-access.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { OPERATION } from '../../deploy/contract/operation-schemas.ts'
import { LIMITS_CHANGE, LIMITS_STATUS } from '../../deploy/contract/limit-schemas.ts'
import { MOVE_REQUEST, PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import {
  PROJECT,
  PROJECT_DEFINITIONS,
  PROJECT_PLAN,
  PROJECT_REQUEST,
  PROJECT_ROLLBACK,
  PROJECTS,
  REVISIONS,
} from '../../deploy/contract/project-schemas.ts'
import { TRIAL } from '../../deploy/contract/trial.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { WATCH_QUERY } from '../server/watch-query.ts'
import { projectRequests } from '../../access/projects/project-requests.ts'
import { NUMBER_TEXT, ROLLBACK_PROJECT_BODY, ROLLBACK_PROJECT_QUERY } from './requests.ts'
import { watchDeployments, WATCHED } from './watch-deployments.ts'
import { REVISION_BUILDS } from '../../builds/contract/build.ts'
import { registerUndoRoutes } from './undo-routes.ts'
import { registerUpdateRoutes } from './update-routes.ts'

const PARAMS = z.object({ project: PROJECT_NAME })
const STARTS = { params: PARAMS, response: { 202: OPERATION } }
const CONTROLS = [
  ['stop', 'Stop the services of a project, clients first'],
  ['start', 'Start the stopped services of a project, clients last. No job runs because of it'],
  ['restart', 'Restart the services of a project, clients last. No job runs because of it'],
] as const

/** Routes for projects. Coordinator only. */
export function registerProjectRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const projects = coordinatorPart(needs.projects, needs.membership, 'manage projects')
  const operations = coordinatorPart(needs.operations, needs.membership, 'manage projects')
  const trials = coordinatorPart(needs.trials, needs.membership, 'manage projects')
  const { known, requestOf, rollbackOf, shownPlan, deploy } = projectRequests(needs)

  route('GET /api/projects', {
    operationId: 'listProjects',
    summary: 'List projects',
    response: { 200: PROJECTS },
    handler: async ({ rights }) => {
      const { hasProject } = rights.visible()
      return {
        projects: toSnakeCase(
          projects()
            .list()
            .filter(({ name }) => hasProject(name)),
        ),
      }
    },
  })

  route('GET /api/projects/{project}', {
    operationId: 'getProject',
    summary: 'Get a project and the progress of its latest deploy',
    description: WATCHED,
    params: PARAMS,
    querystring: WATCH_QUERY,
    response: { 200: PROJECT },
    handler: async ({ params: { project }, query, caller, rights }, reply) => {
      known(project, rights)
      await watchDeployments(needs, query, caller, reply)
      return toSnakeCase(known(project, rights))
    },
  })

  route('GET /api/projects/{project}/limits', {
    operationId: 'getProjectLimits',
    summary: "Get a project's limits, and what it and its previews use",
    params: PARAMS,
    response: { 200: LIMITS_STATUS },
    handler: async ({ params: { project }, rights }) => {
      if (!projects().limits.has(project)) known(project, rights)
      return toSnakeCase(await projects().limits.status(project))
    },
  })

  route('POST /api/projects/{project}/limits', {
    operationId: 'limitProject',
    summary: 'Set, change or lift the limits of a project',
    description: 'Null lifts a limit, and an omitted one is kept. A limit below the present use stops nothing.',
    params: PARAMS,
    body: LIMITS_CHANGE,
    response: { 200: LIMITS_STATUS },
    handler: async (incoming) => {
      const { params, body, caller } = incoming
      incoming.actNote = Object.entries(body)
        .map(([name, limit]) => `${name} ${limit ?? 'none'}`)
        .join(', ')
      return toSnakeCase(await projects().limits.change(params.project, toCamelCase(body), principalLabel(caller)))
    },
  })

  route('GET /api/projects/{project}/access', {
    operationId: 'getProjectAccess',
    summary: "Get what a project's code may reach, and its recent calls to other projects",
    params: PARAMS,
    response: { 200: ACCESS_STATUS },
    handler: async ({ params: { project }, rights }) =>
      toSnakeCase(projects().access.status(known(project, rights).name)),
  })

  route('POST /api/projects/{project}/access', {
    operationId: 'changeProjectAccess',
    summary: "Let a project's code reach other projects or services, or withdraw that",
    description: 'It takes effect within seconds, and restarts nothing.',
    params: PARAMS,
    body: ACCESS_CHANGE,
    response: { 200: ACCESS_STATUS },
    handler: async (incoming) => {
      const { params, body, caller, rights } = incoming
      const { name } = known(params.project, rights)
      incoming.actNote = Object.entries(body)
        .map(([action, names]) => `${action} ${names.join(', ')}`)
        .join('; ')
      return toSnakeCase(await projects().access.change(name, body, principalLabel(caller)))
    },
  })

  route('GET /api/projects/{project}/definitions', {
    operationId: 'getProjectDefinitions',
    summary: "Get the keys of p2p.yaml from which a project's bundles were made",
    params: PARAMS,
    response: { 200: PROJECT_DEFINITIONS },
    handler: async ({ params: { project }, rights }) => ({
      definitions: toSnakeCase(projects().definitions(known(project, rights).name)),
    }),
  })

  route('POST /api/projects/{project}/plan', {
    operationId: 'planProject',
    summary: 'Preview what deploying a project would change and why it might be rejected',
    params: PARAMS,
    body: PROJECT_REQUEST,
    response: { 200: PROJECT_PLAN },
    handler: async ({ params: { project }, body, rights }) =>
      toSnakeCase(await shownPlan(requestOf(project, toCamelCase(body), rights), rights)),
  })

  route('PUT /api/projects/{project}', {
    operationId: 'deployProject',
    summary: 'Deploy the services, secrets and hosts of a project',
    description:
      'Everything is checked before anything changes. Services roll out together, each as soon as its dependencies are healthy. Hosts move, and services are pruned, once all have succeeded. For an agent, it stores a proposal and responds with `P2P_DEPLOY_NEEDS_APPROVAL`.',
    params: PARAMS,
    body: PROJECT_REQUEST,
    response: { 202: PROJECT },
    handler: async (incoming, reply) => {
      const body = toCamelCase(incoming.body)
      const status = await deploy({ deploy: body }, requestOf(incoming.params.project, body, incoming.rights), incoming)
      return reply.code(202).send(toSnakeCase(status))
    },
  })

  route('GET /api/projects/{project}/revisions', {
    operationId: 'listRevisions',
    summary: "List a project's revisions",
    params: PARAMS,
    response: { 200: REVISIONS },
    handler: async ({ params: { project }, rights }) => ({
      revisions: toSnakeCase(projects().revisions(known(project, rights).name)),
    }),
  })

  route('GET /api/projects/{project}/revisions/{revision}/builds', {
    operationId: 'listBuilds',
    summary: "List a revision's builds, with their logs",
    params: PARAMS.extend({ revision: NUMBER_TEXT }),
    response: { 200: REVISION_BUILDS },
    handler: async ({ params: { project, revision }, rights }) => ({
      builds: toSnakeCase(projects().builds(known(project, rights).name, revision)),
    }),
  })

  route('GET /api/projects/{project}/revisions/{revision}/trial', {
    operationId: 'getTrial',
    summary: "Get what a revision's trial has found so far",
    params: PARAMS.extend({ revision: NUMBER_TEXT }),
    response: { 200: TRIAL },
    handler: async ({ params: { project, revision }, rights }) => {
      const { name } = known(project, rights)
      const outlook = await trials().outlook(name, revision)
      const found = projects()
        .revisions(name)
        .find(({ number }) => number === revision)
      // A deploy reports its pages with its rollouts, and does not fail for one that has never worked.
      const failedTrial = found?.failedTrial?.isOfPage ? undefined : found?.failedTrial
      if (found) return toSnakeCase({ revision, failedTrial, ...outlook })

      const message = `${name} has no revision ${revision}. List its revisions with: p2p history ${name}`
      throw new DeployError('P2P_DEPLOY_NO_EARLIER', message, { project })
    },
  })

  route('GET /api/projects/{project}/rollback', {
    operationId: 'previewProjectRollback',
    summary: 'Preview what returning to an earlier revision would change and why it might be rejected',
    params: PARAMS,
    querystring: ROLLBACK_PROJECT_QUERY,
    response: { 200: PROJECT_ROLLBACK },
    handler: async ({ params: { project }, query, rights }) => {
      const request = rollbackOf(project, { revision: query.revision, force: query.force === 'true' }, rights)
      const revisions = projects().revisions(project)
      const revision = revisions.find(({ number }) => number === request.rollback?.to)
      assert(revision, 'a rollback names a revision')
      const withdrawnRelease = revisions.findLast(({ number, undoRelease }) => number > revision.number && undoRelease)
      return toSnakeCase({
        revision,
        withdrawnRelease,
        plan: await shownPlan(request, rights),
        prunes: request.prune === true,
      })
    },
  })

  route('POST /api/projects/{project}/rollback', {
    operationId: 'rollbackProject',
    summary: 'Deploy an earlier revision of a project again, with its services and hosts',
    params: PARAMS,
    body: ROLLBACK_PROJECT_BODY,
    response: { 202: PROJECT },
    handler: async (incoming, reply) => {
      const { params, body, rights } = incoming
      const request = rollbackOf(params.project, body ?? {}, rights)
      assert(request.rollback, 'a rollback names a revision')
      incoming.actNote = `to revision ${request.rollback.to}`
      return reply.code(202).send(toSnakeCase(await deploy({ rollbackTo: request.rollback.to }, request, incoming)))
    },
  })

  registerUndoRoutes(app, needs)
  registerUpdateRoutes(app, needs)

  for (const [kind, summary] of CONTROLS) {
    route(`POST /api/projects/{project}/${kind}`, {
      ...STARTS,
      operationId: `${kind}Project`,
      summary,
      handler: async ({ params: { project }, caller, rights }, reply) =>
        reply
          .code(202)
          .send(toSnakeCase(await projects().control(known(project, rights).name, kind, principalLabel(caller)))),
    })
  }

  route('POST /api/projects/{project}/move', {
    ...STARTS,
    operationId: 'moveProject',
    summary: 'Move the services of a project and their data to another node',
    description: 'The groups move one after another. If one fails, those before it move back.',
    body: MOVE_REQUEST,
    handler: async ({ params: { project }, body, caller, rights }, reply) => {
      const operation = await projects().move(known(project, rights).name, toCamelCase(body), principalLabel(caller))
      return reply.code(202).send(toSnakeCase(operation))
    },
  })

  route('DELETE /api/projects/{project}', {
    operationId: 'removeProject',
    summary: 'Remove the services and hosts of a project. Its volumes and secrets are kept',
    params: PARAMS,
    response: { 204: noBody('Removed') },
    handler: async ({ params: { project }, caller, rights }, reply) => {
      const { id } = await projects().remove(known(project, rights).name, principalLabel(caller))
      const { state, message = '' } = await operations().ended(id)
      if (state === 'failed') throw new DeployError('P2P_DEPLOY_REFUSED', message, { project })
      return reply.code(204).send(undefined)
    },
  })
}
