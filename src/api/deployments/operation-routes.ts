import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { OPERATION, OPERATIONS } from '../../deploy/contract/operation-schemas.ts'
import type { OperationStatus } from '../../deploy/contract/operation.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'
import { WATCH_QUERY } from '../server/watch-query.ts'
import { CANCEL_OPERATION_BODY, NUMBER_TEXT, OPERATIONS_QUERY } from './requests.ts'
import { watchDeployments, WATCHED } from './watch-deployments.ts'
import type { Rights } from '../../access/rights/rights.ts'
import { visibleOperations, permittedCancellation } from '../../access/projects/operation-rights.ts'

/** Routes that report and cancel operations. Coordinator only. */
export function registerOperationRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const operations = coordinatorPart(needs.operations, needs.membership, 'manage operations')

  function known(id: number, rights: Rights): OperationStatus {
    const found = operations().get(id)
    if (found && visibleOperations(rights, [found]).length > 0) return found
    const message = `Operation ${id} is unknown, or too old. List the recent ones with: p2p operations`
    throw new RpcError('P2P_DEPLOY_UNKNOWN_OPERATION', message, { operation: id })
  }

  route('GET /api/operations', {
    operationId: 'listOperations',
    summary: 'List the running and recent operations, such as deploys of projects and drains',
    description: WATCHED,
    querystring: OPERATIONS_QUERY,
    response: { 200: OPERATIONS },
    handler: async ({ query, caller, rights }, reply) => {
      operations()
      await watchDeployments(needs, query, caller, reply)
      const isAsked = ({ subject }: OperationStatus): boolean => (query.subject ?? subject) === subject
      const asked = operations().list().filter(isAsked)
      return { operations: toSnakeCase(visibleOperations(rights, asked)) }
    },
  })

  route('GET /api/operations/{id}', {
    operationId: 'getOperation',
    summary: 'Get the progress of an operation',
    description: WATCHED,
    params: z.object({ id: NUMBER_TEXT }),
    querystring: WATCH_QUERY,
    response: { 200: OPERATION },
    handler: async ({ params: { id }, query, caller, rights }, reply) => {
      known(id, rights)
      await watchDeployments(needs, query, caller, reply)
      return toSnakeCase(known(id, rights))
    },
  })

  route('POST /api/operations/{id}/cancel', {
    operationId: 'cancelOperation',
    summary: 'Cancel an operation, and undo what it has changed',
    description:
      'The operation keeps running while it undoes its changes. Its `message` then says what runs. An operation that has ended is returned unchanged. A deploy token can cancel only its own operations.',
    params: z.object({ id: NUMBER_TEXT }),
    body: CANCEL_OPERATION_BODY,
    response: { 202: OPERATION },
    handler: async (request, reply) => {
      const { params, body, rights } = request
      const operation = known(params.id, rights)
      const cancellation = { ...permittedCancellation(rights, operation), isForced: body?.force === true }

      const { id, kind, subject, service = subject } = operation
      request.actNote = `${kind} ${service}${body?.force ? ', without undoing it' : ''}`
      return reply.code(202).send(toSnakeCase(await operations().cancel(id, cancellation)))
    },
  })
}
