import { didYouMean } from '../../base/text/did-you-mean.ts'
import {
  DEPLOYMENT_HISTORY,
  DEPLOYMENT_VARIABLES,
  DEPLOYMENTS,
  LATEST_ROLLOUT,
} from '../../deploy/contract/api-schemas.ts'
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
import { bodyOf, noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import {
  DEPLOYMENTS_QUERY,
  ROLLBACK_DEPLOYMENT_BODY,
  ROLLBACK_PREVIEW_QUERY,
  ROUTE_SERVICE_BODY,
  SCALE_DEPLOYMENT_BODY,
  START_QUERY,
} from './requests.ts'
import type { Rights } from '../../access/rights/rights.ts'
import { hostPermit } from '../../access/hosts/host-rights.ts'
import { hostPlanNeeds } from '../../access/hosts/deploy-hosts.ts'
import { rightsOver } from '../../access/projects/service-rights.ts'

const SERVICE = z.object({ service: SERVICE_NAME })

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
  const route = routesOf(app, 'deployments')
  const { watchers } = needs

  route('GET /api/deployments', {
    operationId: 'listDeployments',
    summary: 'List the desired and actual state of all deployments',
    description: WATCHED,
    querystring: DEPLOYMENTS_QUERY,
    response: { 200: DEPLOYMENTS },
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

  route('GET /api/deployments/{service}', {
    operationId: 'getDeployment',
    summary: 'Get the desired and actual state of a deployment',
    description: WATCHED,
    params: SERVICE,
    querystring: WATCH_QUERY,
    response: { 200: DEPLOYMENT_STATUS },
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

  route('GET /api/deployments/{service}/history', {
    operationId: 'getDeploymentHistory',
    summary: 'List the retained generations of a service with author, time, reason and outcome, newest first',
    params: SERVICE,
    response: { 200: DEPLOYMENT_HISTORY },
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

  route('GET /api/deployments/{service}/env', {
    operationId: 'getDeploymentVariables',
    summary: 'Get the environment variables that a deployment sets',
    description:
      'Variables from the manifest are not included. To change variables without a new bundle, send `env` to `PUT /api/deployments/{service}`.',
    params: SERVICE,
    response: { 200: DEPLOYMENT_VARIABLES },
    handler: async ({ params: { service } }) => ({ env: apiFor(service).variables(service) }),
  })

  route('GET /api/deployments/{service}/rollout', {
    operationId: 'getRollout',
    summary:
      'Get the progress of the latest rollout. `rollout` is absent if no rollout has run since the coordinator started',
    description: WATCHED,
    params: SERVICE,
    querystring: WATCH_QUERY,
    response: { 200: LATEST_ROLLOUT },
    handler: async ({ params: { service }, query, caller }, reply) => {
      apiFor(service)
      await watchDeployments(needs, query, caller, reply)
      return { rollout: toSnakeCase(apiFor(service).get(service).rollout) }
    },
  })

  route('GET /api/deployments/{service}/rollout/events', {
    // Disable HEAD, because the response would have no useful headers.
    exposeHeadRoute: false,
    operationId: 'watchRollout',
    summary: 'Stream the progress of the latest rollout as server-sent events',
    description:
      'Each `rollout` event carries the full state, as returned by `GET …/rollout`. A slow client receives only the latest state. A keepalive comment is sent every 15 s. When the rollout finishes, the stream sends an event whose `state` is not `running` and then closes. The stream never stays open for more than ten minutes; reconnect to continue.',
    params: SERVICE,
    response: { 200: bodyOf('text/event-stream', 'Event stream, open until the rollout finishes') },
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
  const route = routesOf(app, 'deployments')
  const requestOf = (service: string, body: z.output<typeof DEPLOY_REQUEST>, rights: Rights): DeployRequest => {
    requireArtifactOrDeployed(api(), service, body)
    return { ...toCamelCase(body), service, ...rightsOver(service, rights, needs) }
  }

  route('POST /api/deployments/{service}/plan', {
    operationId: 'planDeployment',
    summary: 'Preview what a deployment would change and why it might be rejected',
    description: 'Changes nothing. Omitted fields keep their current value, or take their default for a new service.',
    params: SERVICE,
    body: DEPLOY_REQUEST,
    response: { 200: DEPLOY_PLAN },
    handler: async ({ params: { service }, body, rights }) =>
      toSnakeCase(await api().plan(requestOf(service, body, rights))),
  })

  route('PUT /api/deployments/{service}', {
    operationId: 'deploy',
    summary: 'Set the desired state of a service and start a rollout',
    description:
      'The change is stored durably before the response is sent. The response describes the new rollout. Omitted fields keep their current value, or take their default for a new service. If the deployment is rejected, the response has status 409 and lists the reasons.',
    params: SERVICE,
    body: DEPLOY_REQUEST,
    response: { 202: ROLLOUT },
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
  const route = routesOf(app, 'deployments')

  route('POST /api/deployments/{service}/start', {
    operationId: 'startDeployment',
    summary: 'Start a stopped service',
    params: SERVICE,
    querystring: START_QUERY,
    response: { 202: ROLLOUT },
    handler: async ({ params: { service }, query, caller }, reply) =>
      reply
        .code(202)
        .send(toSnakeCase(await apiFor(service).start(service, principalLabel(caller), query.run !== 'false'))),
  })

  route('POST /api/deployments/{service}/restart', {
    operationId: 'restartDeployment',
    summary: 'Restart the instances of a service one at a time',
    params: SERVICE,
    response: { 202: ROLLOUT },
    handler: async ({ params: { service }, caller }, reply) =>
      reply.code(202).send(toSnakeCase(await apiFor(service).restart(service, principalLabel(caller)))),
  })

  route('POST /api/deployments/{service}/scale', {
    operationId: 'scaleDeployment',
    summary: 'Change the number of instances',
    params: SERVICE,
    body: SCALE_DEPLOYMENT_BODY,
    response: { 202: ROLLOUT },
    handler: async ({ params: { service }, body: { count }, caller }, reply) =>
      reply.code(202).send(toSnakeCase(await apiFor(service).scale(service, count, principalLabel(caller)))),
  })

  route('GET /api/deployments/{service}/rollback', {
    operationId: 'previewRollback',
    summary: 'Preview what a rollback would change and why it might be rejected',
    params: SERVICE,
    querystring: ROLLBACK_PREVIEW_QUERY,
    response: { 200: ROLLBACK_PREVIEW },
    handler: async ({ params: { service }, query: { generation, force }, rights }) =>
      apiFor(service).previewRollback(service, {
        generation,
        force: force === 'true',
        ...rightsOver(service, rights, needs),
      }),
  })

  route('POST /api/deployments/{service}/rollback', {
    operationId: 'rollbackDeployment',
    summary: 'Roll back to an earlier generation',
    params: SERVICE,
    body: ROLLBACK_DEPLOYMENT_BODY,
    response: { 202: ROLLOUT },
    handler: async ({ params: { service }, body, caller, rights }, reply) => {
      const deployments = apiFor(service)
      const rollout = await deployments.rollback(service, principalLabel(caller), {
        ...body,
        ...rightsOver(service, rights, needs),
      })
      return reply.code(202).send(toSnakeCase(rollout))
    },
  })

  route('POST /api/deployments/{service}/hosts', {
    operationId: 'routeDeployment',
    summary: 'Route hosts to a service once its rollout has succeeded',
    params: SERVICE,
    body: ROUTE_SERVICE_BODY,
    response: { 202: OPERATION },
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
      const context = { needs, admin, rights, permit: hostPermit(needs, rights) }
      const routes = hosts.map((each) => ({ ...each, service }))
      const steps = await planServiceHosts(hostPlanNeeds(context), routes, rollout?.fromVersion === undefined)
      request.actNote = hosts.map(({ host }) => host).join(', ')
      return reply
        .code(202)
        .send(toSnakeCase(await operations.routeAfter({ service, generation }, steps, principalLabel(caller))))
    },
  })

  route('POST /api/deployments/{service}/move', {
    operationId: 'moveDeployment',
    summary: 'Move a service and its data to another node',
    description:
      'The service stops, its files are copied, and it starts on the new node. The `move` field of the response shows the progress. If you move the service back while its files are being copied, it restarts on the original node.',
    params: SERVICE,
    body: MOVE_REQUEST,
    response: { 202: DEPLOYMENT_STATUS },
    handler: async ({ params: { service }, body, caller }, reply) => {
      const status = await apiFor(service).move(service, toCamelCase(body), principalLabel(caller))
      return reply.code(202).send(toSnakeCase(status))
    },
  })

  route('POST /api/deployments/{service}/stop', {
    operationId: 'stopDeployment',
    summary: 'Stop all instances of a service until it is started again',
    params: SERVICE,
    response: { 200: DEPLOYMENT_STATUS },
    handler: async ({ params: { service }, caller }) => {
      const deployments = apiFor(service)
      await deployments.stop(service, principalLabel(caller))
      return toSnakeCase(deployments.get(service))
    },
  })

  route('DELETE /api/deployments/{service}', {
    operationId: 'removeDeployment',
    summary: 'Stop a service on all nodes and delete it, including its history',
    params: SERVICE,
    response: { 204: noBody('Removed') },
    handler: async ({ params: { service }, caller }, reply) => {
      await apiFor(service).remove(service, principalLabel(caller))
      return reply.code(204).send(undefined)
    },
  })
}
