import { didYouMean } from '../../base/text/did-you-mean.ts'
import {
  DEPLOYMENT_HISTORY,
  DEPLOYMENT_VARIABLES,
  DEPLOYMENTS,
  LATEST_ROLLOUT,
} from '../../deploy/contract/api-schemas.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { planServiceHosts } from '../../gateway/hosts/index.ts'
import { OPERATION } from '../../deploy/contract/operation-schemas.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import { type Deployment, type DeployRequest, visibleDeployment } from '../../deploy/contract/deployment.ts'
import {
  DEPLOY_PLAN,
  DEPLOY_REQUEST,
  DEPLOYMENT_STATUS,
  MOVE_REQUEST,
  ROLLOUT,
  SERVICE_NAME,
} from '../../deploy/contract/deployment-schemas.ts'
import { ROLLBACK_PREVIEW } from '../../deploy/contract/rollback.ts'
import type { App } from '../server/fastify-app.ts'
import { toCamelCase, toSnakeCase } from '../../base/json/field-names.ts'
import type { FailedTrial } from '../../deploy/contract/trial.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { rolloutEvents } from './rollout-stream.ts'
import { watchDeployments, WATCHED } from './watch-deployments.ts'
import { WATCH_QUERY } from '../server/watch-query.ts'
import { responses, bodyOf } from '../server/response-schemas.ts'
import {
  DEPLOYMENTS_QUERY,
  ROLLBACK_DEPLOYMENT_BODY,
  ROLLBACK_PREVIEW_QUERY,
  ROUTE_SERVICE_BODY,
  SCALE_DEPLOYMENT_BODY,
  START_QUERY,
} from './requests.ts'
import type { Rights } from '../../access/rights/rights.ts'
import { hostScope } from '../../access/hosts/host-rights.ts'
import { hostPlanNeeds } from '../../access/hosts/deploy-hosts.ts'
import { rightsOver } from '../../access/projects/service-rights.ts'

const SERVICE = z.object({ service: SERVICE_NAME })
const tags = ['deployments']

/** Routes for deployments. Coordinator only. The logic is in the orchestrator. */
export function registerDeploymentRoutes(app: App, needs: RouteNeeds): void {
  const { membership } = needs
  const api = coordinatorPart(needs.deployments, membership, 'manage deployments')
  /** Like `api`, but throws if the service is not deployed. */
  const apiFor = (service: string): Orchestrator => {
    const deployments = api()
    requireDeployed(deployments, service)
    return deployments
  }
  registerReadRoutes(app, needs, { api, apiFor })
  registerDeployRoutes(app, needs, api)
  registerChangeRoutes(app, needs, apiFor)
}

interface Access {
  api: () => Orchestrator
  apiFor: (service: string) => Orchestrator
}

/** @throws {RpcError} P2P_DEPLOY_UNKNOWN_SERVICE, with a suggestion if a similar name exists */
function requireDeployed(deployments: Orchestrator, service: string): void {
  if (deployments.list([service]).length > 0) return
  const known = [...deployments.wanted().keys()]
  const meant = didYouMean(service, known)
  const hint = meant === undefined ? `Deployed services: ${known.join(', ') || 'none'}` : `Did you mean ${meant}?`
  throw new RpcError('P2P_DEPLOY_UNKNOWN_SERVICE', `Service ${service} is not deployed. ${hint}`, {
    service,
    ...(meant !== undefined && { meant }),
  })
}

function registerReadRoutes(app: App, needs: RouteNeeds, { api, apiFor }: Access): void {
  const { watchers } = needs

  app.route({
    method: 'GET',
    url: '/api/deployments',
    schema: {
      operationId: 'listDeployments',
      summary: 'List the desired and actual state of all deployments',
      description: WATCHED,
      tags,
      querystring: DEPLOYMENTS_QUERY,
      response: responses({ 200: DEPLOYMENTS }),
    },
    handler: async ({ query, caller, rights }, reply) => {
      const deployments = api()
      await watchDeployments(needs, query, caller, reply)

      const { for_project: wanted } = query
      const visible = deployments.list(rights.visible().limits?.services.toSorted())
      const listed = visible.filter(
        ({ deployment: { project = wanted } }) => wanted === undefined || project === wanted,
      )
      return { deployments: toSnakeCase(listed) }
    },
  })

  app.route({
    method: 'GET',
    url: '/api/deployments/:service',
    schema: {
      operationId: 'getDeployment',
      summary: 'Get the desired and actual state of a deployment',
      description: WATCHED,
      tags,
      params: SERVICE,
      querystring: WATCH_QUERY,
      response: responses({ 200: DEPLOYMENT_STATUS }),
    },
    handler: async ({ params: { service }, query, caller }, reply) => {
      apiFor(service)
      await watchDeployments(needs, query, caller, reply)
      return toSnakeCase(apiFor(service).get(service))
    },
  })

  /** A project runs one change at a time, so a generation belongs to the revision during which it was created. */
  function failedTrialOf({ project, atMs }: Pick<Deployment, 'project' | 'atMs'>): FailedTrial | undefined {
    const revisions = project === undefined ? [] : (needs.projects?.revisions(project) ?? [])
    return revisions.find((each) => each.atMs <= atMs && atMs <= (each.endedAtMs ?? Infinity))?.failedTrial
  }

  app.route({
    method: 'GET',
    url: '/api/deployments/:service/history',
    schema: {
      operationId: 'getDeploymentHistory',
      summary: 'List the retained generations of a service with author, time, reason and outcome, newest first',
      tags,
      params: SERVICE,
      response: responses({ 200: DEPLOYMENT_HISTORY }),
    },
    handler: async ({ params: { service }, rights }) => {
      const showsValues = rights.may('GET /api/deployments/{service}/env', service)
      const history = (await apiFor(service).history(service)).map(({ deployment, ...entry }) => ({
        ...entry,
        failedTrial: failedTrialOf(deployment),
        deployment: { ...visibleDeployment(deployment), ...(showsValues && deployment.env && { env: deployment.env }) },
      }))
      return { history: toSnakeCase(history) }
    },
  })

  app.route({
    method: 'GET',
    url: '/api/deployments/:service/env',
    schema: {
      operationId: 'getDeploymentVariables',
      summary: 'Get the environment variables that a deployment sets',
      description:
        'Variables from the manifest are not included. To change variables without a new bundle, send `env` to `PUT /api/deployments/{service}`.',
      tags,
      params: SERVICE,
      response: responses({ 200: DEPLOYMENT_VARIABLES }),
    },
    handler: async ({ params: { service } }) => ({ env: apiFor(service).variables(service) }),
  })

  app.route({
    method: 'GET',
    url: '/api/deployments/:service/rollout',
    schema: {
      operationId: 'getRollout',
      summary:
        'Get the progress of the latest rollout. `rollout` is absent if no rollout has run since the coordinator started',
      description: WATCHED,
      tags,
      params: SERVICE,
      querystring: WATCH_QUERY,
      response: responses({ 200: LATEST_ROLLOUT }),
    },
    handler: async ({ params: { service }, query, caller }, reply) => {
      apiFor(service)
      await watchDeployments(needs, query, caller, reply)
      return { rollout: toSnakeCase(apiFor(service).get(service).rollout) }
    },
  })

  app.route({
    method: 'GET',
    url: '/api/deployments/:service/rollout/events',
    // Disable HEAD, because the response would have no useful headers.
    exposeHeadRoute: false,
    schema: {
      operationId: 'watchRollout',
      summary: 'Stream the progress of the latest rollout as server-sent events',
      description:
        'Each `rollout` event carries the full state, as returned by `GET …/rollout`. A slow client receives only the latest state. A keepalive comment is sent every 15 s. When the rollout finishes, the stream sends an event whose `state` is not `running` and then closes. The stream never stays open for more than ten minutes; reconnect to continue.',
      tags,
      params: SERVICE,
      response: responses({ 200: bodyOf('text/event-stream', 'Event stream, open until the rollout finishes') }),
    },
    handler: async ({ params: { service }, caller, rights }, reply) => {
      const deployments = apiFor(service)
      const slot = watchers.take(caller)
      const events = rolloutEvents({ ...needs, deployments, rights }, service)
      events.once('close', () => slot[Symbol.dispose]())
      return reply.type('text/event-stream; charset=utf-8').send(events)
    },
  })
}

function registerDeployRoutes(app: App, needs: RouteNeeds, api: () => Orchestrator): void {
  const requestOf = (service: string, body: z.output<typeof DEPLOY_REQUEST>, rights: Rights): DeployRequest => {
    requireArtifactOrDeployed(api(), service, body)
    return { ...toCamelCase(body), service, ...rightsOver(service, rights, needs) }
  }

  app.route({
    method: 'POST',
    url: '/api/deployments/:service/plan',
    schema: {
      operationId: 'planDeployment',
      summary: 'Preview what a deployment would change and why it might be rejected',
      description: 'Changes nothing. Omitted fields keep their current value, or take their default for a new service.',
      tags,
      params: SERVICE,
      body: DEPLOY_REQUEST,
      response: responses({ 200: DEPLOY_PLAN }),
    },
    handler: async ({ params: { service }, body, rights }) =>
      toSnakeCase(await api().plan(requestOf(service, body, rights))),
  })

  app.route({
    method: 'PUT',
    url: '/api/deployments/:service',
    schema: {
      operationId: 'deploy',
      summary: 'Set the desired state of a service and start a rollout',
      description:
        'The change is stored durably before the response is sent. The response describes the new rollout. Omitted fields keep their current value, or take their default for a new service. If the deployment is rejected, the response has status 409 and lists the reasons.',
      tags,
      params: SERVICE,
      body: DEPLOY_REQUEST,
      response: responses({ 202: ROLLOUT }),
    },
    handler: async ({ params: { service }, body, caller, rights }, reply) => {
      const request = requestOf(service, body, rights)
      return reply.code(202).send(toSnakeCase(await api().deploy(request, principalLabel(caller))))
    },
  })
}

/** Deploying a new service requires a bundle. If a request names an unknown service and has no bundle, the name is probably a typo. */
function requireArtifactOrDeployed(deployments: Orchestrator, service: string, body: { artifact?: unknown }): void {
  if (body.artifact === undefined) requireDeployed(deployments, service)
}

function registerChangeRoutes(app: App, needs: RouteNeeds, apiFor: (service: string) => Orchestrator): void {
  app.route({
    method: 'POST',
    url: '/api/deployments/:service/start',
    schema: {
      operationId: 'startDeployment',
      summary: 'Start a stopped service',
      tags,
      params: SERVICE,
      querystring: START_QUERY,
      response: responses({ 202: ROLLOUT }),
    },
    handler: async ({ params: { service }, query, caller }, reply) =>
      reply
        .code(202)
        .send(toSnakeCase(await apiFor(service).start(service, principalLabel(caller), query.run !== 'false'))),
  })

  app.route({
    method: 'POST',
    url: '/api/deployments/:service/restart',
    schema: {
      operationId: 'restartDeployment',
      summary: 'Restart the instances of a service one at a time',
      tags,
      params: SERVICE,
      response: responses({ 202: ROLLOUT }),
    },
    handler: async ({ params: { service }, caller }, reply) =>
      reply.code(202).send(toSnakeCase(await apiFor(service).restart(service, principalLabel(caller)))),
  })

  app.route({
    method: 'POST',
    url: '/api/deployments/:service/scale',
    schema: {
      operationId: 'scaleDeployment',
      summary: 'Change the number of instances',
      tags,
      params: SERVICE,
      body: SCALE_DEPLOYMENT_BODY,
      response: responses({ 202: ROLLOUT }),
    },
    handler: async ({ params: { service }, body: { count }, caller }, reply) =>
      reply.code(202).send(toSnakeCase(await apiFor(service).scale(service, count, principalLabel(caller)))),
  })

  app.route({
    method: 'GET',
    url: '/api/deployments/:service/rollback',
    schema: {
      operationId: 'previewRollback',
      summary: 'Preview what a rollback would change and why it might be rejected',
      tags,
      params: SERVICE,
      querystring: ROLLBACK_PREVIEW_QUERY,
      response: responses({ 200: ROLLBACK_PREVIEW }),
    },
    handler: async ({ params: { service }, query: { generation, force }, rights }) =>
      apiFor(service).previewRollback(service, {
        generation,
        force: force === 'true',
        ...rightsOver(service, rights, needs),
      }),
  })

  app.route({
    method: 'POST',
    url: '/api/deployments/:service/rollback',
    schema: {
      operationId: 'rollbackDeployment',
      summary: 'Roll back to an earlier generation',
      tags,
      params: SERVICE,
      body: ROLLBACK_DEPLOYMENT_BODY,
      response: responses({ 202: ROLLOUT }),
    },
    handler: async ({ params: { service }, body, caller, rights }, reply) => {
      const deployments = apiFor(service)
      const rollout = await deployments.rollback(service, principalLabel(caller), {
        ...body,
        ...rightsOver(service, rights, needs),
      })
      return reply.code(202).send(toSnakeCase(rollout))
    },
  })

  app.route({
    method: 'POST',
    url: '/api/deployments/:service/hosts',
    schema: {
      operationId: 'routeDeployment',
      summary: 'Route hosts to a service once its rollout has succeeded',
      tags,
      params: SERVICE,
      body: ROUTE_SERVICE_BODY,
      response: responses({ 202: OPERATION }),
    },
    handler: async (request, reply) => {
      const {
        params: { service },
        body: { hosts, generation },
        caller,
        rights,
      } = request
      const { rollout } = apiFor(service).get(service)
      const admin = coordinatorPart(needs.gatewayAdmin, needs.membership, 'manage gateways and hosts')()
      const operations = coordinatorPart(needs.operations, needs.membership, 'manage deployments')()
      const context = { needs, admin, rights, scope: hostScope(needs, rights) }
      const routes = hosts.map((each) => ({ ...each, service }))
      const steps = await planServiceHosts(hostPlanNeeds(context), routes, rollout?.fromVersion === undefined)
      request.actNote = hosts.map(({ host }) => host).join(', ')
      return reply
        .code(202)
        .send(toSnakeCase(await operations.routeAfter({ service, generation }, steps, principalLabel(caller))))
    },
  })

  app.route({
    method: 'POST',
    url: '/api/deployments/:service/move',
    schema: {
      operationId: 'moveDeployment',
      summary: 'Move a service and its data to another node',
      description:
        'The service stops, its files are copied, and it starts on the new node. The `move` field of the response shows the progress. If you move the service back while its files are being copied, it restarts on the original node.',
      tags,
      params: SERVICE,
      body: MOVE_REQUEST,
      response: responses({ 202: DEPLOYMENT_STATUS }),
    },
    handler: async ({ params: { service }, body, caller }, reply) => {
      const status = await apiFor(service).move(service, toCamelCase(body), principalLabel(caller))
      return reply.code(202).send(toSnakeCase(status))
    },
  })

  app.route({
    method: 'POST',
    url: '/api/deployments/:service/stop',
    schema: {
      operationId: 'stopDeployment',
      summary: 'Stop all instances of a service until it is started again',
      tags,
      params: SERVICE,
      response: responses({ 200: DEPLOYMENT_STATUS }),
    },
    handler: async ({ params: { service }, caller }) => {
      const deployments = apiFor(service)
      await deployments.stop(service, principalLabel(caller))
      return toSnakeCase(deployments.get(service))
    },
  })

  app.route({
    method: 'DELETE',
    url: '/api/deployments/:service',
    schema: {
      operationId: 'removeDeployment',
      summary: 'Stop a service on all nodes and delete it, including its history',
      tags,
      params: SERVICE,
      response: responses({ 204: z.undefined().register(SCHEMA_DOCS, { description: 'Removed' }) }),
    },
    handler: async ({ params: { service }, caller }, reply) => {
      await apiFor(service).remove(service, principalLabel(caller))
      return reply.code(204).send(undefined)
    },
  })
}
