import { z } from 'zod'
import { principalLabel } from '../../base/cluster/identity.ts'
import { DeployError, RpcError } from '../../base/errors.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { APPROVERS, PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { PROJECT } from '../../deploy/contract/project-schemas.ts'
import { PROPOSALS } from '../../pushes/contract/proposal.ts'
import { APPROVER_TEXTS } from '../../pushes/contract/push-text.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import type { App } from '../server/fastify-app.ts'
import { responses } from '../server/response-schemas.ts'
import { Rights } from '../../access/rights/rights.ts'
import { projectRequests, withoutValues } from '../../access/projects/project-requests.ts'

const tags = ['deployments']
const params = z.object({ project: PROJECT_NAME, id: z.string().max(64) })
const REASON_LENGTH_MAX = 200

/** Routes that list and decide the proposals of agents. Coordinator only. */
export function registerProposalRoutes(app: App, needs: RouteNeeds): void {
  const proposals = coordinatorPart(needs.proposals, needs.membership, 'manage proposals')
  const projects = coordinatorPart(needs.projects, needs.membership, 'manage proposals')
  const people = coordinatorPart(needs.people, needs.membership, 'manage proposals')
  const { requestOf, rollbackOf, planned } = projectRequests(needs)
  const serviceAccount = (label: string) =>
    people()
      .admin.list()
      .find(({ name, role, program }) => program && principalLabel({ kind: 'person', name, role }) === label)

  app.route({
    method: 'GET',
    url: '/api/proposals',
    schema: {
      operationId: 'listProposals',
      summary: 'List the deploys and rollbacks that agents have proposed',
      tags,
      response: responses({ 200: PROPOSALS }),
    },
    handler: async ({ rights }) => {
      const visible = rights.visible()
      const own = rights.own()
      const mayDecide = rights.may('DELETE /api/proposals/{project}/{id}')
      const shown = proposals()
        .list()
        .filter(({ project }) => visible.hasProject(project))
        .map((each) => (mayDecide && own.hasProject(each.project) ? each : { ...each, plan: withoutValues(each.plan) }))
      return { proposals: toSnakeCase(shown) }
    },
  })

  app.route({
    method: 'POST',
    url: '/api/proposals/:project/:id/approve',
    schema: {
      operationId: 'approveProposal',
      summary: 'Approve a proposal, and deploy it',
      description: 'It is refused if the project or the plan has changed. A service account cannot approve.',
      tags,
      params,
      response: responses({ 202: PROJECT }),
    },
    handler: async (incoming, reply) => {
      const { caller, rights } = incoming
      const { project, id } = incoming.params
      const by = principalLabel(caller)
      if (serviceAccount(by))
        throw new RpcError('P2P_RPC_ACCESS_DENIED', 'A service account cannot approve a proposal. Sign in as a user')
      const { change, ...proposal } = proposals().get(project, id)
      incoming.actNote = `proposed by ${proposal.by}`
      const { approver } = proposal.approval
      const rank = rights.isMember ? 'member' : rights.isAdmin ? 'admin' : 'operator'
      if (APPROVERS.indexOf(rank) < APPROVERS.indexOf(approver))
        throw new RpcError('P2P_RPC_ACCESS_DENIED', `Proposal ${id} needs the approval of ${APPROVER_TEXTS[approver]}`)
      const { name, program } = serviceAccount(proposal.by) ?? {}
      if (name === undefined || program !== 'agent')
        throw new DeployError(
          'P2P_DEPLOY_STALE_PROPOSAL',
          `The agent that made proposal ${id} has been removed. Reject it`,
        )
      // The approver's own rights would also lift what nobody has seen.
      const agent = new Rights(needs, { kind: 'person', name, role: 'viewer', rights: 'agent' })
      const { request, steps } = await proposals().confirm(
        proposal,
        () =>
          'deploy' in change
            ? requestOf(project, change.deploy, agent)
            : rollbackOf(project, { revision: change.rollbackTo }, agent),
        (each) => planned(each, agent),
      )
      const reason = cutText([`proposed by ${name}`, request.reason].filter(Boolean).join(': '), REASON_LENGTH_MAX)
      const status = await projects().deploy({ ...request, reason }, steps, by)
      await proposals().remove(id)
      return reply.code(202).send(toSnakeCase(status))
    },
  })

  app.route({
    method: 'DELETE',
    url: '/api/proposals/:project/:id',
    schema: {
      operationId: 'rejectProposal',
      summary: 'Reject a proposal',
      tags,
      params,
      response: responses({ 204: z.undefined().register(SCHEMA_DOCS, { description: 'Rejected' }) }),
    },
    handler: async (incoming, reply) => {
      const { id, by } = proposals().get(incoming.params.project, incoming.params.id)
      incoming.actNote = `proposed by ${by}`
      await proposals().remove(id)
      return reply.code(204).send(undefined)
    },
  })
}
