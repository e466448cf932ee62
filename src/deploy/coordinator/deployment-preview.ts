import { codeOf, messageOf } from '../../base/errors.ts'
import { type Membership, NODE_FEATURES } from '../../base/cluster/member.ts'
import { ownValue } from '../../base/json/own-value.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { Deployment, DeployPlan, DeployRequest, VariableSet } from '../contract/deployment.ts'
import { targetOf } from '../contract/operation.ts'
import { settingTextOf } from '../contract/setting-text.ts'
import { directoriesOf } from '../contract/volumes.ts'
import { changeTo, deploymentOf, type PlanNode, type ServicePlan } from '../plan/index.ts'
import { usesDataOn } from '../plan/move.ts'
import type { SecretStore } from '../secrets/secret-store.ts'
import type { CallerLedger } from './caller-ledger.ts'
import type { DeploymentFeature } from './deployment-features.ts'
import type { DesiredState } from './desired-state.ts'
import { type ContractOfBundle, KnownContracts } from './known-contracts.ts'
import type { LimitChecks } from './limits/limit-checks.ts'
import type { OrchestratorArtifacts } from './orchestrator-artifacts.ts'
import type { PlanSizeLimit } from './plan-size-limit.ts'
import type { PreparationInput } from './preparation.ts'
import { type PreparedDeployment, prepareDeployment } from './prepare-deployment.ts'
import { lostPrivateCalls, type RecordedCall } from './private-calls.ts'
import { loginVersion } from './projects/generated-secrets.ts'
import type { Reconciler } from './reconciler.ts'
import type { ReleaseCommandLog } from './release-command-log.ts'
import { brokenUrlWarnings } from './url-secrets.ts'
import { homeWarnings } from './home-warnings.ts'
import { type EmptyStart, onceOnly, withEmptyStart, withOnlyBackups } from './volume-checks.ts'
import type { ProjectMembers } from '../../base/services/project-index.ts'
import { type BrokenMethod, taskChanges } from '../plan/compatibility/task-changes.ts'
import { type TaskEvidence, taskVerdict } from '../plan/compatibility/task-verdict.ts'
import { countStoredTasks, type WaitingTasksNeeds } from './scopes/waiting-tasks.ts'
import { isPlacedAlike } from '../plan/placement-cache.ts'

export interface DeploymentPreviewNeeds extends WaitingTasksNeeds {
  membership: Membership
  state: DesiredState
  reconciler: Reconciler
  secrets: SecretStore
  artifacts: OrchestratorArtifacts
  callers: CallerLedger
  /** Whether the name is reserved for a built-in service. */
  isReserved: (service: string) => boolean
  /** Whether the deploy of its project restores a service's data, on another node if necessary. */
  isRestoredByDeploy: (service: string) => boolean
  lastBackupOf: (directory: string) => string | undefined
  features: readonly DeploymentFeature[]
  limitChecks: LimitChecks
  members?: ProjectMembers | undefined
  isUnlistedAccount?: ((name: string) => boolean) | undefined
  releaseCommandLog: ReleaseCommandLog
  variablesOf: (project: string | undefined) => VariableSet | undefined
}

/** The state in which a service of a project is planned: that after the services before it have been deployed. */
export type AssumedState = Pick<PreparationInput, 'plans' | 'secretVersion'>

/** Contracts of bundles, by digest. */
export type BundleContracts = ReadonlyMap<ArtifactDigest, ContractOfBundle>

/** What a preview needs that takes time to find out. */
export interface Gathered {
  contracts: BundleContracts
  /** The tasks of the methods that the request would break. */
  storedTasks: TaskEvidence['stored']
}

/** Computes the effect of a request on the current cluster, and any reasons to reject it. Has no side effects. */
export class DeploymentPreview {
  readonly #needs: DeploymentPreviewNeeds
  readonly #sizeLimit: PlanSizeLimit
  readonly #contracts: KnownContracts

  constructor(needs: DeploymentPreviewNeeds, capacity: PlanSizeLimit) {
    this.#needs = needs
    this.#sizeLimit = capacity
    this.#contracts = new KnownContracts(needs.artifacts)
  }

  /** Returns the contracts of the current and requested bundles by digest, if the request changes the bundle or its configuration. */
  async contractsFor({ service, artifact, config }: DeployRequest): Promise<BundleContracts> {
    const current = this.#needs.state.deployment(service)
    const requested = artifact ?? current?.artifact
    if (requested === undefined || (requested === current?.artifact && !config)) return new Map()
    // Its methods are known only after its build, and the rollout compares them then.
    if (this.#needs.artifacts.get(requested)?.isSource) return new Map()

    const [before, after] = await Promise.all([
      current && current.artifact !== requested ? this.#contracts.of(current.artifact) : undefined,
      this.#contracts.of(requested, config ?? current?.config ?? {}),
    ])
    return new Map([...(current && before ? [[current.artifact, before] as const] : []), [requested, after]])
  }

  /** Returns the changes in a request after which stored tasks may no longer run. */
  taskChangesOf({ service, artifact }: DeployRequest, contracts: BundleContracts): BrokenMethod[] {
    const current = this.#needs.state.deployment(service)?.artifact
    if (current === undefined || artifact === undefined || artifact === current) return []

    const before = contracts.get(current)?.methods
    const after = contracts.get(artifact)?.methods
    return before && after ? taskChanges(before, after) : []
  }

  /** @param countsTasks false if their number decides nothing, and nobody would read it */
  async gather(request: DeployRequest, countsTasks = true): Promise<Gathered> {
    const contracts = await this.contractsFor(request)
    const changes = countsTasks ? this.taskChangesOf(request, contracts) : []
    return { contracts, storedTasks: await countStoredTasks(this.#needs, request.service, changes) }
  }

  /** Says what a rollback of one service to a bundle means for its tasks. */
  async rollbackTaskNotes(service: string, artifact: ArtifactDigest): Promise<string[]> {
    const request = { service, artifact }
    const { contracts, storedTasks } = await this.gather(request)
    const use = { ...this.#taskUse(request, storedTasks), isRollback: true }
    return this.taskChangesOf(request, contracts).flatMap((change) => taskVerdict(service, change, use).warning ?? [])
  }

  /** @param gathered from {@link gather} */
  prepare(request: DeployRequest, by: string, gathered: Gathered, assumed?: AssumedState): PreparedDeployment {
    const { contracts, storedTasks } = gathered
    const { clock, state, reconciler, secrets, artifacts, callers, isReserved, features } = this.#needs
    const plan = state.plan(request.service)
    const current = plan && deploymentOf(plan).artifact
    const requested = request.artifact ?? current
    const prepared = prepareDeployment({
      request,
      features,
      advice: reconciler.advice,
      projectVariables:
        request.projectVariables ?? this.#needs.variablesOf(request.project ?? (plan && deploymentOf(plan).project)),
      plans: assumed?.plans ?? state.plans(),
      isPlaced: this.#isPlaced(request.service, assumed),
      directories: state.directories(),
      dataHistoryOf: (deployment) => this.#needs.releaseCommandLog.historyOf(targetOf(deployment)),
      generation: state.lastGeneration(request.service) + 1,
      nodes: reconciler.planNodes().map((node) => this.#withKnownFeatures(node, plan)),
      reports: reconciler.reports(),
      services: new Set(reconciler.servicesUp().keys()),
      artifact: requested === undefined ? undefined : artifacts.get(requested),
      artifactBefore: current === undefined ? undefined : artifacts.get(current),
      manifestOf: ({ artifact }) => artifacts.get(artifact)?.manifest,
      isUnbuilt: ({ artifact }) => artifacts.get(artifact)?.isSource === true,
      contracts: {
        before: requested === current ? undefined : contracts.get(current ?? ''),
        after: contracts.get(requested ?? ''),
      },
      callersOf: (method) => callers.callersOf(request.service, method).map((caller) => this.#namedByKind(caller)),
      taskUse: this.#taskUse(request, storedTasks),
      secretVersion: (name) => {
        const login = loginVersion(state, request.service, name)
        if (assumed && login === undefined) return assumed.secretVersion(name)
        return secrets.version(name, login ?? ownValue(request.rollback?.secretVersions ?? {}, name))
      },
      isReserved,
      clusterUseOf: secrets.clusterUseOf,
      homeWarnings: homeWarnings(reconciler.reports(), [request.service]),
      by,
      atMs: clock.wallMs(),
    })
    const checked = this.#withSizeCheck(request.isProjectStep ? prepared : this.#withLimitCheck(prepared), assumed)
    const start = checked.refusals.length === 0 && !request.preview && this.#emptyReturn(prepared)
    const preview = start ? withEmptyStart(checked, start, request) : checked
    const lost = lostPrivateCalls(
      preview,
      this.#callsAcrossProjects(prepared.deployment),
      this.#needs.membership.members(),
    )
    const data = this.#dataAdvice(request.service, preview)
    // A refused request may name secrets that are not the caller's.
    const urls = preview.refusals.length > 0 ? [] : this.#brokenUrls(prepared.deployment)
    const added =
      preview.refusals.length > 0 ? [] : features.flatMap((each) => each.notes?.({ ...prepared, request }) ?? [])
    const notes = added.length > 0 && { notes: [...(preview.notes ?? []), ...added] }
    return {
      ...prepared,
      preview: { ...preview, ...notes, warnings: [...preview.warnings, ...lost, ...data, ...urls] },
    }
  }

  #taskUse({ service, changedBefore = [], rollback }: DeployRequest, stored: TaskEvidence['stored']): TaskEvidence {
    const { callers } = this.#needs
    return {
      stored,
      changedBefore,
      isRollback: rollback !== undefined,
      hasRunOwnTask: (method) => callers.hasRunOwnTask(service, method),
      publishersOf: (method) => callers.publishersOf(service, method),
    }
  }

  #callsAcrossProjects(next: Deployment): RecordedCall[] {
    const { state, callers } = this.#needs
    const projectOf = (service: string): string | undefined =>
      (service === next.service ? next : state.deployment(service))?.project
    return callers
      .calls()
      .filter(({ caller, service }) => projectOf(caller) === undefined || projectOf(caller) !== projectOf(service))
  }

  #isPlaced(service: string, assumed: AssumedState | undefined): boolean {
    const { state, reconciler } = this.#needs
    const { wanted, problems } = reconciler.placement(service)
    if (wanted === 0 || problems.length > 0) return false

    return (assumed?.plans ?? []).every((plan) => {
      const current = state.plan(plan.service)
      return current === plan || (current !== undefined && isPlacedAlike(deploymentOf(current), deploymentOf(plan)))
    })
  }

  /** Finds out whether a service would return without the data that it left: on other nodes, or when only its backups remain. */
  #emptyReturn({ deployment, preview }: PreparedDeployment): EmptyStart | undefined {
    const { state, artifacts, lastBackupOf } = this.#needs
    const { service, job, volumes } = deployment
    const manifest = artifacts.get(deployment.artifact)?.manifest
    if (!volumes && (job || manifest?.data === 'ephemeral')) return undefined
    // A service of a project may have been on a node only for its volumes.
    const leftOn = (name: string): readonly string[] => {
      const { place } = state.directories().find(({ directory }) => directory === name) ?? {}
      const lone = state.formerProjectOf(name) === undefined ? state.dataLeftOn(name) : []
      return lone.length > 0 || !place ? lone : [place.nodeId]
    }
    const unused = directoriesOf(deployment).filter(
      (name) => !state.plan(name) && !state.plans().some((plan) => directoriesOf(deploymentOf(plan)).includes(name)),
    )
    const left = unused.includes(service) ? leftOn(service) : []
    const [home] = left
    if (home !== undefined && preview.nodes.length > 0 && !preview.nodes.some(({ nodeId }) => left.includes(nodeId)))
      return {
        service,
        consent: onceOnly(deployment),
        cause: `${service} would start without the data it left on ${left.join(', ')} when the service was removed`,
        remedy: `To reuse that data, deploy with ${settingTextOf({ deployment, manifest })('label', ['node', home])}`,
      }
    const saved = unused.find((name) => lastBackupOf(name) && leftOn(name).length === 0)
    return saved === undefined ? undefined : withOnlyBackups(deployment, saved)
  }

  #brokenUrls(deployment: Deployment): string[] {
    const { artifacts, secrets } = this.#needs
    return brokenUrlWarnings(deployment, artifacts.get(deployment.artifact)?.manifest, (name) =>
      secrets.value(name, ownValue(deployment.secretVersions ?? {}, name) ?? 0),
    )
  }

  /** A node that has not been seen since the coordinator started has at least the features with which it ran the service. */
  #withKnownFeatures(node: PlanNode, plan: ServicePlan | undefined): PlanNode {
    if (!plan || !usesDataOn(plan, node.nodeId) || this.#needs.membership.get(node.nodeId)) return node
    // The restore checks the node that takes its place.
    if (this.#needs.isRestoredByDeploy(plan.service)) return { ...node, features: Object.keys(NODE_FEATURES) }
    return { ...node, features: plan.deployments[0]?.requires ?? [] }
  }

  /** The planner reports unavailable data only after a grace period. */
  #dataAdvice(service: string, { warnings }: DeployPlan): string[] {
    const remedy = this.#needs.reconciler.advice.remedy(service)
    if (remedy === undefined || this.#needs.isRestoredByDeploy(service)) return []
    if (warnings.some((warning) => warning.includes(remedy))) return []
    return [`${service} cannot start without its data: ${remedy}`]
  }

  /** Renames a service account to `program:<name>`, because nodes report both users and service accounts as `person:<name>`. */
  #namedByKind(caller: string): string {
    const serviceAccounts = this.#needs.membership.members().flatMap(({ record }) => record.programs ?? [])
    const name = /^person:(.*)/.exec(caller)?.[1] ?? ''
    const isProgram = serviceAccounts.some((account) => account.name === name) || this.#needs.isUnlistedAccount?.(name)
    return isProgram ? `program:${name}` : caller
  }

  /** The plan of a project checks its services together instead. */
  #withLimitCheck({ preview, deployment }: PreparedDeployment): PreparedDeployment {
    // A caller who may not deploy into the project must not learn its use.
    if (preview.refusals.some(({ code }) => code === 'P2P_RPC_ACCESS_DENIED')) return { preview, deployment }
    const { refusals } = this.#needs.limitChecks.check({ project: deployment.project, deployments: [deployment] })
    return { deployment, preview: { ...preview, refusals: [...preview.refusals, ...refusals] } }
  }

  /** Adds a refusal to the preview if the deployment would make a node's plan too large. */
  #withSizeCheck({ preview, deployment }: PreparedDeployment, assumed: AssumedState | undefined): DeployPlan {
    // A rejected request may have no valid deployment to measure.
    if (preview.refusals.length > 0) return preview
    try {
      const plan = changeTo(this.#needs.state.plan(deployment.service), deployment, this.#needs.clock.wallMs())
      this.#sizeLimit.checkChange(plan, 'it does not fit on a node', assumed?.plans)
      return preview
    } catch (error) {
      if (codeOf(error) !== 'P2P_DEPLOY_REFUSED') throw error
      return { ...preview, refusals: [...preview.refusals, { code: 'P2P_DEPLOY_REFUSED', message: messageOf(error) }] }
    }
  }
}
