import { coordinatorPart, coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { DeployError, RpcError } from '../../base/errors.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { APPROVERS } from '../../deploy/contract/deployment-schemas.ts'
import type { ProjectRequest, ProjectStatus } from '../../deploy/contract/project.ts'
import type { ProposalStatus } from '../../pushes/contract/proposal.ts'
import { APPROVER_TEXTS } from '../../pushes/contract/push-text.ts'
import type { Approver } from '../../pushes/contract/repository.ts'
import type { User } from '../accounts/user.ts'
import { Rights, type RightsNeeds } from '../rights/rights.ts'
import { projectRequests, withoutValues, type ProjectRequestNeeds } from './project-requests.ts'

const REASON_LENGTH_MAX = 200

/** Returns the rank with which a caller approves a push or a proposal. */
export function approverRank(rights: Rights): Approver {
  if (rights.isMember) return 'member'
  return rights.isAdmin ? 'admin' : 'operator'
}

/** Returns the proposals that a caller may view. Only those who may decide a proposal see the values in its plan. */
export function visibleProposals(rights: Rights, all: readonly ProposalStatus[]): ProposalStatus[] {
  const visible = rights.visible()
  const own = rights.own()
  const mayDecide = rights.may('DELETE /api/proposals/{project}/{id}')
  return all
    .filter(({ project }) => visible.hasProject(project))
    .map((each) => (mayDecide && own.hasProject(each.project) ? each : { ...each, plan: withoutValues(each.plan) }))
}

/**
 * Checks that the caller may approve a proposal, and starts it with the rights of the agent that made it.
 * @param incoming receives the note for the audit log, even if the approval then fails
 * @throws {P2PError} P2P_RPC_ACCESS_DENIED, P2P_DEPLOY_STALE_PROPOSAL
 */
export async function approveProposal(
  needs: ProjectRequestNeeds,
  { project, id }: Pick<ProposalStatus, 'project' | 'id'>,
  incoming: { rights: Rights; actNote?: string | undefined },
): Promise<ProjectStatus> {
  const proposals = coordinatorPart(needs.proposals, needs.membership, 'manage proposals')
  const projects = coordinatorPart(needs.projects, needs.membership, 'manage proposals')
  const { requestOf, rollbackOf, updateOf, planned } = projectRequests(needs)

  const { rights } = incoming
  const by = principalLabel(rights.caller)
  if (findServiceAccount(needs, by))
    throw new RpcError('P2P_RPC_ACCESS_DENIED', 'A service account cannot approve a proposal. Sign in as a user')

  const { change, ...proposal } = proposals().get(project, id)
  incoming.actNote = `proposed by ${proposal.by}`
  const { approver } = proposal.approval
  const rank = approverRank(rights)
  if (APPROVERS.indexOf(rank) < APPROVERS.indexOf(approver))
    throw new RpcError('P2P_RPC_ACCESS_DENIED', `Proposal ${id} needs the approval of ${APPROVER_TEXTS[approver]}`)

  const { name, program } = findServiceAccount(needs, proposal.by) ?? {}
  if (name === undefined || program !== 'agent')
    throw new DeployError('P2P_DEPLOY_STALE_PROPOSAL', `The agent that made proposal ${id} has been removed. Reject it`)

  // The approver's own rights would also lift what nobody has seen.
  const agent = new Rights(needs, { kind: 'person', name, role: 'viewer', rights: 'agent' })
  const proposedRequest = (): ProjectRequest => {
    if ('deploy' in change) return requestOf(project, change.deploy, agent)
    if ('updates' in change) return updateOf(project, change, agent)
    return rollbackOf(project, { revision: change.rollbackTo }, agent)
  }
  const { request, steps } = await proposals().confirm(proposal, proposedRequest, (each) => planned(each, agent))

  const reason = cutText([`proposed by ${name}`, request.reason].filter(Boolean).join(': '), REASON_LENGTH_MAX)
  const status = await projects().deploy({ ...request, reason, proposedBy: proposal.by }, steps, by)
  await proposals().remove(id)
  return status
}

function findServiceAccount({ people, membership }: RightsNeeds, label: string): User | undefined {
  if (!people) throw coordinatorOnly(membership, 'manage proposals')
  return people.admin
    .list()
    .find(({ name, role, program }) => program && principalLabel({ kind: 'person', name, role }) === label)
}
