import { DeployError, messageOf } from '../../../base/errors.ts'
import type { Logger } from '../../../base/logging/log.ts'
import type { Random } from '../../../base/random.ts'
import type { Recovery } from '../../../base/cluster/recovery.ts'
import { SerialQueue } from '../../../base/async/serial-queue.ts'
import type { MoveRequest } from '../../contract/deployment.ts'
import { servicesToMove } from '../../contract/move-progress.ts'
import type { OperationKind, OperationStatus, OperationTarget } from '../../contract/operation.ts'
import type { HostRouter, HostSteps } from '../../contract/host-steps.ts'
import {
  type ProjectPlan,
  type ProjectRequest,
  type Projects,
  type ProjectStatus,
  requireAccepted,
  type RevisionStatus,
  type RollbackChoice,
  type ServiceDefinitions,
} from '../../contract/project.ts'
import { deploymentOf } from '../../plan/index.ts'
import { isWaitedFor } from '../operations/operation-runner.ts'
import { actorOf, busyError } from '../operations/operation-text.ts'
import { type PlannedStep, REPLACEABLE, type StoredOperation } from '../operations/operation.ts'
import type { Reconciler } from '../reconciler.ts'
import { rolloutStatus } from '../service-status.ts'
import type { StoredOrchestratorNeeds } from '../stored-orchestrator.ts'
import { convertEarlierDeploy } from './earlier-deploys.ts'
import { missingSecrets, randomSecret, withDatabaseSecrets } from './generated-secrets.ts'
import { ownedServices, planProject, plansOf, type ProjectNeeds, servicesOf, stillNeeded } from './plan-project.ts'
import { withResults } from './project-features.ts'
import { failuresOf, revisionOf, storedDeployOf } from './project-results.ts'
import { controlSteps, deploySteps, moveStepsFor, removalSteps, withFirstSteps } from './project-steps.ts'
import type { Revision } from './project-store.ts'
import { changesSecrets, isSameRevision } from './revisions.ts'
import { rollbackRequest } from './rollback-request.ts'
import type { RevisionBuild } from '../../../builds/contract/build.ts'
import type { ProjectLimits } from '../../contract/project-limits.ts'
import type { ProjectVariables } from '../../contract/project-variables.ts'
import { changeVariables } from '../variables/change-variables.ts'
import { listVariables } from '../variables/list-variables.ts'

export interface StoredProjectsNeeds extends ProjectNeeds, Pick<StoredOrchestratorNeeds, 'reviewPlan'> {
  log: Logger
  random: Random
  reconciler: Reconciler
  recovery: Pick<Recovery, 'number'>
  router: () => HostRouter
  limits: ProjectLimits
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
  readonly variables: ProjectVariables = {
    list: (project) => listVariables(this.#needs, project),
    change: (change, by) =>
      this.#needs.operations.enter(targetOf(change.project), () => changeVariables(this.#needs, change, by)),
  }

  constructor(needs: StoredProjectsNeeds) {
    this.#needs = needs
    this.limits = needs.limits
  }

  /** Takes over the deploys of earlier releases. A failure is retried by the project's next deploy. */
  async start(): Promise<void> {
    const { records, operations, log } = this.#needs
    for (const { name } of records.all())
      await operations
        .enter(
          targetOf(name),
          () => this.#convert(name),
          () => true,
        )
        .catch((error: unknown) =>
          log.warning("Failed to convert a project's last deploy", { project: name, reason: messageOf(error) }),
        )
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

  definitions(project: string): ServiceDefinitions {
    return this.#needs.records.get(project).definitions ?? []
  }

  revisions(project: string): RevisionStatus[] {
    const running = revisionOf(this.#needs, project)?.number
    const { deploy } = this.#needs.records.get(project)
    return this.#needs.records.revisions(project).map((revision) => {
      const { number, state, by, atMs, file, source, reason, rollbackTo, changedServices, deployments } = revision
      const undoRelease =
        revision.releasedAtMs === undefined ? [] : this.#needs.restoreCommands(project, revision.releasedAtMs)
      const builtServices = revision.builds?.flatMap((build) => (build.state === 'reused' ? [] : build.service))
      return {
        ...(undoRelease.length > 0 && { undoRelease }),
        ...(builtServices && { builtServices }),
        number,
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
        failures: revision.failures ?? (deploy?.number === number ? failuresOf(deploy) : undefined),
        endedAtMs: revision.endedAtMs,
        services: deployments.map(({ service }) => service),
        isRunning: number === running,
      }
    })
  }

  builds(project: string, number: number): RevisionBuild[] {
    const revision = this.#needs.records.revisions(project).find((each) => each.number === number)
    if (!revision) {
      const message = `${project} has no revision ${number}. List its revisions with: p2p history ${project}`
      throw new DeployError('P2P_DEPLOY_NO_EARLIER', message, { project })
    }
    const running = this.#needs.operations.workingOn(targetOf(project))
    const { builds = [] } =
      running?.revision === number ? withResults(this.#needs.features, running, revision) : revision
    return builds.map(({ service, state, nodeId, message, log }) => ({ service, state, nodeId, message, log }))
  }

  sources(project: string): { service: string; source: string }[] {
    return (this.#needs.records.revisions(project)[0]?.builds ?? []).map(({ service, source }) => ({ service, source }))
  }

  rollbackRequest(choice: RollbackChoice): ProjectRequest {
    const running = this.#needs.operations.workingOn(targetOf(choice.project))
    // Which revision to return to depends on the result of a deploy.
    if (running && !choice.force && !isWaitedFor(running)) throw busyError(running)
    return rollbackRequest(this.#needs, choice)
  }

  undoRequest({ revision, ...caller }: RollbackChoice & { revision: number }): ProjectRequest {
    return { ...this.rollbackRequest(caller), undoes: revision }
  }

  async plan(request: ProjectRequest): Promise<ProjectPlan> {
    const { plan, plans } = await planProject(this.#needs, withDatabaseSecrets(this.#needs, request))
    return { ...plan, services: await this.#needs.reviewPlan(plan.services, plans) }
  }

  deploy(request: ProjectRequest, hosts: HostSteps, by: string): Promise<ProjectStatus> {
    const { operations } = this.#needs
    return operations.enter(
      targetOf(request.project),
      () => this.#deploys.run(() => this.#deploy(withDatabaseSecrets(this.#needs, request), hosts, by)),
      // The plan words the refusal, together with any others.
      (running) => !isWaitedFor(running) || (request.force === true && REPLACEABLE.includes(running.kind)),
    )
  }

  async #deploy(request: ProjectRequest, hosts: HostSteps, by: string): Promise<ProjectStatus> {
    const { records, clock, operations, secrets } = this.#needs
    const { project, services, prune, file, source, reason, rollback } = request
    const target = targetOf(project)
    await this.#convert(project)
    const { number: current = 0 } = records.revisions(project)[0] ?? {}
    if ((request.afterRevision ?? current) !== current)
      throw new DeployError('P2P_DEPLOY_STALE_PROPOSAL', `${project} has just changed. Ask for a new proposal`)
    const replaced = operations.workingOn(target)
    if (replaced) {
      requireAccepted((await planProject(this.#needs, request)).plan)
      await this.#needs.admit(request, by)
      await operations.abandon(replaced.id, `Superseded: ${actorOf(by)} has changed ${project} in the meantime`)
    }
    const { plan, rollouts, parts, bundles, deployments, replacedData } = await planProject(this.#needs, request)
    requireAccepted(plan)
    await this.#needs.admit(request, by)
    const names = [...services.map(({ service }) => service), ...ownedServices(this.#needs, project)]
    const values = services.flatMap(({ secretValues = [] }) => secretValues)
    const definitions = services.flatMap(({ service, definition, request: { artifact } }) =>
      definition ? { service, artifact: bundles.get(service) ?? artifact, definition } : [],
    )
    const owners = [...new Set([...records.get(project).knownServices, ...names])]
    const pruned = prune ? plan.unlisted : []
    const last = parts.flatMap((part) => part.last ?? [])
    const steps = withFirstSteps(
      parts.flatMap((part) => part.first ?? []),
      deploySteps({ rollouts, last, hosts, owners, pruned }),
    )
    for (const digest of parts.flatMap((part) => part.inputs ?? [])) await this.#needs.artifacts.replicate?.(digest)
    const [latest] = records.revisions(project)
    const revision: Revision = {
      by,
      file,
      source,
      reason,
      definitions,
      hosts: hosts.owned,
      unlisted: plan.unlisted,
      replacedData,
      number: (latest?.number ?? 0) + 1,
      state: 'running',
      atMs: clock.wallMs(),
      rollbackTo: rollback?.to,
      changedServices: steps.flatMap((step) => ('service' in step ? step.service : [])),
      deployments: deployments.filter(({ service }) => !pruned.includes(service)),
      secrets: Object.fromEntries([
        ...(rollback?.ownSecrets ?? []).map((name) => [name, null] as const),
        ...values.map(
          ({ name, value }) => [name, secrets.isLatest(name, value) ? null : secrets.nextVersion(name)] as const,
        ),
      ]),
    }
    for (const part of parts) Object.assign(revision, part.revision)
    const isIdle =
      latest?.state === 'succeeded' &&
      steps.length === last.length &&
      !changesSecrets(revision) &&
      isSameRevision(latest, revision)
    // A rollback never restores these, so the revision does not list them.
    const generated = missingSecrets(this.#needs, services).map((secret) => ({
      name: secret.name,
      value: 'value' in secret ? secret.value : randomSecret(this.#needs.random, secret.length),
    }))
    await records.update(project, (record) => ({
      definitions,
      knownServices: owners,
      secrets: [...new Set([...record.secrets, ...[...values, ...generated].map(({ name }) => name)])],
      // A host stays the project's until it has been removed, which a failed deploy does not do.
      hosts: [...new Set([...hosts.owned.map(({ host }) => host), ...hosts.removed])].sort(),
      ...(!isIdle && { file, source }),
    }))
    await this.#adopt(project, names, [...values, ...generated], by)
    const planned = { ...target, kind: rollback ? 'rollback' : 'deploy', by, steps } as const
    const operation = !isIdle
      ? await operations.begin({ ...planned, revision: revision.number }, ...records.prepareRevision(project, revision))
      : steps.length > 0
        ? await operations.begin(planned)
        : undefined
    return { ...this.#statusOf(project), operation }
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
    const target = targetOf(project)
    const begin = async (replaced: StoredOperation | undefined): Promise<OperationStatus> => {
      if (replaced) {
        replaces?.()
        await operations.abandon(replaced.id, `Superseded: ${project} is being removed`)
      }
      return operations.begin({ ...target, kind, by, steps: await plan() })
    }
    return operations.enter(target, begin, (running) => replaces !== undefined && running.kind === 'deploy')
  }

  async #convert(project: string): Promise<void> {
    const { records, operations, recovery, router } = this.#needs
    const record = records.get(project)
    const { deploy } = record
    if (!deploy || deploy.number <= (records.revisions(project)[0]?.number ?? 0)) return
    const hosts = record.hosts
      .flatMap((host) => router().find(host) ?? [])
      .map(({ host, service }) => ({ host, service }))
    const { revisions, operation } = await convertEarlierDeploy(this.#needs, { ...record, deploy }, hosts)
    const last = revisions.pop() as Revision
    for (const revision of revisions) await records.saveRevision(project, revision)
    if (operation && deploy.recovery === recovery.number)
      return void (await operations.begin(operation, ...records.prepareRevision(project, last)))
    const state = operation ? 'failed' : deploy.state
    const removed = state === 'succeeded' ? deploy.last.removedHosts : []
    await records.update(project, () => ({
      hosts: record.hosts.filter((host) => !removed.includes(host)),
      deploy: { ...deploy, state },
    }))
    await records.saveRevision(project, { ...last, state })
  }

  /** Makes the services that exist the project's, and stores the secrets. Neither restarts anything: a deployment pins the versions of its secrets. */
  #adopt(
    project: string,
    services: readonly string[],
    values: readonly { name: string; value: string }[],
    by: string,
  ): Promise<void> {
    const { state, secrets, reconciler } = this.#needs
    return reconciler.inTurn(async () => {
      for (const service of services) {
        const plan = state.plan(service)
        if (!plan || deploymentOf(plan).project !== undefined) continue
        await state.setPlan({
          ...plan,
          deployments: plan.deployments.map((deployment) => ({ ...deployment, project })),
        })
        reconciler.requestPass()
      }
      for (const { name, value } of values) await secrets.set(name, value, by)
    })
  }

  #statusOf(project: string): ProjectStatus {
    const { records, state, operations } = this.#needs
    const { hosts, file, source } = records.get(project)
    const plans = plansOf(project, state.plans())
    const mounted = plans.flatMap((plan) => Object.values(deploymentOf(plan).volumes ?? {}))
    const revision = revisionOf(this.#needs, project)
    const running = operations.workingOn(targetOf(project))
    const deploy = running?.revision === undefined ? records.get(project).deploy : storedDeployOf(this.#needs, running)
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
      name: project,
      hosts,
      file,
      revision,
      services: plans.map(({ service }) => service),
      volumes: [...new Set(mounted.map(({ name }) => name))].sort(),
      source: revision ? revision.source : source,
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

function targetOf(project: string): OperationTarget {
  return { scope: 'project', subject: project }
}
