import { Listeners } from '../../../base/async/listeners.ts'
import { RpcError } from '../../../base/errors.ts'
import { ownValue } from '../../../base/json/own-value.ts'
import {
  callsOwnProduction,
  mayCall,
  type Party,
  type ProjectScope,
  type ServiceScope,
} from '../../../base/services/scope.ts'
import { didYouMean } from '../../../base/text/did-you-mean.ts'
import { parseMethodName } from '../../../rpc/index.ts'

/** Maximum number of calls to production that are remembered for one service. */
const PRODUCTION_CALLS_MAX = 16
const KEYS_SHOWN_MAX = 12

/** A service in the node's plan. */
export interface ScopedService {
  service: string
  project?: string | undefined
  /** Changes when the service gets new processes. */
  processGeneration: number
}

interface Entry {
  scope: ProjectScope
  processGeneration: number
  /** The methods of production that its current processes have called. */
  productionCalls: Set<string>
}

/** The scopes of this node's services. They come from the node's signed plan, never from a service's process. */
export class ServiceScopes {
  readonly #planListeners = new Listeners()
  readonly #callListeners = new Listeners()
  readonly #applied = Promise.withResolvers<void>()
  readonly #unplanned: ReadonlyMap<string, Entry>
  #projects: ReadonlyMap<string, ProjectScope> = new Map()
  #entries: Map<string, Entry>

  /** @param scope a project that is in no plan, because `p2p dev` runs it from folders */
  constructor(scope?: ProjectScope) {
    this.#unplanned = new Map(
      scope?.services.map((service) => [service, { scope, processGeneration: 0, productionCalls: new Set() }]),
    )
    this.#entries = new Map(this.#unplanned)
  }

  /** @param isRunning whether a service is still on this node. One that has left the plan keeps its scope until it has stopped */
  apply(
    scopes: readonly ProjectScope[],
    services: readonly ScopedService[],
    isRunning: (service: string) => boolean,
  ): void {
    const before = this.#entries
    this.#projects = new Map(scopes.map((scope) => [scope.project, scope]))
    this.#entries = new Map([...[...before].filter(([service]) => isRunning(service)), ...this.#unplanned])

    for (const { service, project, processGeneration } of services) {
      const scope = project === undefined ? undefined : this.#projects.get(project)
      const known = before.get(service)
      const productionCalls = known?.processGeneration === processGeneration ? known.productionCalls : new Set<string>()
      if (scope) this.#entries.set(service, { scope, processGeneration, productionCalls })
      else this.#entries.delete(service)
    }

    this.#applied.resolve()
    this.#planListeners.emit()
  }

  /** Resolves once the node has applied its first plan, or found that it has none. */
  get applied(): Promise<void> {
    return this.#applied.promise
  }

  /** Returns undefined for a service outside projects, and for one that this node does not run. */
  of(service: string): ProjectScope | undefined {
    return this.#entries.get(service)?.scope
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
    const entry = this.#entries.get(caller)
    if (!entry) return written

    const { scope, productionCalls } = entry
    const method = resolveMethod(scope, written)
    if (!scope.isConfined && scope.production === undefined) return method

    requireAllowed(scope, caller, method)
    const isNew = productionCalls.size < PRODUCTION_CALLS_MAX && !productionCalls.has(method)
    if (isNew && isProductionCall(scope, caller, method)) {
      productionCalls.add(method)
      this.#callListeners.emit()
    }
    return method
  }

  /** Returns the methods of production that a service of an environment has called since its processes started. */
  productionCallsOf(service: string): string[] {
    const entry = this.#entries.get(service)
    return [...(entry?.productionCalls ?? [])].filter(
      (method) => entry && isProductionCall(entry.scope, service, method),
    )
  }

  /** @returns a function that unsubscribes */
  onPlan(listener: () => void): () => void {
    return this.#planListeners.add(listener)
  }

  /** @returns a function that unsubscribes */
  onProductionCall(listener: () => void): () => void {
    return this.#callListeners.add(listener)
  }
}

/** A name is first a key of the caller's project, and otherwise a name in the cluster. */
export function resolveService(scope: ProjectScope | undefined, name: string): string {
  return (scope && ownValue(scope.keys, name)) ?? name
}

/** Whether `other` is the service itself, or belongs to the same project. @param scope that of `service` */
export function isSibling(scope: ProjectScope | undefined, service: string, other: string): boolean {
  return service === other || (scope?.services.includes(other) ?? false)
}

/** @param method its name in the cluster @throws {RpcError} P2P_RPC_ACCESS_DENIED */
export function requireAllowed(scope: ProjectScope, caller: string, method: string): void {
  const target = serviceOf(method)
  if (mayCall({ service: caller, scope }, partyIn(scope, target))) return

  const keys = Object.keys(scope.keys).slice(0, KEYS_SHOWN_MAX).join(', ')
  const own = `only its own services${keys && ` (${keys})`}`
  const meant = didYouMean(target, Object.keys(scope.keys))
  const reason = scope.isPreview
    ? `a preview reaches ${own}`
    : `${scope.project} has members or a deploy token, so it reaches ${own} and what an admin allows. To allow it, run: p2p projects allow ${scope.project} ${target}`
  throw new RpcError(
    'P2P_RPC_ACCESS_DENIED',
    `${caller} may not call ${method}${meant ? ` (did you mean ${meant}?)` : ''}: ${reason}`,
    { method },
  )
}

/** Returns the part of `service/method` before the slash. */
export function serviceOf(method: string): string {
  return method.slice(0, Math.max(0, method.indexOf('/')))
}

/** Describes a service as far as a project's plan does. @param stated what the service's own node says, unless its release is too old */
export function partyIn(scope: ProjectScope | undefined, service: string, stated?: ServiceScope): Party {
  if (stated) return { service, scope: stated }
  if (scope?.services.includes(service)) return { service, scope }

  const project = scope?.neighbours && ownValue(scope.neighbours, service)
  return { service, scope: project === undefined ? undefined : { project } }
}

function resolveMethod(scope: ProjectScope, method: string): string {
  const name = serviceOf(method)
  const service = resolveService(scope, name)
  return service === name ? method : service + method.slice(name.length)
}

function isProductionCall(scope: ProjectScope, caller: string, method: string): boolean {
  const isToProduction = callsOwnProduction({ service: caller, scope }, partyIn(scope, serviceOf(method)))
  return isToProduction && parseMethodName(method) !== undefined
}
