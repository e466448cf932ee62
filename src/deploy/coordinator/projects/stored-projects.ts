import { DeployError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { SerialQueue } from '../../../base/async/serial-queue.ts'
import type { MoveRequest } from '../../contract/deployment.ts'
import { servicesToMove } from '../../contract/move-progress.ts'
import type { OperationKind, OperationStatus } from '../../contract/operation.ts'
import type { HostSteps } from '../../contract/host-steps.ts'
import {
  keepsFile,
  type ProjectPlan,
  type ProjectRequest,
  type Projects,
  type ProjectStatus,
  requireAccepted,
  type RehearsalStart,
  type RevisionStatus,
  type RollbackChoice,
  type ServiceDefinitions,
  type UpdateChoice,
} from '../../contract/project.ts'
import { deploymentOf } from '../../plan/index.ts'
import { isWaitedFor } from '../operations/operation-runner.ts'
import { endsInstances } from '../written/reported-data.ts'
import { actorOf, busyError } from '../operations/operation-text.ts'
import { type PlannedStep, REPLACEABLE, type StoredOperation } from '../operations/operation.ts'
import { rolloutStatus } from '../service-status.ts'
import type { StoredOrchestratorNeeds } from '../stored-orchestrator.ts'
import type { ComparisonRow } from '../../contract/comparison.ts'
import { beginChange, type ChangeNeeds } from './begin-change.ts'
import type { PartialChanges } from './partial-changes.ts'
import { withDatabaseSecrets } from './generated-secrets.ts'
import { planProject } from './plan-project.ts'
import { ownedServices, plansOf, projectTarget, servicesOf, stillNeeded } from './project-services.ts'
import { withResults } from './project-features.ts'
import { failuresOf, isShownAsDeploy, revisionOf, storedDeployOf } from './project-results.ts'
import { missingReleaseCommands } from './project-state.ts'
import { controlSteps, moveStepsFor, removalSteps } from './project-steps.ts'
import { releaseCommandRequest } from './release-command-request.ts'
import { buildOfBundle, isRefusedAddition, runningRevision } from './revisions.ts'
import { rollbackRequest } from './rollback-request.ts'
import type { RevisionBuild } from '../../../builds/contract/build.ts'
import type { ProjectAccess } from '../../contract/project-access.ts'
import type { ProjectLimits } from '../../contract/project-limits.ts'
import type { ProjectVariables } from '../../contract/project-variables.ts'
import { changeVariables } from '../variables/change-variables.ts'
import { listVariables } from '../variables/list-variables.ts'
import { undoRequest } from './undo-request.ts'
import type { ProjectTrials } from '../../contract/trial.ts'
import { projectTrials, trialStatus, trialSummary } from '../trials/revision-trials.ts'
import type { SiteVisits } from '../pages/site-visits.ts'
import { repeatableBuild } from './rebuild-request.ts'
import { updateRequest } from './update-request.ts'

export interface StoredProjectsNeeds extends ChangeNeeds, Pick<StoredOrchestratorNeeds, 'reviewPlan' | 'unusedData'> {
  log: Logger
  partialChanges: PartialChanges
  limits: ProjectLimits
  visits: Pick<SiteVisits, 'recheck'>
  access: ProjectAccess
  /** Has the last word on a deploy, before it changes anything. */
  admit: (request: ProjectRequest, by: string) => Promise<void>
  /** Returns the commands that return a project's databases to a time. */
  restoreCommands: (project: string, atMs: number) => string[]
}

/** Checks the requests for projects, and turns each into an operation. */
export class StoredProjects implements Projects {
  readonly #needs: StoredProjectsNeeds
  /** Two projects must not both claim the name of a service. */
  readonly #deploys = new SerialQueue()

  readonly limits: ProjectLimits
  readonly access: ProjectAccess
  readonly trials: ProjectTrials
  readonly variables: ProjectVariables = {
    list: (project) => listVariables(this.#needs, project),
    change: (change, by) =>
      this.#needs.operations.enter(projectTarget(change.project), () => changeVariables(this.#needs, change, by)),
  }

  constructor(needs: StoredProjectsNeeds) {
    this.#needs = needs
    this.limits = needs.limits
    this.access = needs.access
    this.trials = projectTrials(needs.records)
  }

  list(): ProjectStatus[] {
    const { records, state } = this.#needs
    const names = [
      ...records.all().map(({ name }) => name),
      ...state.plans().flatMap((plan) => deploymentOf(plan).project ?? []),
    ]
    return [...new Set(names)].sort().flatMap((name) => this.get(name) ?? [])
  }

  get(project: string): ProjectStatus | undefined {
    const status = this.#statusOf(project)
    return status.services.length > 0 || status.deploy ? status : undefined
  }

  servicesOf(project: string): string[] {
    return ownedServices(this.#needs, project)
  }

  owners(): Map<string, string | undefined> {
    const { records, state } = this.#needs
    const owners = new Map<string, string | undefined>()
    for (const { name, knownServices } of records.all())
      for (const service of knownServices)
        if (state.lastGeneration(service) === 0 || state.formerProjectOf(service) === name) owners.set(service, name)
    for (const plan of state.plans()) owners.set(plan.service, deploymentOf(plan).project)
    return owners
  }

  stickyHosts(project: string): readonly string[] {
    return this.#needs.records.get(project).stickyHosts ?? []
  }

  strippingHosts(project: string): readonly string[] {
    return this.#needs.records.get(project).strippingHosts ?? []
  }

  definitions(project: string): ServiceDefinitions {
    return this.#needs.records.get(project).definitions ?? []
  }

  rehearsalStart(project: string): RehearsalStart {
    const { records, state, artifacts } = this.#needs
    const running = runningRevision(records.revisions(project), plansOf(project, state.plans()))?.revision
    const hasBundles = running?.rehearsed?.bundles.every((digest) => artifacts.get(digest))
    return { revision: running?.number, request: hasBundles ? running?.rehearsed?.request : undefined }
  }

  revisions(project: string): RevisionStatus[] {
    const running = revisionOf(this.#needs, project)?.number
    const { deploy } = this.#needs.records.get(project)
    return this.#needs.records.revisions(project).map((revision, _, history) => {
      const { number, state, by, atMs, file, source, reason, rollbackTo, changedServices, deployments } = revision
      const undoRelease =
        revision.releasedAtMs === undefined ? [] : this.#needs.restoreCommands(project, revision.releasedAtMs)
      const builtServices = revision.builds?.flatMap((build) => (build.state === 'reused' ? [] : build.service))
      return {
        ...(undoRelease.length > 0 && { undoRelease }),
        ...(builtServices && { builtServices }),
        number,
        kind: revision.kind,
        undoes: revision.undoes,
        hasMigrated: revision.kind ? revision.hasMigrated : revision.releasedAtMs !== undefined,
        state,
        by,
        atMs,
        file,
        source,
        reason,
        rollbackTo,
        changedServices,
        ...(revision.basedOn !== undefined && { basedOn: revision.basedOn }),
        cancelledBy: revision.cancelledBy,
        proposedBy: revision.proposedBy,
        failures: revision.failures ?? (deploy?.number === number ? failuresOf(deploy) : undefined),
        endedAtMs: revision.endedAtMs,
        services: deployments.map(({ service }) => service),
        isRunning: number === running,
        ...trialStatus(project, revision, history, this.#needs.clock.wallMs()),
      }
    })
  }

  builds(project: string, number: number): RevisionBuild[] {
    const revision = this.#needs.records.revisions(project).find((each) => each.number === number)
    if (!revision) {
      const message = `${project} has no revision ${number}. List its revisions with: p2p history ${project}`
      throw new DeployError('P2P_DEPLOY_NO_EARLIER', message, { project })
    }
    const running = this.#needs.operations.workingOn(projectTarget(project))
    const { builds = [] } =
      running?.revision === number ? withResults(this.#needs.features, running, revision) : revision
    return builds.map(({ service, state, nodeId, message, log }) => ({ service, state, nodeId, message, log }))
  }

  sources(project: string): { service: string; source: string }[] {
    const { records, state } = this.#needs
    const revisions = records.revisions(project)
    const running = plansOf(project, state.plans()).flatMap(
      (plan) => buildOfBundle(revisions, deploymentOf(plan).artifact) ?? [],
    )
    const others = (revisions[0]?.builds ?? []).filter(({ source }) => !running.some((each) => each.source === source))
    return [...running, ...others].map(({ service, source }) => ({ service, source }))
  }

  sourceOf(project: string, bundle: string): string | undefined {
    return repeatableBuild(this.#needs, project, bundle)?.source
  }

  updateRequest(choice: UpdateChoice): ProjectRequest {
    this.#requireSettled(choice)
    return updateRequest(this.#needs, choice)
  }

  rollbackRequest(choice: RollbackChoice): ProjectRequest {
    this.#requireSettled(choice)
    return rollbackRequest(this.#needs, choice)
  }

  undoRequest(choice: RollbackChoice & { revision: number }): ProjectRequest {
    this.#requireSettled(choice)
    // The request holds all the variables, so a change in between would be lost.
    const afterRevision = this.#needs.records.revisions(choice.project)[0]?.number
    return { ...undoRequest(this.#needs, choice), afterRevision }
  }

  /** What to return to depends on the result of a running deploy. */
  #requireSettled({ project, force }: Pick<RollbackChoice, 'project' | 'force'>): void {
    const running = this.#needs.operations.workingOn(projectTarget(project))
    if (running && !force && !isWaitedFor(running)) throw busyError(running)
  }

  releaseCommandRequest(choice: Parameters<Projects['releaseCommandRequest']>[0]): ProjectRequest {
    return releaseCommandRequest(this.#needs, choice)
  }

  compareHost(project: string, host: string, service: string | undefined): ComparisonRow[] {
    return this.#needs.partialChanges.compareHost(project, host, service)
  }

  async plan(request: ProjectRequest, { isShown = true } = {}): Promise<ProjectPlan> {
    const planNow = () => planProject(this.#needs, withDatabaseSecrets(this.#needs, request))
    const first = await planNow()

    // A node starts a container to look for written files, which matter only for the warnings about instances that end.
    const kept = first.plan.services.filter(({ nodes }) => !nodes.some(endsInstances)).map(({ service }) => service)
    const ending = servicesOf(request.project, this.#needs.state.plans()).filter((service) => !kept.includes(service))
    const isRefreshed = isShown && (await this.#needs.unusedData.refreshWritten(ending))

    const { plan, plans } = isRefreshed ? await planNow() : first
    return { ...plan, services: await this.#needs.reviewPlan(plan.services, plans) }
  }

  async deploy(request: ProjectRequest, hosts: HostSteps, by: string): Promise<ProjectStatus> {
    const { operations, visits } = this.#needs
    const status = await operations.enter(
      projectTarget(request.project),
      () => this.#deploys.run(() => this.#deploy(withDatabaseSecrets(this.#needs, request), hosts, by)),
      // The plan words the refusal, together with any others.
      (running) => !isWaitedFor(running) || (request.force === true && REPLACEABLE.includes(running.kind)),
    )

    // Even a deploy that changes nothing reports the pages, and their data may have changed.
    if (!status.operation) await visits.recheck(status.services)
    return status
  }

  async #deploy(request: ProjectRequest, hosts: HostSteps, by: string): Promise<ProjectStatus> {
    const { records, operations } = this.#needs
    const { project } = request
    const target = projectTarget(project)
    const { number: current = 0 } = records.revisions(project)[0] ?? {}
    if ((request.afterRevision ?? current) !== current)
      throw new DeployError(
        'P2P_DEPLOY_STALE_PROPOSAL',
        `${project} has just changed. ${request.undoes || keepsFile(request) ? 'Try again' : 'Ask for a new proposal'}`,
      )
    const replaced = operations.workingOn(target)
    if (replaced) {
      requireAccepted((await planProject(this.#needs, request)).plan)
      await this.#admit(request, by)
      await operations.abandon(replaced.id, `Superseded: ${actorOf(by)} has changed ${project} in the meantime`)
    }
    const planned = await planProject(this.#needs, request)
    requireAccepted(planned.plan)
    await this.#admit(request, by)
    const operation = await beginChange(this.#needs, { request, planned, hosts, by })
    return { ...this.#statusOf(project), operation }
  }

  async #admit(request: ProjectRequest, by: string): Promise<void> {
    if (!keepsFile(request)) await this.#needs.admit(request, by)
  }

  control(project: string, kind: 'stop' | 'start' | 'restart', by: string): Promise<OperationStatus> {
    return this.#begin(project, kind, by, () => controlSteps(kind, plansOf(project, this.#needs.state.plans())))
  }

  move(project: string, request: MoveRequest, by: string): Promise<OperationStatus> {
    const { orchestrator, state } = this.#needs
    return this.#begin(project, 'move', by, async () => {
      const moved = servicesToMove(orchestrator.list(servicesOf(project, state.plans())), request)
      const services = moved.map(({ deployment }) => deployment.service)
      await orchestrator.checkMoves(services, request)
      return moveStepsFor(moved, request)
    })
  }

  remove(project: string, by: string): Promise<OperationStatus> {
    const { records, state } = this.#needs
    const check = (): string[] => {
      const services = servicesOf(project, state.plans())
      const needed = stillNeeded(services, state.plans())
      if (needed.length === 0) return services
      throw new DeployError('P2P_DEPLOY_REFUSED', `Project ${project} was not removed: ${needed.join('; ')}`, {
        project,
      })
    }
    const plan = (): PlannedStep[] => {
      const services = check()
      const { hosts, knownServices } = records.get(project)
      return removalSteps(
        services,
        hosts,
        knownServices.filter((name) => services.includes(name) || !state.plan(name)),
      )
    }
    return this.#begin(project, 'remove', by, plan, check)
  }

  /** @param replaces if given, the operation replaces a deploy that is in progress, unless this function throws */
  #begin(
    project: string,
    kind: OperationKind,
    by: string,
    plan: () => PlannedStep[] | Promise<PlannedStep[]>,
    replaces?: () => unknown,
  ): Promise<OperationStatus> {
    const { operations } = this.#needs
    const target = projectTarget(project)
    const begin = async (replaced: StoredOperation | undefined): Promise<OperationStatus> => {
      if (replaced) {
        replaces?.()
        await operations.abandon(replaced.id, `Superseded: ${project} is being removed`)
      }
      return operations.begin({ ...target, kind, by, steps: await plan() })
    }
    return operations.enter(target, begin, (running) => replaces !== undefined && running.kind === 'deploy')
  }

  #statusOf(project: string): ProjectStatus {
    const { records, state, operations } = this.#needs
    const { hosts, file, source } = records.get(project)
    const { places } = this.#needs.scopes
    const tasks = places.choiceOf(project)
    const plans = plansOf(project, state.plans())
    const mounted = plans.flatMap((plan) => Object.values(deploymentOf(plan).volumes ?? {}))
    const revision = revisionOf(this.#needs, project)
    const running = operations.workingOn(projectTarget(project))
    const deploy =
      running && isShownAsDeploy(running) ? storedDeployOf(this.#needs, running) : records.get(project).deploy
    const dataHistory = records.releaseCommandLog.historyOf(projectTarget(project))
    const accepted = plans.filter((plan) => !isRefusedAddition(records.revisions(project), plan))
    const missing = missingReleaseCommands({ deployments: accepted.map((plan) => deploymentOf(plan)), dataHistory })
    const stepOf = ({
      service,
      state: result,
      from,
      generation,
      reason,
    }: NonNullable<typeof deploy>['steps'][number]) => {
      const plan = state.plan(service)
      const rollout = plan && plan.rollout.to === generation ? rolloutStatus(plan) : undefined
      return { service, state: result, from, generation, reason, rollout }
    }
    return {
      ...trialSummary(records.revisions(project)),
      name: project,
      hosts,
      file,
      revision,
      services: plans.map(({ service }) => service),
      volumes: [...new Set(mounted.map(({ name }) => name))].sort(),
      source: revision ? revision.source : source,
      ...(tasks !== undefined && places.holdsTasks(tasks) && { tasks }),
      ...(missing.length > 0 && { missingReleases: missing.map(({ service }) => service) }),
      operation: running && operations.get(running.id),
      deploy: deploy && {
        number: deploy.number,
        state: deploy.state,
        reason: deploy.reason,
        cancelledBy: deploy.cancelledBy,
        by: deploy.by,
        atMs: deploy.atMs,
        steps: deploy.steps.map(stepOf),
        pruned: deploy.last.pruned,
      },
    }
  }
}
