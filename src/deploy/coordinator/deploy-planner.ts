import { DeployError } from '../../base/errors.ts'
import type { UnusedDataAdmin } from '../../data/contract/unused-data.ts'
import type { DeployPlan, DeployRequest } from '../contract/deployment.ts'
import { isContainer, type ServicePlan } from '../plan/index.ts'
import type { RetainedBundles } from './retained-versions.ts'
import { assumedPlan, type PreparedDeployment } from './prepare-deployment.ts'
import type { AssumedState, DeploymentPreview, DeploymentPreviewNeeds, Gathered } from './deployment-preview.ts'
import type { ClusterUnusedData } from './cluster-unused-data.ts'
import type { EngineCheck } from './engine-check.ts'
import { withEmptyStart, withOnlyBackups } from './volume-checks.ts'

export interface DeployPlannerNeeds extends DeploymentPreviewNeeds {
  unusedData: UnusedDataAdmin & Pick<ClusterUnusedData, 'refreshWritten'>
  retained: RetainedBundles
  checkEngines: EngineCheck
  /** Adds what can be said only about the whole cluster. @param plans all services, as they would be after the deploy */
  reviewPlan: (previews: readonly DeployPlan[], plans: readonly ServicePlan[]) => Promise<DeployPlan[]>
}

/** Completes the preview of a deploy with the checks that have to ask the nodes. */
export class DeployPlanner {
  readonly #needs: DeployPlannerNeeds
  readonly #preview: DeploymentPreview

  constructor(needs: DeployPlannerNeeds, preview: DeploymentPreview) {
    this.#needs = needs
    this.#preview = preview
  }

  async plan(request: DeployRequest): Promise<PreparedDeployment> {
    const { clock, state, unusedData, reviewPlan } = this.#needs
    await unusedData.refreshWritten([request.service])
    const prepared = await this.prepare(request)
    if (prepared.preview.refusals.length > 0) return prepared
    const current = state.plan(request.service)
    const plans = [...state.plans().filter((plan) => plan !== current), assumedPlan(current, prepared, clock.wallMs())]
    const [preview] = await reviewPlan([prepared.preview], plans)
    return { ...prepared, preview: preview as DeployPlan }
  }

  async prepare(request: DeployRequest, assumed?: AssumedState): Promise<PreparedDeployment> {
    return this.checked(request, await this.#preview.gather(request), assumed)
  }

  /** Previews a request, and checks the engines of the nodes that would run its containers. */
  async checked(request: DeployRequest, gathered: Gathered, assumed?: AssumedState): Promise<PreparedDeployment> {
    const prepared = await this.#needs.reconciler.inTurn(async () =>
      this.#preview.prepare(request, 'a plan', gathered, assumed),
    )
    if (prepared.preview.refusals.length === 0 && (await this.#hasLostLeftData(request.service)))
      prepared.preview = withEmptyStart(
        prepared.preview,
        withOnlyBackups(prepared.deployment, request.service),
        request,
      )
    const { preview, deployment } = prepared
    if (preview.refusals.some(({ code, approver }) => code === 'P2P_RPC_ACCESS_DENIED' && !approver)) {
      await this.#needs.reconciler.inTurn(() => this.#discardUpload(request))
      return prepared
    }
    if (!isContainer(deployment) || deployment.isStopped) return prepared
    const problems = await this.#needs.checkEngines(
      preview.nodes.filter(({ to }) => to > 0).map(({ nodeId }) => nodeId),
    )
    if (request.force) return { ...prepared, preview: { ...preview, warnings: [...preview.warnings, ...problems] } }
    const refusals = problems.map((message) => ({ code: 'P2P_DEPLOY_REFUSED', message }))
    return { ...prepared, preview: { ...preview, refusals: [...preview.refusals, ...refusals] } }
  }

  /** Whether a removed service has backups, but its nodes no longer have its data. In a project, the directory's record detects a reinstalled node. */
  async #hasLostLeftData(service: string): Promise<boolean> {
    const { state, lastBackupOf } = this.#needs
    const left = state.dataLeftOn(service)
    if (state.plan(service) || state.formerProjectOf(service) || left.length === 0 || !lastBackupOf(service))
      return false
    const { copies, silent_nodes: silent } = await this.#needs.unusedData.list(service)
    return ![...copies, ...silent].some(({ node_id: nodeId }) => left.includes(nodeId))
  }

  /** Removes the bundle of a request that the caller was not allowed to make, unless a retained version uses it. */
  async #discardUpload({ service, artifact }: DeployRequest): Promise<void> {
    const { artifacts, retained } = this.#needs
    if (artifact === undefined || artifacts.get(artifact)?.service !== service) return
    if (!(await retained.all()).kept.has(artifact)) await artifacts.discard(artifact)
  }
}

/** Throws if the plan has refusals. If there is only one refusal, the error uses that refusal's code. @throws {DeployError} */
export function refuse({ service, refusals }: Pick<DeployPlan, 'service' | 'refusals'>, action = 'deployed'): void {
  const [first] = refusals
  if (!first) return
  const message = `Service ${service} was not ${action}: ${refusals.map((refusal) => refusal.message).join('; ')}`
  const code = OWN_CODES.find((candidate) => candidate === first.code)
  throw new DeployError(refusals.length === 1 && code ? code : 'P2P_DEPLOY_REFUSED', message, { service, refusals })
}

const OWN_CODES = [
  'P2P_DEPLOY_BUSY',
  'P2P_DEPLOY_ARTIFACT_UNKNOWN',
  'P2P_DEPLOY_INVALID',
  'P2P_DEPLOY_NO_EARLIER',
  'P2P_DEPLOY_SECRET_UNKNOWN',
] as const
