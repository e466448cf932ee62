import { isOnline, type Membership } from '../base/cluster/member.ts'
import { RpcError } from '../base/errors.ts'
import type { ProjectScope } from '../base/services/scope.ts'
import { isSibling, serviceOf, type ServiceScopes } from '../service/index.ts'
import type { TaskRequest } from './task.ts'
import type { TaskQueueNeeds } from './task-queue.ts'

type Routing = ReturnType<TaskQueueNeeds['admit']>

export interface TaskAdmissionNeeds {
  membership: Pick<Membership, 'self' | 'members' | 'onChange'>
  scopes: Pick<ServiceScopes, 'of' | 'admit' | 'requireAllowed'>
}

/** Applies the rule for calls to a task: when it is queued, and again before each attempt, because it may have waited for long. */
export class TaskAdmission {
  readonly #needs: TaskAdmissionNeeds
  /** The IDs of the projects that run each service, according to gossip. */
  #projectIds: Map<string, Set<string>> | undefined

  constructor(needs: TaskAdmissionNeeds) {
    this.#needs = needs
  }

  /** @returns a function that unsubscribes */
  follow(): () => void {
    return this.#needs.membership.onChange(() => (this.#projectIds = undefined))
  }

  /** Resolves the key in a new task, and adds what another node needs to run it. @throws {RpcError} P2P_RPC_ACCESS_DENIED */
  prepare(request: TaskRequest): TaskRequest {
    const { scopes } = this.#needs
    const { service, publisher } = request
    const scope = scopes.of(publisher ?? service)

    // The plan lists only the methods that a publisher may invoke.
    const method = publisher === undefined ? scopes.admit(service, request.method) : request.method
    const target = serviceOf(method)
    const [advertisedId] = this.#idsOf(target)
    return {
      ...request,
      method,
      isToSibling: isSibling(scope, service, target),
      projectId: scope?.id,
      targetId: scope?.services.includes(target) ? scope.id : advertisedId,
    }
  }

  /** Checks a task from the node's own disk. @throws {RpcError} P2P_RPC_ACCESS_DENIED */
  admitFromDisk(request: TaskRequest): Routing {
    const { service, method } = request
    this.#requireSameTarget(request)

    const { scopes } = this.#needs
    const scope = scopes.of(service)
    if (scope) scopes.requireAllowed(scope, service, method)

    const isToSibling = request.isToSibling ?? isSibling(scope, service, serviceOf(method))
    if (!isToSibling && !scope && request.projectId !== undefined) this.#requirePublicHere(method)
    if (!isToSibling) this.#requireReachable(method)
    return { isToSibling }
  }

  /** Checks a task from a project's database. The project can write to that, so a task gets only the project's own rights. */
  admitFromDatabase(scope: ProjectScope, request: TaskRequest): Routing {
    const { service, method } = request
    const target = serviceOf(method)
    if (!scope.services.includes(target)) this.#requireSameTarget(request)

    if (scope.services.includes(service)) this.#needs.scopes.requireAllowed(scope, service, method)
    else if (service !== target || !scope.eventMethods?.some((each) => each.method === method))
      throw denial(method, `${service} does not belong to ${scope.project}, and the method does not get its events`)

    const isToSibling = isSibling(scope, service, target)
    if (!isToSibling) this.#requireReachable(method)
    return { isToSibling, isSpread: true }
  }

  /** A drain can bring a project's task to a node that does not know the project, and would take its service for a local one. */
  #requirePublicHere(method: string): void {
    const target = serviceOf(method)
    const local = this.#needs.membership.self().record.services.find(({ name }) => name === target)
    if (local?.privateMethods?.includes(method.slice(target.length + 1))) throw denial(method, 'it is not public')
  }

  /** Such a task fails and is retried on its own. If it waited for its method instead, it would hold up the tasks that may call that. */
  #requireReachable(method: string): void {
    const { membership } = this.#needs
    const target = serviceOf(method)
    if (membership.self().record.services.some(({ name }) => name === target)) return

    const name = method.slice(target.length + 1)
    const online = membership.members().filter(isOnline)
    const instances = online.flatMap(({ record }) => record.services.filter((each) => each.name === target))
    if (instances.length > 0 && instances.every(({ privateMethods }) => privateMethods?.includes(name)))
      throw new Error(`${method} is not public, and its service runs on other nodes. Give the method "public: true"`)
  }

  /** Deleting a project erases its tasks, but a node that was offline may still have some. */
  #requireSameTarget({ method, targetId }: TaskRequest): void {
    const ids = this.#idsOf(serviceOf(method))
    if (targetId !== undefined && ids.size > 0 && !ids.has(targetId))
      throw denial(method, 'it was queued for an earlier project, which no longer has that service')
  }

  #idsOf(service: string): ReadonlySet<string> {
    this.#projectIds ??= this.#readProjectIds()
    return this.#projectIds.get(service) ?? new Set()
  }

  #readProjectIds(): Map<string, Set<string>> {
    const ids = new Map<string, Set<string>>()
    for (const { record } of this.#needs.membership.members().filter(isOnline))
      for (const { name, projectId } of record.services)
        if (projectId !== undefined) ids.set(name, (ids.get(name) ?? new Set<string>()).add(projectId))
    return ids
  }
}

function denial(method: string, reason: string): RpcError {
  return new RpcError('P2P_RPC_ACCESS_DENIED', `The task may not call ${method}: ${reason}`, { method })
}
