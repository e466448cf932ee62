import type { NodeId } from '../../../base/cluster/identity.ts'
import type { Membership } from '../../../base/cluster/member.ts'
import { ownValue } from '../../../base/json/own-value.ts'
import {
  type EventMethod,
  mayHear,
  type OtherScope,
  type Party,
  type ProjectScope,
  reachesAll,
  type ServiceScope,
  type TaskPlan,
} from '../../../base/services/scope.ts'
import { isBuiltInService, runsProgram } from '../../../base/services/service-name.ts'
import { usesMethods } from '../../../base/services/uses.ts'
import { isWholeSite } from '../../../service/index.ts'
import type { Deployment } from '../../contract/deployment.ts'
import { type Assignment, deploymentsIn, type PlannedMessaging, type PlanReport } from '../../model.ts'
import { deploymentOf } from '../../plan/index.ts'
import { isPreview } from '../../plan/plan-node.ts'
import type { DesiredState } from '../desired-state.ts'
import { hasEnded, stepsOf, type StoredOperation } from '../operations/operation.ts'
import type { OrchestratorArtifacts } from '../orchestrator-artifacts.ts'
import { unorderedPlansOf } from '../projects/project-services.ts'
import type { ProjectStore } from '../projects/project-store.ts'
import type { ClusterMessagingStore } from './cluster-messaging.ts'
import type { ProjectConfinement } from './confinement.ts'
import { usualKeyOf } from './project-names.ts'
import type { StoredEventMethods } from './stored-scope.ts'
import type { TaskPlaces } from './task-places.ts'

export interface ProjectScopesNeeds {
  state: DesiredState
  records: ProjectStore
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  membership: Pick<Membership, 'members'>
  confinement: Pick<ProjectConfinement, 'of' | 'isMigrated'>
  messaging: Pick<ClusterMessagingStore, 'get'>
  places: TaskPlaces
  runningOperations(): readonly StoredOperation[]
  /** Returns the latest report of each online node. */
  reports(): ReadonlyMap<NodeId, PlanReport>
  /** Whether a node was revoked or removed, so that it will not return. */
  isRevoked?: ((nodeId: NodeId) => boolean) | undefined
}

/** A service with methods that events invoke. */
interface Subscriber {
  service: string
  scope: ServiceScope | undefined
  methods: readonly EventMethod[]
}

/** Derives the scopes of projects from the cluster's state. */
export class ProjectScopes {
  readonly places: TaskPlaces
  readonly #needs: ProjectScopesNeeds

  constructor(needs: ProjectScopesNeeds) {
    this.places = needs.places
    this.#needs = needs
  }

  /** Returns a function that computes the scopes in a node's plan. Grants go only to a project's own nodes, so that few plans change with one. */
  forPlans(): (nodeId: NodeId, assignments: readonly Assignment[]) => PlannedMessaging {
    const { records, places } = this.#needs
    const others = this.#otherScopes()
    const subscribers = this.#subscribers()
    const outside = this.#outsidePlan(subscribers)

    const taskPlans = new Map(records.all().map(({ name }) => [name, this.#taskPlanOf(name)]))
    const holders = [...taskPlans].flatMap(([name, { taskDatabases = [], taskNodes = [], outboxes = [] }]) =>
      [...taskDatabases, ...taskNodes, ...outboxes].map(({ nodeId }) => ({ nodeId, name })),
    )
    const heldByNode = Map.groupBy(holders, ({ nodeId }) => nodeId)

    const known = new Map<string, ProjectScope>()
    const scopeOf = (project: string): ProjectScope => {
      const scope = known.get(project) ?? this.#scopeOf(project, taskPlans.get(project) ?? {}, subscribers, others)
      known.set(project, scope)
      return scope
    }
    // A node of 3.20 expects methods for events only together with a database.
    const earlierScopeOf = (project: string): ProjectScope => {
      const tasks = places.namedPlanOf(project)
      return this.#scopeOf(project, tasks, tasks.taskDatabases ? subscribers : [], others)
    }

    return (nodeId, assignments) => {
      const isUpgraded = places.isUpgraded(nodeId)
      const callers = assignments.flatMap(deploymentsIn).filter((each) => this.makesCalls(each) || usesMethods(each))
      const running = callers.flatMap(({ project }) => project ?? [])
      const held = heldByNode.get(nodeId)?.map(({ name }) => name) ?? []
      const scopes = [...new Set([...running, ...held])].sort().map(isUpgraded ? scopeOf : earlierScopeOf)
      const needsOthers = others.length > 0 && scopes.some((scope) => !scope.isConfined && !reachesAll(scope))
      return {
        ...(scopes.length > 0 && { scopes }),
        ...(needsOthers && { otherScopes: others }),
        ...(isUpgraded && outside && { tasks: outside }),
      }
    }
  }

  /** Returns where a project's tasks belong, and what identifies them. @param project undefined for the services outside projects */
  taskOwnerOf(project: string | undefined): TaskPlan & { id: string } {
    const { records, places } = this.#needs
    const { id = '' } = (project === undefined ? undefined : records.get(project).scope) ?? {}
    return { ...places.planOf(project), id }
  }

  /** Whether a deployment is a TypeScript service. One whose bundle this coordinator lacks may be. */
  makesCalls({ artifact }: Pick<Deployment, 'artifact'>): boolean {
    const kind = this.#needs.artifacts.get(artifact)?.kind
    return kind === undefined || kind === 'program' || !runsProgram(kind)
  }

  /** Whether a deployment is a TypeScript service with code of its own. A static site has none. */
  hasOwnCode(deployment: Pick<Deployment, 'artifact'>): boolean {
    return this.makesCalls(deployment) && !isWholeSite(this.#needs.artifacts.get(deployment.artifact)?.manifest ?? {})
  }

  /** A service whose bundle is missing counts as a caller, unless `needsBundle` is set. */
  hasCallers(project: string | undefined, { needsBundle = false } = {}): boolean {
    const counts = ({ artifact }: Deployment): boolean =>
      !needsBundle || this.#needs.artifacts.get(artifact) !== undefined
    return this.#deploymentsOf(project).some((each) => (counts(each) && this.hasOwnCode(each)) || usesMethods(each))
  }

  /** Whether a project is known to have a service that can queue tasks. @param project undefined for the services outside projects */
  canQueueTasks(project: string | undefined): boolean {
    if (this.hasCallers(project, { needsBundle: true })) return true
    return project === undefined && [...this.#needs.reports().values()].some(({ folders }) => folders !== undefined)
  }

  isStopped(service: string): boolean {
    const plan = this.#needs.state.plan(service)
    return plan !== undefined && (deploymentOf(plan).isStopped || deploymentOf(plan).count === 0)
  }

  /** Also knows the services that a project no longer has. */
  projectOf(service: string): string | undefined {
    const { state } = this.#needs
    const plan = state.plan(service)
    return plan ? deploymentOf(plan).project : state.formerProjectOf(service)
  }

  /** Returns what the rule needs to know about a project. */
  ruleScopeOf(project: string): ServiceScope {
    const { records, confinement } = this.#needs
    if (this.#deploymentsOf(project).some(isPreview))
      return { project, isPreview: true, isConfined: true, isSeparate: true }

    const { production, environment } = records.get(project).scope ?? {}
    return {
      project,
      ...(production && { production }),
      ...(environment && { environment }),
      ...((environment !== undefined || confinement.isMigrated) && { isSeparate: true }),
      ...confinement.of(project),
    }
  }

  /** Returns a service as the rule sees it. */
  partyOf(service: string): Party {
    const plan = this.#needs.state.plan(service)
    const project = plan && deploymentOf(plan).project
    return { service, scope: project === undefined ? undefined : this.ruleScopeOf(project) }
  }

  /** Returns the databases that hold the tasks of a running project, but that someone has removed. */
  removedTaskDatabases(): { project: string; service: string }[] {
    const { state, records, places } = this.#needs
    return records.all().flatMap(({ name: project }) => {
      const service = places.choiceOf(project)
      if (service === undefined || state.plan(service) || state.formerProjectOf(service) !== project) return []

      const isChanging = this.#needs.runningOperations().some(({ subject }) => subject === project)
      return !isChanging && places.holdsTasks(service) && this.hasCallers(project) ? { project, service } : []
    })
  }

  /** Whether a service outside a project and its environments has that name. */
  isClusterName(
    name: string,
    { project, production = project }: Pick<ServiceScope, 'project' | 'production'>,
  ): boolean {
    const { state, membership } = this.#needs
    const plan = state.plan(name)
    if (!plan)
      return (
        isBuiltInService(name) ||
        membership.members().some(({ record }) => record.services.some((each) => each.name === name))
      )

    const deployment = deploymentOf(plan)
    const owner = deployment.project
    const isRelated = owner !== undefined && (this.ruleScopeOf(owner).production ?? owner) === production
    return !isRelated && this.makesCalls(deployment)
  }

  /** Returns the keys with which the project's running code reaches a service of the cluster. */
  yieldedKeysOf(project: string): string[] {
    const { yieldedKeys = [], production } = this.#needs.records.get(project).scope ?? {}
    return yieldedKeys.filter((key) => this.isClusterName(key, { project, ...(production && { production }) }))
  }

  #taskPlanOf(project: string): TaskPlan & Pick<ProjectScope, 'outboxes'> {
    const outboxes = this.places.outboxesOf(project, () => this.hasCallers(project))
    return { ...this.places.planOf(project), ...(outboxes.length > 0 && { outboxes }) }
  }

  /** @param subscribers empty to leave out the methods that its events invoke */
  #scopeOf(
    project: string,
    tasks: TaskPlan,
    subscribers: readonly Subscriber[],
    others: readonly OtherScope[],
  ): ProjectScope {
    const { state, records } = this.#needs
    const { scope: stored, knownServices, access: { methods: methodGrants = [] } = {} } = records.get(project)
    const rule = this.ruleScopeOf(project)
    const deployments = this.#deploymentsOf(project)
    const changing = this.#changingServices(project)

    const isRemoved = (service: string): boolean =>
      !state.plan(service) && (state.lastGeneration(service) === 0 || state.formerProjectOf(service) === project)
    const services = [...deployments.map(({ service }) => service), ...knownServices.filter(isRemoved)].sort()
    const callable = [
      ...deployments.flatMap((deployment) => (this.makesCalls(deployment) ? deployment.service : [])),
      ...changing.filter(isRemoved),
    ].sort()

    const programs = deployments.flatMap(({ service, database, bucket }) =>
      (database ?? bucket) || callable.includes(service) ? [] : service,
    )
    const aliases = this.#aliasesOf(rule, others)
    const neighbours = this.#neighboursOf(rule)
    const eventMethods = invokedMethods(rule, callable, subscribers)
    return {
      ...rule,
      id: stored?.id ?? '',
      services,
      keys: this.#keysOf(project, callable),
      ...(programs.length > 0 && { programKeys: this.#keysOf(project, programs.sort()) }),
      ...(aliases.length > 0 && { aliases: Object.fromEntries(aliases) }),
      ...(methodGrants.length > 0 && { methodGrants }),
      ...(neighbours.length > 0 && { neighbours: Object.fromEntries(neighbours) }),
      ...(callable.length > 1 && changing.length > 0 && { changing }),
      ...tasks,
      ...(eventMethods.length > 0 && { eventMethods }),
    }
  }

  #keysOf(project: string, services: readonly string[]): Record<string, string> {
    const keys = new Map<string, string>()
    for (const service of services) {
      const key = usualKeyOf(project, service)
      if (key !== undefined) keys.set(key, service)
    }

    const { keys: named = {} } = this.#needs.records.get(project).scope ?? {}
    for (const [key, service] of Object.entries(named)) if (services.includes(service)) keys.set(key, service)
    for (const key of this.yieldedKeysOf(project)) keys.delete(key)

    // The full name of one of its own services always means that service.
    for (const service of services) if (keys.get(service) !== service) keys.delete(service)
    return Object.fromEntries(keys)
  }

  /** Lists the projects that were made from another one, and the previews, if they have a service that can be called. */
  #otherScopes(): OtherScope[] {
    return this.#needs.records.all().flatMap(({ name: project }) => {
      const { production, environment, isPreview: isOfPreview } = this.ruleScopeOf(project)
      if (production === undefined && environment === undefined && !isOfPreview) return []

      const callable = this.#deploymentsOf(project).filter((each) => this.hasOwnCode(each))
      const services = callable.map(({ service }) => service).sort()
      return services.length > 0 ? { project, production, environment, isPreview: isOfPreview, services } : []
    })
  }

  /** Pairs the services of productions with their counterparts in an environment's name. A granted service keeps standing for itself. */
  #aliasesOf(scope: ServiceScope, others: readonly OtherScope[]): [name: string, service: string][] {
    const { project, environment, isConfined, grants = [] } = scope
    if (environment === undefined || reachesAll(scope)) return []

    // Whoever deploys a project says whose environment it is. That counts only from an admin, or under the name that is reserved for it.
    const isTrusted = (other: OtherScope): boolean =>
      other.project === `${other.production}-${environment}` || !this.#needs.confinement.of(other.project).isConfined
    const isReached = (other: OtherScope): boolean =>
      other.project === project || grants.includes(other.project) || (!isConfined && isTrusted(other))

    const namesakes = others.filter((other) => other.environment === environment && isReached(other))
    return namesakes.flatMap(({ project: namesake, production, services }) => {
      if (production === undefined || grants.includes(production)) return []

      const { keys = {} } = this.#needs.records.get(production).scope ?? {}
      const counterparts = Object.entries(this.#keysOf(namesake, services))
      return counterparts
        .map(([key, service]): [string, string] => [ownValue(keys, key) ?? `${production}-${key}`, service])
        .filter(([name]) => !grants.includes(name) && (this.projectOf(name) ?? production) === production)
    })
  }

  /** Lists the services of a project's production and of the projects that it is granted, each with its project. */
  #neighboursOf({ production, grants = [] }: ServiceScope): [service: string, project: string][] {
    const projects = new Set([...(production === undefined ? [] : [production]), ...grants])
    return [...projects].flatMap((project) =>
      this.#deploymentsOf(project).map(({ service }): [string, string] => [service, project]),
    )
  }

  #changingServices(project: string): string[] {
    const operations = this.#needs
      .runningOperations()
      .filter(({ scope, subject }) => scope === 'project' && subject === project)
    const pending = operations.flatMap((operation) => stepsOf(operation, 'deploy')).filter((step) => !hasEnded(step))
    return pending.map(({ service }) => service)
  }

  #subscribers(): Subscriber[] {
    const { state, records, messaging, isRevoked } = this.#needs
    const deployed = (project: string | undefined, stored?: Record<string, StoredEventMethods>): Subscriber[] => {
      if (!stored) return []

      const scope = project === undefined ? undefined : this.ruleScopeOf(project)
      return this.#deploymentsOf(project).flatMap(({ service }) => {
        const { methods = [] } = ownValue(stored, service) ?? {}
        return methods.length > 0 ? { service, scope, methods } : []
      })
    }

    const { eventMethods, folderEventMethods = {} } = messaging.get()
    const inFolders = Object.entries(folderEventMethods)
      .flatMap(([nodeId, services]) => (isRevoked?.(nodeId) ? [] : Object.entries(services)))
      .filter(([service]) => !state.plan(service))
    const folders = [...Map.groupBy(inFolders, ([service]) => service)].map(([service, copies]): Subscriber => {
      const all = copies.flatMap(([, { methods }]) => methods)
      const unique = new Map(all.map((each) => [`${each.method} ${each.pattern}`, each]))
      return { service, scope: undefined, methods: [...unique.values()] }
    })

    const inProjects = records.all().flatMap((record) => deployed(record.name, record.eventMethods))
    return [...inProjects, ...deployed(undefined, eventMethods), ...folders]
  }

  /** Every node gets it, because a folder can appear in any node's services directory. */
  #outsidePlan(subscribers: readonly Subscriber[]): TaskPlan | undefined {
    const { places } = this.#needs
    if (!places.storedOf(undefined) && !this.canQueueTasks(undefined)) return undefined

    const eventMethods = subscribers.flatMap((subscriber): readonly EventMethod[] => {
      const mayPublish = (service: string): boolean => mayHear({ service, scope: undefined }, subscriber)
      // No grant has an empty name, so that stands for any service.
      if (mayPublish('')) return subscriber.methods

      const publishers = subscriber.scope?.grants?.filter(mayPublish) ?? []
      return publishers.length === 0 ? [] : subscriber.methods.map((each) => ({ ...each, publishers }))
    })
    return { ...places.planOf(undefined), ...(eventMethods.length > 0 && { eventMethods }) }
  }

  #deploymentsOf(project: string | undefined): Deployment[] {
    return unorderedPlansOf(project, this.#needs.state.plans()).map((plan) => deploymentOf(plan))
  }
}

function invokedMethods(
  scope: ServiceScope,
  services: readonly string[],
  subscribers: readonly Subscriber[],
): EventMethod[] {
  return subscribers.flatMap((subscriber) => {
    const publishers = services.filter((service) => mayHear({ service, scope }, subscriber))
    if (publishers.length === 0) return []
    return publishers.length === services.length
      ? subscriber.methods
      : subscriber.methods.map((each) => ({ ...each, publishers }))
  })
}
