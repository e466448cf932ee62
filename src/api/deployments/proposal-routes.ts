import { z } from 'zod'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { PROJECT } from '../../deploy/contract/project-schemas.ts'
import { PROPOSALS } from '../../pushes/contract/proposal.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { noBody } from '../server/response-schemas.ts'
import { routesOf } from '../server/routes.ts'
import { approveProposal, visibleProposals } from '../../access/projects/approvals.ts'

const params = z.object({ project: PROJECT_NAME, id: z.string().max(64) })

/** Routes that list and decide the proposals of agents. Coordinator only. */
export function registerProposalRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'deployments')
  const proposals = coordinatorPart(needs.proposals, needs.membership, 'manage proposals')

  route('GET /api/proposals', {
    operationId: 'listProposals',
    summary: 'List the deploys and rollbacks that agents have proposed',
    response: { 200: PROPOSALS },
    handler: async ({ rights }) => ({ proposals: toSnakeCase(visibleProposals(rights, proposals().list())) }),
  })

  route('POST /api/proposals/{project}/{id}/approve', {
    operationId: 'approveProposal',
    summary: 'Approve a proposal, and deploy it',
    description: 'It is refused if the project or the plan has changed. A service account cannot approve.',
    params,
    response: { 202: PROJECT },
    handler: async (incoming, reply) => {
      const status = await approveProposal(needs, incoming.params, incoming)
      return reply.code(202).send(toSnakeCase(status))
    },
  })

  route('DELETE /api/proposals/{project}/{id}', {
    operationId: 'rejectProposal',
    summary: 'Reject a proposal',
    params,
    response: { 204: noBody('Rejected') },
    handler: async (incoming, reply) => {
      const { id, by } = proposals().get(incoming.params.project, incoming.params.id)
      incoming.actNote = `proposed by ${by}`
      await proposals().remove(id)
      return reply.code(204).send(undefined)
    },
  })
}
