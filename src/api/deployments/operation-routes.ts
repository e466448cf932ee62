import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { OPERATION, OPERATIONS } from '../../deploy/contract/operation-schemas.ts'
import type { OperationKind, OperationStatus } from '../../deploy/contract/operation.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { responses } from '../server/response-schemas.ts'
import { WATCH_QUERY } from '../server/watch-query.ts'
import { CANCEL_OPERATION_BODY, NUMBER_TEXT, OPERATIONS_QUERY } from './requests.ts'
import { watchDeployments, WATCHED } from './watch-deployments.ts'
import type { Scope } from '../../access/rights/scope.ts'
import type { Rights } from '../../access/rights/rights.ts'

const tags = ['deployments']

/** An operator may neither begin nor cancel these. */
const ADMIN_KINDS: readonly OperationKind[] = ['restore', 'upgrade', 'import', 'remove', 'cluster-upgrade']

/** Routes that report and cancel operations. Coordinator only. */
export function registerOperationRoutes(app: App, needs: RouteNeeds): void {
  const operations = coordinatorPart(needs.operations, needs.membership, 'manage operations')

  function known(id: number, rights: Rights): OperationStatus {
    const found = operations().get(id)
    if (found && within(rights.visible())(found)) return found
    const message = `Operation ${id} is unknown, or too old. List the recent ones with: p2p operations`
    throw new RpcError('P2P_DEPLOY_UNKNOWN_OPERATION', message, { operation: id })
  }

  function within({ limits, hasProject, hasService }: Scope): (operation: OperationStatus) => boolean {
    return ({ scope, subject }) =>
      scope === 'project' ? hasProject(subject) : scope === 'service' ? hasService(subject) : !limits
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
    handler: async ({ query, caller, rights }, reply) => {
      operations()
      await watchDeployments(needs, query, caller, reply)
      const isAsked = ({ subject }: OperationStatus): boolean => (query.subject ?? subject) === subject
      return { operations: toSnakeCase(operations().list().filter(isAsked).filter(within(rights.visible()))) }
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
    handler: async ({ params: { id }, query, caller, rights }, reply) => {
      known(id, rights)
      await watchDeployments(needs, query, caller, reply)
      return toSnakeCase(known(id, rights))
    },
  })

  app.route({
    method: 'POST',
    url: '/api/operations/:id/cancel',
    schema: {
      operationId: 'cancelOperation',
      summary: 'Cancel an operation, and undo what it has changed',
      description:
        'The operation keeps running while it undoes its changes. Its `message` then says what runs. An operation that has ended is returned unchanged. A deploy token can cancel only its own operations.',
      tags,
      params: z.object({ id: NUMBER_TEXT }),
      body: CANCEL_OPERATION_BODY,
      response: responses({ 202: OPERATION }),
    },
    handler: async (request, reply) => {
      const { params, body, caller, rights } = request
      const operation = known(params.id, rights)
      const { id, kind, subject, service = subject, by: owner } = operation
      if (rights.isMember && !within(rights.own())(operation)) throw rights.own().denial(`cannot change ${subject}`)
      const by = principalLabel(caller)
      const isToken = caller.kind === 'person' && caller.rights === 'deploy'
      const isOwners = kind === 'restore' || kind === 'import'
      const denial =
        !rights.isAdmin && ADMIN_KINDS.includes(kind) && !(isOwners && within(rights.owned())(operation))
          ? `Only ${isOwners ? "the project's owner or " : ''}an admin may cancel operation ${id} (${kind} ${service})`
          : isToken && owner !== by
            ? `A deploy token may cancel only its own operations. Ask an operator to cancel operation ${id}`
            : undefined
      if (denial !== undefined) throw new RpcError('P2P_RPC_ACCESS_DENIED', denial, { operation: id })
      request.actNote = `${kind} ${service}${body?.force ? ', without undoing it' : ''}`
      // A deploy has already checked that its own author may return to the previous version.
      const cancellation = {
        by,
        mayRestorePrivileges: rights.isAdmin || owner === by,
        isForced: body?.force === true,
      }
      return reply.code(202).send(toSnakeCase(await operations().cancel(id, cancellation)))
    },
  })
}
