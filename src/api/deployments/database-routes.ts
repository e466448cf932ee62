import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { toCamelCase, toSnakeCase } from '../../base/json/field-names.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import {
  DATABASE_FACTS,
  DATABASE_FORM,
  DATABASE_FORM_REQUEST,
  DATABASE_URL,
  DATABASE_VERSIONS,
} from '../../databases/contract/database-schemas.ts'
import { DATABASE_ACTIVITY, ENDED_SESSION, SESSION_ID } from '../../databases/contract/activity.ts'
import { PROJECT_NAME, SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { OPERATION } from '../../deploy/contract/operation-schemas.ts'
import { COMMAND_EVENT } from '../../deploy/contract/service-command.ts'
import { COMMAND_SECONDS_MAX } from '../../base/services/bounds.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'
import { streamTransfer } from '../services/data-routes.ts'
import { recordedCommand, streamCommand } from '../services/exec-route.ts'
import {
  ACTIVITY_QUERY,
  DATABASE_EXPORT_BODY,
  DATABASE_IMPORT_BODY,
  DATABASE_SHELL_BODY,
  DATABASE_URL_BODY,
  FAILOVER_BODY,
  REBUILD_BODY,
  SWITCHOVER_BODY,
} from './requests.ts'
import { BUCKET_FORM, BUCKET_FORM_REQUEST } from '../../buckets/contract/bucket-form.ts'
import type { Rights } from '../../access/rights/rights.ts'

const PARAMS = z.object({ service: SERVICE_NAME })
const ONLY_STARTS = 'This starts the change. `replication` in `GET /api/deployments/{service}` shows its progress.'
const AS_EXEC = 'The response has the format of `POST /services/{name}/exec`'

/** Routes for the services with the key `database`, and for the form of a bucket. Coordinator only. */
export function registerDatabaseRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const databases = coordinatorPart(needs.databases, needs.membership, 'manage databases')
  const bucketFormOf = coordinatorPart(needs.bucketFormOf, needs.membership, 'manage buckets')

  /** @throws {RpcError} P2P_RPC_ACCESS_DENIED if the caller may not deploy the service */
  function projectForLimits(rights: Rights, project: string, service: string): string | undefined {
    rights.own().requireBundle(service, (needs.deployments?.list([service]).length ?? 0) > 0)
    // The response must not reveal how close another project is to its limits.
    return rights.own().hasProject(project) ? project : undefined
  }

  route('POST /api/projects/{project}/database-form', {
    operationId: 'getDatabaseForm',
    summary: 'Ask how a database runs: as a container or as the installed server, and with which manifest',
    params: z.object({ project: PROJECT_NAME }),
    body: DATABASE_FORM_REQUEST,
    response: { 200: DATABASE_FORM },
    handler: async ({ body, params, rights }) => {
      const project = projectForLimits(rights, params.project, body.service)
      const { singleCopyReason, ...chosen } = databases().formOf(toCamelCase(body), project)
      return { ...chosen, single_copy_reason: singleCopyReason }
    },
  })

  route('POST /api/projects/{project}/bucket-form', {
    operationId: 'getBucketForm',
    summary: 'Ask how a bucket runs: as a container or as the installed server, and with which manifest',
    params: z.object({ project: PROJECT_NAME }),
    body: BUCKET_FORM_REQUEST,
    response: { 200: BUCKET_FORM },
    handler: async ({ body, params, rights }) => {
      const project = projectForLimits(rights, params.project, body.service)
      const { singleCopyReason, ...chosen } = bucketFormOf()(toCamelCase(body), project)
      const origin = body.hostname && needs.gatewayAdmin?.originOf(body.hostname)
      return { ...chosen, origin, single_copy_reason: singleCopyReason }
    },
  })

  route('GET /api/database-versions', {
    operationId: 'listDatabaseVersions',
    summary: 'List the versions for new databases: the usual ones, or else those that are installed',
    response: { 200: DATABASE_VERSIONS },
    handler: async () => ({ versions: databases().suggestedVersions() }),
  })

  route('GET /api/databases/{service}', {
    operationId: 'getDatabase',
    summary: 'Ask a database for its version, size and connections',
    params: PARAMS,
    response: { 200: DATABASE_FACTS },
    handler: async ({ params }) => toSnakeCase(await databases().facts(params.service)),
  })

  route('GET /api/databases/{service}/activity', {
    operationId: 'getDatabaseActivity',
    summary: 'Ask PostgreSQL for its sessions, locks, costliest queries and largest tables',
    params: PARAMS,
    querystring: ACTIVITY_QUERY,
    response: { 200: DATABASE_ACTIVITY },
    handler: async ({ params: { service }, query, rights }) => {
      const values = query.values === 'true'
      if (values && !rights.may('POST /api/databases/{service}/shell', service)) {
        const message = `Only an operator of ${service} may see the values in its statements. Omit --values`
        throw new RpcError('P2P_RPC_ACCESS_DENIED', message)
      }

      return toSnakeCase(await databases().activity.read(service, { queries: true, tables: true, values }))
    },
  })

  route('DELETE /api/databases/{service}/sessions/{session}', {
    operationId: 'endDatabaseSession',
    summary: 'End a session of PostgreSQL, which rolls its transaction back',
    params: PARAMS.extend({ session: SESSION_ID }),
    response: { 200: ENDED_SESSION },
    handler: async ({ params }) => ({
      was_open: await databases().activity.endSession(params.service, params.session),
    }),
  })

  route('POST /api/databases/{service}/url', {
    operationId: 'revealDatabaseUrl',
    summary: 'Get the URL of a database at a forwarded port, with the password of its apps',
    params: PARAMS,
    body: DATABASE_URL_BODY,
    response: { 200: DATABASE_URL },
    handler: async ({ params, body }) => databases().url(params.service, body.port),
  })

  route('POST /api/databases/{service}/rotate', {
    operationId: 'rotateDatabasePassword',
    summary: "Change the password of a database's apps, and restart them",
    params: PARAMS,
    response: { 202: OPERATION },
    handler: async ({ params, caller }, reply) =>
      reply.code(202).send(toSnakeCase(await databases().rotate(params.service, principalLabel(caller)))),
  })

  route('POST /api/databases/{service}/shell', {
    operationId: 'openDatabaseShell',
    summary: "Run a database's own client",
    description: `${AS_EXEC}.`,
    params: PARAMS,
    body: DATABASE_SHELL_BODY,
    response: { 200: COMMAND_EVENT },
    handler: async (request, reply) => {
      const { service } = request.params
      const { args, is_admin: isAdmin, attach } = request.body
      const command = {
        command: databases().shellCommand(service, args, isAdmin),
        attach,
        timeout_seconds: COMMAND_SECONDS_MAX,
      }
      const note = recordedCommand([isAdmin ? 'admin' : 'app', ...args], service, needs.secrets)
      return streamCommand(needs, { service, command, note }, request, reply)
    },
  })

  route('POST /api/databases/{service}/reindex', {
    operationId: 'reindexDatabase',
    summary: 'Rebuild the indexes of PostgreSQL whose collations have changed, and record the new versions',
    description: `${AS_EXEC}.`,
    params: PARAMS,
    response: { 200: COMMAND_EVENT },
    handler: async (request, reply) => {
      const { service } = request.params
      const command = { command: databases().reindexCommand(service), timeout_seconds: COMMAND_SECONDS_MAX }
      return streamCommand(needs, { service, command, note: 'reindex' }, request, reply)
    },
  })

  route('POST /api/databases/{service}/import', {
    operationId: 'importDatabase',
    summary: 'Replace the contents of a database with a dump, and keep the previous ones',
    description: `${AS_EXEC}. Send the dump, which may be gzipped, as the input of the returned \`run\`.`,
    params: PARAMS,
    body: DATABASE_IMPORT_BODY,
    response: { 200: COMMAND_EVENT },
    handler: async (request, reply) => {
      const { service } = request.params
      const transfer = { service, direction: 'import', dump: request.body } as const
      return streamTransfer(needs, { ...transfer, ...databases().transferPlace(service) }, request, reply)
    },
  })

  route('POST /api/databases/{service}/export', {
    operationId: 'exportDatabase',
    summary: 'Dump a database while it runs',
    description: `${AS_EXEC}. \`stdout\` carries the dump, which is complete only if \`exit_code\` is 0.`,
    params: PARAMS,
    body: DATABASE_EXPORT_BODY,
    response: { 200: COMMAND_EVENT },
    handler: async (request, reply) => {
      const { service } = request.params
      const transfer = { service, direction: 'export', dump: request.body } as const
      return streamTransfer(needs, { ...transfer, ...databases().transferPlace(service) }, request, reply)
    },
  })

  route('POST /api/databases/{service}/switchover', {
    operationId: 'switchDatabaseOver',
    summary: 'Make a standby of a database its primary',
    description: ONLY_STARTS,
    params: PARAMS,
    body: SWITCHOVER_BODY,
    response: { 202: z.object({}) },
    handler: async ({ params, body }, reply) => {
      await databases().switchover(params.service, body.to)
      return reply.code(202).send({})
    },
  })

  route('POST /api/databases/{service}/failover', {
    operationId: 'failDatabaseOver',
    summary: 'Promote a standby of a database whose primary is down',
    description: ONLY_STARTS,
    params: PARAMS,
    body: FAILOVER_BODY,
    response: { 202: z.object({}) },
    handler: async ({ params, body }, reply) => {
      await databases().failover(params.service, body.accept_loss)
      return reply.code(202).send({})
    },
  })

  route('POST /api/databases/{service}/rebuild', {
    operationId: 'rebuildStandby',
    summary: 'Set the data of a standby aside, and clone the primary again',
    description: ONLY_STARTS,
    params: PARAMS,
    body: REBUILD_BODY,
    response: { 202: z.object({}) },
    handler: async ({ params, body }, reply) => {
      await databases().rebuild(params.service, body.node_id)
      return reply.code(202).send({})
    },
  })
}
