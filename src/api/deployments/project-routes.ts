import { z } from 'zod'
import { assert } from '../../base/assert.ts'
import { didYouMean } from '../../base/text/did-you-mean.ts'
import { DeployError, RpcError } from '../../base/errors.ts'
import { toCamelCase, toSnakeCase } from '../../base/json/field-names.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { OPERATION } from '../../deploy/contract/operation-schemas.ts'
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
import {
  type ProjectRequest,
  type ProjectStatus,
  requireAccepted,
  type RollbackChoice,
} from '../../deploy/contract/project.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../server/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { responses } from '../server/response-schemas.ts'
import { WATCH_QUERY } from '../server/watch-query.ts'
import { planHosts } from './project-hosts.ts'
import { NUMBER_TEXT, ROLLBACK_PROJECT_BODY, ROLLBACK_PROJECT_QUERY } from './requests.ts'
import { watchDeployments, WATCHED } from './watch-deployments.ts'
import { REVISION_BUILDS } from '../../builds/contract/build.ts'
import { Scope } from '../auth/scope.ts'
import { expectedProjects, type Rights } from '../server/rights.ts'
import { limitsOf } from '../../deploy/contract/rights.ts'

const PARAMS = z.object({ project: PROJECT_NAME })
const tags = ['deployments']
const STARTS = { tags, params: PARAMS, response: responses({ 202: OPERATION }) }
const CONTROLS = [
  ['stop', 'Stop the services of a project, clients first'],
  ['start', 'Start the stopped services of a project, clients last. No job runs because of it'],
  ['restart', 'Restart the services of a project, clients last. No job runs because of it'],
] as const

/** Routes for projects. Coordinator only. */
export function registerProjectRoutes(app: App, needs: RouteNeeds): void {
  const projects = coordinatorPart(needs.projects, needs.membership, 'manage projects')
  const operations = coordinatorPart(needs.operations, needs.membership, 'manage projects')
  const previews = coordinatorPart(needs.previews, needs.membership, 'manage projects')
  const gatewayAdmin = coordinatorPart(needs.gatewayAdmin, needs.membership, 'manage gateways and hosts')

  /** @throws {RpcError} P2P_DEPLOY_UNKNOWN_SERVICE */
  function known(project: string, rights: Rights): ProjectStatus {
    const [found, { hasProject }] = [projects().get(project), rights.visible()]
    if (found && hasProject(project)) return found
    const names = projects()
      .list()
      .map(({ name }) => name)
      .filter(hasProject)
    const meant = didYouMean(project, names)
    const hint = meant === undefined ? `Projects: ${names.join(', ') || 'none'}` : `Did you mean ${meant}?`
    throw new RpcError('P2P_DEPLOY_UNKNOWN_SERVICE', `Project ${project} is not deployed. ${hint}`, { project })
  }

  /** @throws {RpcError} P2P_RPC_ACCESS_DENIED if the caller is limited to other projects */
  function rightsOf(
    project: string,
    rights: Rights,
    preview?: ProjectRequest['preview'],
  ): Pick<ProjectRequest, 'project' | 'rights'> {
    if (!preview) {
      rights.own().requireProject(project, projects().servicesOf(project))
      return { project, rights: rights.toDeploy(project) }
    }
    rights.own().requirePreviews(preview.project)
    // A preview has the same limits whoever deploys it. `confine` completes them.
    return { project, rights: { services: [], expectedProjects: expectedProjects(needs) } }
  }

  function requestOf(project: string, body: z.output<typeof PROJECT_REQUEST>, rights: Rights): ProjectRequest {
    return previews().confine({ ...toCamelCase(body), ...rightsOf(project, rights, body.preview) })
  }

  async function planned(request: ProjectRequest, rights: Rights) {
    const limits = limitsOf(request.rights)
    const scope = new Scope(
      limits && {
        text: rights.own().limits?.text ?? 'A preview is limited to its services',
        isMember: rights.isMember,
        // The project's plan refuses the services that the caller may not add.
        services: [...limits.services, ...request.services.map(({ service }) => service)],
        projects: [request.project],
        previewsOf: request.preview ? [request.preview.project] : [],
      },
    )
    const context = { needs, admin: gatewayAdmin(), rights, scope }
    const plan = async (each: ProjectRequest) => ({
      ...(await planHosts(context, each, await projects().plan(each))),
      request: each,
    })
    return needs.repositories?.plannerOf(principalLabel(rights.caller))?.plan(request, plan) ?? plan(request)
  }

  function rollbackOf(project: string, choice: Pick<RollbackChoice, 'revision' | 'force'>, rights: Rights) {
    return previews().confine(
      projects().rollbackRequest({ ...choice, ...rightsOf(known(project, rights).name, rights) }),
    )
  }

  app.route({
    method: 'GET',
    url: '/api/projects',
    schema: { operationId: 'listProjects', summary: 'List projects', tags, response: responses({ 200: PROJECTS }) },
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

  app.route({
    method: 'GET',
    url: '/api/projects/:project',
    schema: {
      operationId: 'getProject',
      summary: 'Get a project and the progress of its latest deploy',
      description: WATCHED,
      tags,
      params: PARAMS,
      querystring: WATCH_QUERY,
      response: responses({ 200: PROJECT }),
    },
    handler: async ({ params: { project }, query, caller, rights }, reply) => {
      known(project, rights)
      await watchDeployments(needs, query, caller, reply)
      return toSnakeCase(known(project, rights))
    },
  })

  app.route({
    method: 'GET',
    url: '/api/projects/:project/definitions',
    schema: {
      operationId: 'getProjectDefinitions',
      summary: "Get the keys of p2p.yaml from which a project's bundles were made",
      tags,
      params: PARAMS,
      response: responses({ 200: PROJECT_DEFINITIONS }),
    },
    handler: async ({ params: { project }, rights }) => ({
      definitions: toSnakeCase(projects().definitions(known(project, rights).name)),
    }),
  })

  app.route({
    method: 'POST',
    url: '/api/projects/:project/plan',
    schema: {
      operationId: 'planProject',
      summary: 'Preview what deploying a project would change and why it might be rejected',
      tags,
      params: PARAMS,
      body: PROJECT_REQUEST,
      response: responses({ 200: PROJECT_PLAN }),
    },
    handler: async ({ params: { project }, body, rights }) =>
      toSnakeCase((await planned(requestOf(project, body, rights), rights)).plan),
  })

  app.route({
    method: 'PUT',
    url: '/api/projects/:project',
    schema: {
      operationId: 'deployProject',
      summary: 'Deploy the services, secrets and hosts of a project',
      description:
        'Everything is checked before anything changes. Services roll out together, each as soon as its dependencies are healthy. Hosts move, and services are pruned, once all have succeeded.',
      tags,
      params: PARAMS,
      body: PROJECT_REQUEST,
      response: responses({ 202: PROJECT }),
    },
    handler: async (incoming, reply) => {
      const { params, body, caller, rights } = incoming
      const { plan, steps, request } = await planned(requestOf(params.project, body, rights), rights)
      requireAccepted(plan)
      const status = await projects().deploy(request, steps, principalLabel(caller))
      if (body.prune && plan.unlisted.length > 0) incoming.actNote = `prunes ${plan.unlisted.join(', ')}`
      return reply.code(202).send(toSnakeCase(status))
    },
  })

  app.route({
    method: 'GET',
    url: '/api/projects/:project/revisions',
    schema: {
      operationId: 'listRevisions',
      summary: "List a project's revisions",
      tags,
      params: PARAMS,
      response: responses({ 200: REVISIONS }),
    },
    handler: async ({ params: { project }, rights }) => ({
      revisions: toSnakeCase(projects().revisions(known(project, rights).name)),
    }),
  })

  app.route({
    method: 'GET',
    url: '/api/projects/:project/revisions/:revision/builds',
    schema: {
      operationId: 'listBuilds',
      summary: "List a revision's builds, with their logs",
      tags,
      params: PARAMS.extend({ revision: NUMBER_TEXT }),
      response: responses({ 200: REVISION_BUILDS }),
    },
    handler: async ({ params: { project, revision }, rights }) => ({
      builds: toSnakeCase(projects().builds(known(project, rights).name, revision)),
    }),
  })

  app.route({
    method: 'GET',
    url: '/api/projects/:project/rollback',
    schema: {
      operationId: 'previewProjectRollback',
      summary: 'Preview what returning to an earlier revision would change and why it might be rejected',
      tags,
      params: PARAMS,
      querystring: ROLLBACK_PROJECT_QUERY,
      response: responses({ 200: PROJECT_ROLLBACK }),
    },
    handler: async ({ params: { project }, query, rights }) => {
      const request = rollbackOf(project, { revision: query.revision, force: query.force === 'true' }, rights)
      const revisions = projects().revisions(project)
      const revision = revisions.find(({ number }) => number === request.rollback?.to)
      assert(revision, 'a rollback names a revision')
      const withdrawnRelease = revisions.findLast(({ number, undoRelease }) => number > revision.number && undoRelease)
      return toSnakeCase({
        revision,
        withdrawnRelease,
        plan: (await planned(request, rights)).plan,
        prunes: request.prune === true,
      })
    },
  })

  app.route({
    method: 'POST',
    url: '/api/projects/:project/rollback',
    schema: {
      operationId: 'rollbackProject',
      summary: 'Deploy an earlier revision of a project again, with its services and hosts',
      tags,
      params: PARAMS,
      body: ROLLBACK_PROJECT_BODY,
      response: responses({ 202: PROJECT }),
    },
    handler: async (incoming, reply) => {
      const { params, body, caller, rights } = incoming
      const request = rollbackOf(params.project, body ?? {}, rights)
      incoming.actNote = `to revision ${request.rollback?.to}`
      const { plan, steps } = await planned(request, rights)
      requireAccepted(plan, 'rolled back')
      return reply.code(202).send(toSnakeCase(await projects().deploy(request, steps, principalLabel(caller))))
    },
  })

  for (const [kind, summary] of CONTROLS) {
    app.route({
      method: 'POST',
      url: `/api/projects/:project/${kind}`,
      schema: { ...STARTS, operationId: `${kind}Project`, summary },
      handler: async ({ params: { project }, caller, rights }, reply) =>
        reply
          .code(202)
          .send(toSnakeCase(await projects().control(known(project, rights).name, kind, principalLabel(caller)))),
    })
  }

  app.route({
    method: 'POST',
    url: '/api/projects/:project/move',
    schema: {
      ...STARTS,
      operationId: 'moveProject',
      summary: 'Move the services of a project and their data to another node',
      description: 'The groups move one after another. If one fails, those before it move back.',
      body: MOVE_REQUEST,
    },
    handler: async ({ params: { project }, body, caller, rights }, reply) => {
      const operation = await projects().move(known(project, rights).name, toCamelCase(body), principalLabel(caller))
      return reply.code(202).send(toSnakeCase(operation))
    },
  })

  app.route({
    method: 'DELETE',
    url: '/api/projects/:project',
    schema: {
      operationId: 'removeProject',
      summary: 'Remove the services and hosts of a project. Its volumes and secrets are kept',
      tags,
      params: PARAMS,
      response: responses({ 204: z.undefined().register(SCHEMA_DOCS, { description: 'Removed' }) }),
    },
    handler: async ({ params: { project }, caller, rights }, reply) => {
      const { id } = await projects().remove(known(project, rights).name, principalLabel(caller))
      const { state, message = '' } = await operations().ended(id)
      if (state === 'failed') throw new DeployError('P2P_DEPLOY_REFUSED', message, { project })
      return reply.code(204).send(undefined)
    },
  })
}
