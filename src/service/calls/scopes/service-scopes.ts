import { Listeners } from '../../../base/async/listeners.ts'
import { RpcError } from '../../../base/errors.ts'
import { ownValue } from '../../../base/json/own-value.ts'
import {
  mayCall,
  type OtherScope,
  type Party,
  type ProjectScope,
  type ServiceScope,
  type TaskPlan,
} from '../../../base/services/scope.ts'
import { isBuiltInService } from '../../../base/services/service-name.ts'
import { didYouMean } from '../../../base/text/did-you-mean.ts'

const KEYS_SHOWN_MAX = 12

/** The part of a node's plan that says whom its services reach. */
export interface PlannedScopes {
  scopes: readonly ProjectScope[]
  others: readonly OtherScope[]
  /** Those of the services outside projects. */
  tasks?: TaskPlan | undefined
  services: readonly { service: string; project?: string | undefined }[]
}

/** The scopes of this node's services. They come from the node's signed plan, never from a service's process. */
export class ServiceScopes {
  readonly #planListeners = new Listeners()
  readonly #applied = Promise.withResolvers<void>()
  #projects: ReadonlyMap<string, ProjectScope> = new Map()
  #byService = new Map<string, ProjectScope>()
  #others: ReadonlyMap<string, OtherScope> = new Map()
  #outside: TaskPlan = {}

  /** @param isRunning whether a service is still on this node. One that has left the plan keeps its scope until it has stopped */
  apply(planned: PlannedScopes, isRunning: (service: string) => boolean): void {
    this.load(planned, isRunning)
    this.#applied.resolve()
    this.#planListeners.emit()
  }

  /** Like {@link apply}, but notifies nobody. A service in the services directory can publish before the node applies its stored plan. */
  load({ scopes, others, tasks = {}, services }: PlannedScopes, isRunning: (service: string) => boolean): void {
    this.#outside = tasks
    this.#projects = new Map(scopes.map((scope) => [scope.project, scope]))
    this.#others = new Map(others.flatMap((other) => other.services.map((service) => [service, other])))
    this.#byService = new Map([...this.#byService].filter(([service]) => isRunning(service)))

    for (const { service, project } of services) {
      const scope = project === undefined ? undefined : this.#projects.get(project)
      if (scope) this.#byService.set(service, scope)
      else this.#byService.delete(service)
    }
  }

  /** Resolves once the node has applied its first plan, or found that it has none. */
  get applied(): Promise<void> {
    return this.#applied.promise
  }

  /** Returns undefined for a service outside projects, and for one that this node does not run. */
  of(service: string): ProjectScope | undefined {
    return this.#byService.get(service)
  }

  /** Like {@link of}, but also knows the services elsewhere whose tasks this node runs. */
  ofCaller(service: string): ProjectScope | undefined {
    return this.of(service) ?? this.#projects.values().find(({ services }) => services.includes(service))
  }

  /** Returns where the tasks of one of this node's services are stored. Any other name gets the plan of the services outside projects. */
  tasksOf(service: string): TaskPlan {
    return this.of(service) ?? this.#outside
  }

  projects(): ReadonlyMap<string, ProjectScope> {
    return this.#projects
  }

  /**
   * Resolves the name of a method that a service of this node calls or queues, and checks that it may.
   * @returns the method's name in the cluster
   * @throws {RpcError} P2P_RPC_ACCESS_DENIED
   */
  admit(caller: string, written: string): string {
    const scope = this.of(caller)
    if (!scope) return written

    const method = resolveMethod(scope, written)
    this.requireAllowed(scope, caller, method)
    return method
  }

  /** @param method its name in the cluster @throws {RpcError} P2P_RPC_ACCESS_DENIED */
  requireAllowed(scope: ProjectScope, caller: string, method: string): void {
    const service = serviceOf(method)
    if (scope.services.includes(service) || scope.methodGrants?.includes(method)) return

    const target = partyIn(scope, service, this.#others.get(service))
    if (mayCall({ service: caller, scope }, target, method)) return

    const meant = didYouMean(service, Object.keys(scope.keys))
    const message = `${caller} may not call ${method}${meant ? ` (did you mean ${meant}?)` : ''}: ${refusalReason(scope, target)}`
    throw new RpcError('P2P_RPC_ACCESS_DENIED', message, { method })
  }

  /** @returns a function that unsubscribes */
  onPlan(listener: () => void): () => void {
    return this.#planListeners.add(listener)
  }
}

/** A name is first a key of the caller's project, and otherwise a name in the cluster. In an environment, that means the same environment. */
export function resolveService(scope: ProjectScope | undefined, name: string): string {
  if (!scope) return name
  return ownValue(scope.keys, name) ?? (scope.aliases && ownValue(scope.aliases, name)) ?? name
}

/** Whether `other` is the service itself, or belongs to the same project. @param scope that of `service` */
export function isSibling(scope: ProjectScope | undefined, service: string, other: string): boolean {
  return service === other || (scope?.services.includes(other) ?? false)
}

/** Returns the part of `service/method` before the slash. */
export function serviceOf(method: string): string {
  return method.slice(0, Math.max(0, method.indexOf('/')))
}

/** Describes a service as far as a project's plan does. @param stated the service's scope, if it is known from elsewhere */
export function partyIn(scope: ProjectScope | undefined, service: string, stated?: ServiceScope): Party {
  if (stated) return { service, scope: stated }
  if (scope?.services.includes(service)) return { service, scope }

  const project = scope?.neighbours && ownValue(scope.neighbours, service)
  return { service, scope: project === undefined ? undefined : { project } }
}

/** Like {@link resolveService}, for `service/method`. */
export function resolveMethod(scope: ProjectScope, method: string): string {
  const name = serviceOf(method)
  const service = resolveService(scope, name)
  return service === name ? method : service + method.slice(name.length)
}

function refusalReason({ project, environment, isPreview, isConfined, keys }: ProjectScope, target: Party): string {
  const shownKeys = Object.keys(keys).slice(0, KEYS_SHOWN_MAX).join(', ')
  const own = `only its own services${shownKeys && ` (${shownKeys})`}`
  const fix = `To allow it, run: p2p projects allow ${project} ${target.service}`

  if (isPreview) return `a preview reaches ${own}`
  if (isConfined)
    return `${project} has members or a deploy token, so it reaches ${own} and what an admin allows. ${fix}`
  if (isBuiltInService(target.service)) return `this built-in service has the data of all projects. ${fix}`
  if (environment === undefined) return `${target.service} belongs to another environment or to a preview. ${fix}`
  return `${project} reaches only the environments named ${environment}, and none of them has that service. If its project has no such environment, deploy one with --environment ${environment}. ${fix}`
}
