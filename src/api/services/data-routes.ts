import { once } from 'node:events'
import { finished, Readable } from 'node:stream'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { z } from 'zod'
import { codeOf, DeployError, messageOf } from '../../base/errors.ts'
import { type NodeId, principalLabel } from '../../base/cluster/identity.ts'
import { UNUSED_DATA_ID, UNUSED_DATA_LIST, VOLUMES } from '../../data/contract/unused-data.ts'
import { SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import {
  COMMAND_EVENT,
  type CommandEvent,
  DATA_DIRECTIONS,
  type DataDirection,
  TRANSFER_EXIT,
} from '../../deploy/contract/service-command.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { linesOf } from './exec-route.ts'
import {
  KEEP_DATA_BODY,
  KEEP_DATA_PREVIEW,
  UNUSED_DATA_QUERY,
  RESTORE_DATA_BODY,
  TRANSFER_DATA_BODY,
} from './requests.ts'
import type { DumpOptions } from '../../databases/contract/database-schemas.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { OPERATION } from '../../deploy/contract/operation-schemas.ts'

/** Idle timeout. The node sends a heartbeat every few seconds, and a transfer has no overall time limit. */
const IDLE_MS_MAX = 60_000

const DOCS = {
  export: {
    summary: 'Stop a service, stream its data as a tar archive and start it again',
    detail: '`stdout` carries the archive, which is complete only if `exit_code` is 0 or 2',
  },
  import: {
    summary: "Replace a service's data with the contents of a tar archive",
    detail: 'Send the archive, which may be gzipped, as the input of the returned `run`',
  },
}

/** Routes for exporting and importing a service's data, and for its unused data. */
export function registerDataRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')

  registerUnusedDataRoutes(app, needs)
  registerKeepRoute(app, needs)
  for (const direction of DATA_DIRECTIONS) {
    route(`POST /api/deployments/{service}/data/${direction}`, {
      operationId: `${direction}Data`,
      summary: DOCS[direction].summary,
      description: `The response has the format of \`POST /services/{name}/exec\`. ${DOCS[direction].detail}. \`exit_code\` is 0 on success, 1 if nothing was changed, 2 if the transfer succeeded but the service is not running, and 3 if it is unknown which data the service has.`,
      params: z.object({ service: SERVICE_NAME }),
      body: TRANSFER_DATA_BODY,
      response: { 200: COMMAND_EVENT },
      handler: async (request, reply) => {
        const { service } = request.params
        const { volume } = request.body
        const deployments = coordinatorPart(needs.deployments, needs.membership, 'manage deployments')()
        requireFiles(deployments, service)
        const node = nodeWithData(deployments, service, request.body.node)
        return streamTransfer(needs, { service, direction, node, volume }, request, reply)
      },
    })
  }
}

/** Starts an export or an import on a node, and sends its events as the response. */
export async function streamTransfer(
  needs: RouteNeeds,
  transfer: Parameters<Orchestrator['prepareImport']>[1] & {
    service: string
    direction: DataDirection
    dump?: DumpOptions
  },
  request: Pick<FastifyRequest, 'actNote' | 'actNode' | 'caller' | 'id'>,
  reply: FastifyReply,
): Promise<never> {
  const { clock, services } = needs
  const { service, direction, node, volume, dump } = transfer
  const deployments = coordinatorPart(needs.deployments, needs.membership, 'manage deployments')()
  const place =
    direction === 'import'
      ? await deployments.prepareImport(service, transfer, principalLabel(request.caller))
      : { ...(await deployments.prepareCommand(service, node)), signal: new AbortController().signal }
  const { nodeId, signal } = place
  finished(reply.raw, () => void place.release(undefined))
  request.actNode = nodeId
  request.actNote = `on ${nodeId}`
  // A node knows no projects, and transfers data only for an admin. The route has checked that an owner has this service.
  const caller =
    request.caller.kind === 'person'
      ? ({ kind: 'person', name: request.caller.name, role: 'admin' } as const)
      : request.caller
  const context = { caller, traceId: request.id, deadlineMs: clock.nowMs() + IDLE_MS_MAX }
  const params = { service_name: service, ...(volume !== undefined && { volume }), ...(dump && { dump }) }
  const events = await services.call(`deploy_agent/${direction}_data`, params, context, nodeId)
  const interrupt = (run: string): Promise<unknown> =>
    services.call(
      'deploy_agent/give_command_input',
      { run, offset: 0, signal: 'SIGINT' },
      { ...context, deadlineMs: clock.nowMs() + IDLE_MS_MAX },
      nodeId,
    )
  const lines = linesOf(
    withFailure(cancellable(events as AsyncIterable<CommandEvent>, signal, interrupt)),
    nodeId,
    place.release,
  )
  return reply.header('content-type', 'application/x-ndjson').send(Readable.from(lines) as never) as never
}

function registerKeepRoute(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const operations = coordinatorPart(needs.operations, needs.membership, 'manage deployments')
  route('POST /api/deployments/{service}/data/keep/plan', {
    operationId: 'previewKeepData',
    summary: 'Preview which files would be moved into volumes, and what that would cost',
    params: z.object({ service: SERVICE_NAME }),
    body: KEEP_DATA_BODY,
    response: { 200: KEEP_DATA_PREVIEW },
    handler: ({ params, body }) => operations().previewKeep(params.service, body.from, body.into),
  })
  route('POST /api/deployments/{service}/data/keep', {
    operationId: 'keepData',
    summary: 'Move the databases and uploads that a service has written into volumes',
    description:
      'The service restarts. The files of its instances are merged. If they cannot be, nothing changes, unless `from` chooses one instance.',
    params: z.object({ service: SERVICE_NAME }),
    body: KEEP_DATA_BODY,
    response: { 202: OPERATION },
    handler: async ({ params, body, caller }, reply) => {
      const operation = await operations().keepData(params.service, body.from, principalLabel(caller), body.into)
      return reply.code(202).send(toSnakeCase(operation))
    },
  })
}

function registerUnusedDataRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const api = coordinatorPart(needs.deployments, needs.membership, 'manage deployments')
  const params = z.object({ service: SERVICE_NAME, id: UNUSED_DATA_ID })

  route('GET /api/volumes', {
    operationId: 'listVolumes',
    summary: 'List all data of services, whether it is in use or not',
    description: 'A member or a limited token sees only the data of its own projects and services.',
    response: { 200: VOLUMES },
    handler: async ({ rights }) => {
      const listed = await api().unusedData.listAll()
      const permit = rights.own()
      const directories = listed.directories.filter((each) => permit.hasDirectory({ ...each, name: each.directory }))
      return { ...listed, directories }
    },
  })
  route('GET /api/data', {
    operationId: 'listDataCopies',
    summary: 'List the service data that is stored on a node but not in use',
    querystring: UNUSED_DATA_QUERY,
    response: { 200: UNUSED_DATA_LIST },
    handler: async ({ query, rights }) => {
      const permit = rights.own()
      const isOwn = (name: string): boolean => rights.has(permit, 'data', name)
      if (query.service !== undefined && !isOwn(query.service))
        throw permit.denial(`cannot list the data of ${query.service}`)
      const listed = await (query.service === undefined
        ? api().unusedData.list()
        : api().unusedData.listFor(query.service))
      return { ...listed, copies: listed.copies.filter(({ service }) => isOwn(service)) }
    },
  })
  route('POST /api/data/{service}/{id}/restore', {
    operationId: 'restoreDataCopy',
    summary: 'Make a service use one of its unused data directories',
    description:
      'The service restarts on the node that holds the unused data. The data that it was using is set aside.',
    params,
    body: RESTORE_DATA_BODY,
    response: { 204: noBody('Restored') },
    handler: async ({ params: { service, id }, body, caller }, reply) => {
      await api().unusedData.restore(service, id, principalLabel(caller), body.from)
      return reply.code(204).send(undefined)
    },
  })
  route('DELETE /api/data/{service}/{id}', {
    operationId: 'deleteDataCopy',
    summary: 'Permanently delete an unused data directory of a service',
    params,
    response: { 204: noBody('Deleted') },
    handler: async ({ params: { service, id }, caller }, reply) => {
      await api().unusedData.delete(service, id, principalLabel(caller))
      return reply.code(204).send(undefined)
    },
  })
}

function requireFiles(deployments: Orchestrator, service: string): void {
  if (!deployments.get(service).deployment.bucket) return
  const message = `${service} is a bucket, so it has objects instead of files. Use an S3 client, "p2p backups restore ${service} --into BUCKET", or "p2p bucket import ${service} VOLUME"`
  throw new DeployError('P2P_DEPLOY_REFUSED', message, { service })
}

/** Picks the node that has the service's data. If several nodes have data, the caller must name one. */
function nodeWithData(deployments: Orchestrator, service: string, node: NodeId | undefined): NodeId | undefined {
  const { data, instances } = deployments.get(service)
  const nodeIds = data?.nodeIds ?? [...new Set(instances.map(({ nodeId }) => nodeId))]
  if (node === undefined && nodeIds.length > 1) {
    const message = `${service} has a separate data directory on each of ${nodeIds.join(', ')}. Choose one with --node`
    throw new DeployError('P2P_DEPLOY_REFUSED', message, { service })
  }
  return node ?? nodeIds[0]
}

/** A cancellation interrupts the transfer and keeps the connection, because only the exit code says which data the service has. */
async function* cancellable(
  events: AsyncIterable<CommandEvent>,
  signal: AbortSignal,
  interrupt: (run: string) => Promise<unknown>,
): AsyncGenerator<CommandEvent> {
  for await (const event of events) {
    const { run } = event
    // The call fails if the transfer has ended meanwhile.
    if (run !== undefined)
      void (signal.aborted ? Promise.resolve() : once(signal, 'abort')).then(() => interrupt(run)).catch(() => {})
    yield event
  }
}

/** Reports a refusal as output, because the response has already begun. After a lost connection the result is unknown, so no exit code follows. */
async function* withFailure(events: AsyncIterable<CommandEvent>): AsyncGenerator<CommandEvent> {
  try {
    yield* events
  } catch (error) {
    yield { stderr: Buffer.from(`${messageOf(error)}\n`).toString('base64') }
    if (codeOf(error)?.startsWith('P2P_DEPLOY_')) yield { exit_code: TRANSFER_EXIT.failed }
  }
}
