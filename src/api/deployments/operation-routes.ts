import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { toSnakeCase } from '../../base/field-names.ts'
import { OPERATION, OPERATIONS } from '../../deploy/contract/operation-schemas.ts'
import type { OperationStatus } from '../../deploy/contract/operation.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../server/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { responses } from '../server/response-schemas.ts'
import { WATCH_QUERY } from '../server/watch-query.ts'
import { NUMBER_TEXT, OPERATIONS_QUERY } from './requests.ts'
import { watchDeployments, WATCHED } from './watch-deployments.ts'

const tags = ['deployments']

/** Routes that report the progress of operations. Coordinator only. */
export function registerOperationRoutes(app: App, needs: RouteNeeds): void {
  const operations = coordinatorPart(needs.operations, needs.membership, 'list operations')

  function known(id: number): OperationStatus {
    const found = operations().get(id)
    if (found) return found
    const message = `Operation ${id} is unknown, or too old. List the recent ones with: p2p operations`
    throw new RpcError('P2P_DEPLOY_UNKNOWN_OPERATION', message, { operation: id })
  }

  app.route({
    method: 'GET',
    url: '/api/operations',
    schema: {
      operationId: 'listOperations',
      summary: 'List the running and recent operations, such as deploys of projects and drains',
      description: WATCHED,
      tags,
      querystring: OPERATIONS_QUERY,
      response: responses({ 200: OPERATIONS }),
    },
    handler: async ({ query, caller }, reply) => {
      operations()
      await watchDeployments(needs, query, caller, reply)
      const isAsked = ({ subject }: OperationStatus): boolean => (query.subject ?? subject) === subject
      return { operations: toSnakeCase(operations().list().filter(isAsked)) }
    },
  })

  app.route({
    method: 'GET',
    url: '/api/operations/:id',
    schema: {
      operationId: 'getOperation',
      summary: 'Get the progress of an operation',
      description: WATCHED,
      tags,
      params: z.object({ id: NUMBER_TEXT }),
      querystring: WATCH_QUERY,
      response: responses({ 200: OPERATION }),
    },
    handler: async ({ params: { id }, query, caller }, reply) => {
      known(id)
      await watchDeployments(needs, query, caller, reply)
      return toSnakeCase(known(id))
    },
  })
}
