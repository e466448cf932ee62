import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { principalLabel } from '../../base/cluster/identity.ts'
import { DeployError, RpcError } from '../../base/errors.ts'
import type { Internal } from '../../base/json/field-names.ts'
import { didYouMean } from '../../base/text/did-you-mean.ts'
import type { PROJECT_REQUEST } from '../../deploy/contract/project-schemas.ts'
import {
  type ProjectPlan,
  type ProjectRequest,
  type ProjectStatus,
  requireAccepted,
  type RollbackChoice,
  type Projects,
  type UpdateChoice,
} from '../../deploy/contract/project.ts'
import { limitsOf } from '../../deploy/contract/rights.ts'
import type { GatewayAdmin } from '../../gateway/contract/gateway-admin.ts'
import type { Zones } from '../../gateway/contract/zones.ts'
import { planHosts } from '../../gateway/hosts/index.ts'
import type { Previews } from '../../pushes/contract/previews.ts'
import type { ProposedChange, Proposals } from '../../pushes/contract/proposal.ts'
import { APPROVER_TEXTS } from '../../pushes/contract/push-text.ts'
import { DEPLOY_REHEARSAL } from '../../pushes/contract/rehearsals.ts'
import type { Repositories } from '../../pushes/contract/repository.ts'
import { hostPlanNeeds } from '../hosts/deploy-hosts.ts'
import type { HostChangeNeeds } from '../hosts/host-changes.ts'
import { HIDDEN } from '../rights/hide-names.ts'
import { expectedProjects, type Rights } from '../rights/rights.ts'
import { Permit } from '../rights/permit.ts'
import { NO_HOST_STEPS } from '../../deploy/contract/host-steps.ts'

/** Only the leader has the optional parts. */
export interface ProjectRequestNeeds extends HostChangeNeeds {
  projects?: Projects
  proposals?: Proposals
  previews?: Pick<Previews, 'list' | 'settings' | 'confine'>
  repositories?: Pick<Repositories, 'list'>
  gatewayAdmin?: Pick<GatewayAdmin, 'hosts' | 'setHost' | 'domainGrants' | 'defaultDomain'>
  zones?: Pick<Zones, 'connected' | 'holdOf'>
}

/** Turns what a caller asks of a project into a request with their rights, and plans and starts it. */
export function projectRequests(needs: ProjectRequestNeeds) {
  const projects = coordinatorPart(needs.projects, needs.membership, 'manage projects')
  const proposals = coordinatorPart(needs.proposals, needs.membership, 'manage projects')
  const previews = coordinatorPart(needs.previews, needs.membership, 'manage projects')
  const gatewayAdmin = coordinatorPart(needs.gatewayAdmin, needs.membership, 'manage gateways and hosts')

  /** @throws {RpcError} P2P_DEPLOY_UNKNOWN_SERVICE */
  function known(project: string, rights: Rights): ProjectStatus {
    const found = projects().get(project)
    const { hasProject } = rights.visible()
    if (found && hasProject(project)) return found
    const names = projects()
      .list()
      .map(({ name }) => name)
      .filter(hasProject)
    const meant = didYouMean(project, names)
    const hint = meant === undefined ? `Projects: ${names.join(', ') || 'none'}` : `Did you mean ${meant}?`
    throw new RpcError('P2P_DEPLOY_UNKNOWN_SERVICE', `Project ${project} is not deployed. ${hint}`, { project })
  }

  /** @throws {RpcError} P2P_RPC_ACCESS_DENIED if the caller is limited to other projects */
  function rightsOf(
    project: string,
    rights: Rights,
    preview?: ProjectRequest['preview'],
  ): Pick<ProjectRequest, 'project' | 'rights' | 'isAgent' | 'precedesDeploy' | 'isFromDeployer'> {
    const { isAgent } = rights
    if (!preview) {
      rights.own().requireProject(project, projects().servicesOf(project))
      return { project, isAgent, rights: rights.toDeploy(project) }
    }
    rights.own().requirePreview(preview)
    const precedesDeploy = rights.own().rehearsesDeploy(preview)
    if (preview.name === DEPLOY_REHEARSAL && preview.isRehearsal && !precedesDeploy && !isAgent)
      throw rights.own().denial(`cannot rehearse a deploy of ${preview.project}`)
    // Until an admin allows previews, only those who may deploy the project itself may rehearse it.
    const isAllowed = previews()
      .settings()
      .some((settings) => settings.project === preview.project)
    if (preview.isRehearsal && !isAllowed && !isAgent && !precedesDeploy)
      rights.own().requireProject(preview.project, projects().servicesOf(preview.project))
    const isFromDeployer = !isAgent && (precedesDeploy || rights.own().hasProject(preview.project))
    // A preview has the same limits whoever deploys it. `confine` completes them.
    return {
      project,
      isAgent,
      precedesDeploy,
      isFromDeployer,
      rights: { services: [], expectedProjects: expectedProjects(needs) },
    }
  }

  function requestOf(project: string, body: Internal<typeof PROJECT_REQUEST>, rights: Rights): ProjectRequest {
    return previews().confine({ ...body, ...rightsOf(project, rights, body.preview) })
  }

  async function planned(request: ProjectRequest, rights: Rights, options?: { isShown: boolean }) {
    const limits = limitsOf(request.rights)
    const permit = new Permit(
      limits && {
        text: rights.own().limits?.text ?? 'A preview is limited to its services',
        isMember: rights.isMember,
        // The project's plan refuses the services that the caller may not add.
        services: [...limits.services, ...request.services.map(({ service }) => service)],
        projects: [request.project],
        previewsOf: request.preview ? [request.preview.project] : [],
      },
    )
    const hostNeeds = hostPlanNeeds({ needs, admin: gatewayAdmin(), rights, permit })
    const plan = await projects().plan(request, options)
    if (request.kind === 'update') return { plan, steps: NO_HOST_STEPS, request }
    return { ...(await planHosts(hostNeeds, request, plan)), request }
  }

  function rollbackOf(project: string, choice: Pick<RollbackChoice, 'revision' | 'force'>, rights: Rights) {
    return previews().confine(
      projects().rollbackRequest({ ...choice, actor: 'user', ...rightsOf(known(project, rights).name, rights) }),
    )
  }

  function updateOf(
    project: string,
    { updates, isIntended }: Pick<UpdateChoice, 'updates' | 'isIntended'>,
    rights: Rights,
  ): ProjectRequest {
    return projects().updateRequest({ ...rightsOf(project, rights), updates, isIntended })
  }

  async function shownPlan(request: ProjectRequest, rights: Rights): Promise<ProjectPlan> {
    if (!needsApproval(request)) return (await planned(request, rights)).plan
    return withoutValues(await proposals().plan(request, (each) => planned(each, rights)))
  }

  /**
   * Starts a deploy or a rollback. For an agent, it stores a proposal instead, and throws so that no client takes that for a deploy.
   * @throws {DeployError} P2P_DEPLOY_NEEDS_APPROVAL, P2P_DEPLOY_REFUSED, P2P_DEPLOY_BUSY
   */
  async function deploy(
    change: ProposedChange,
    sent: ProjectRequest,
    incoming: { rights: Rights; actNote?: string | undefined },
  ): Promise<ProjectStatus> {
    const { rights } = incoming
    const by = principalLabel(rights.caller)
    if (needsApproval(sent)) {
      const proposal = await proposals().propose(change, sent, by, (each) => planned(each, rights))
      if (!proposal) return { ...known(sent.project, rights), operation: undefined }
      const { id, project, approval } = proposal
      incoming.actNote = `stored as proposal ${id}`
      throw new DeployError(
        'P2P_DEPLOY_NEEDS_APPROVAL',
        `${project} is unchanged, because an agent's change needs approval. It is stored as proposal ${id}. To go ahead, ${APPROVER_TEXTS[approval.approver]} approves it on the project's page in the dashboard, or runs: p2p repos approve ${project} --proposal ${id}`,
        { project, proposal: id },
      )
    }
    const { plan, steps, request } = await planned(sent, rights, { isShown: false })
    requireAccepted(plan, sent.rollback ? 'rolled back' : 'deployed')
    const status = await projects().deploy(request, steps, by)
    if ('deploy' in change && change.deploy.prune && plan.unlisted.length > 0)
      incoming.actNote = `prunes ${plan.unlisted.join(', ')}`
    return status
  }

  return { known, rightsOf, requestOf, rollbackOf, updateOf, planned, shownPlan, deploy }
}

function needsApproval({ isAgent, confinement }: ProjectRequest): boolean {
  return isAgent === true && !confinement
}

/** Hides the values of variables and settings, which only those who may deploy a project may read. */
export function withoutValues(plan: ProjectPlan): ProjectPlan {
  const isConfidential = /^(env|config|defaultConfig|(exec|container)\.(env|labels|build))(\.|$)/
  const services = plan.services.map((each) => ({
    ...each,
    changes: each.changes.map(({ path, from, to }) =>
      isConfidential.test(path) ? { path, from: from && HIDDEN, to: to && HIDDEN } : { path, from, to },
    ),
  }))
  const comparison = plan.comparison?.map((row) =>
    row.kind === 'variable' ? { ...row, current: row.current && HIDDEN, after: row.after && HIDDEN } : row,
  )
  return { ...plan, services, comparison }
}
