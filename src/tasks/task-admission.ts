import type { NodeId } from '../base/cluster/identity.ts'
import { isOnline, type Membership } from '../base/cluster/member.ts'
import { RpcError } from '../base/errors.ts'
import type { EventMethod, ProjectScope } from '../base/services/scope.ts'
import { isSibling, serviceOf, type ServiceScopes } from '../service/index.ts'
import type { TaskRights } from './queue/task-starter.ts'
import type { TaskRequest } from './task.ts'

export interface TaskAdmissionNeeds {
  membership: Pick<Membership, 'members' | 'onChange'>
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
  prepare(request: TaskRequest, nodeId: NodeId): TaskRequest {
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
      nodeId,
      isToSibling: isSibling(scope, service, target),
      projectId: scope?.id,
      targetId: scope?.services.includes(target) ? scope.id : advertisedId,
    }
  }

  /** Checks a task from a store that only nodes write to. @throws {RpcError} P2P_RPC_ACCESS_DENIED */
  readonly admitTrusted = (request: TaskRequest): TaskRights => {
    const { service, method } = request
    this.#requireSameTarget(request)

    const { scopes } = this.#needs
    const scope = scopes.of(service)
    if (scope) scopes.requireAllowed(scope, service, method)
    return {
      isToSibling: request.isToSibling ?? isSibling(scope, service, serviceOf(method)),
      isForeign: request.isForeign ?? false,
    }
  }

  /** Checks a task from a project's database. The project can write to that, so a task gets only the project's own rights. */
  admitFromProject(scope: ProjectScope, request: TaskRequest): TaskRights {
    const { service, method } = request
    const target = serviceOf(method)
    const isForeign = !scope.services.includes(target)
    if (isForeign) this.#requireSameTarget(request)

    if (scope.services.includes(service)) this.#needs.scopes.requireAllowed(scope, service, method)
    else if (service !== target || !scope.eventMethods?.some((each) => isNamed(each, method)))
      throw denial(method, `${service} does not belong to ${scope.project}, and the method does not get its events`)

    return { isToSibling: isSibling(scope, service, target), isForeign, projectId: scope.id }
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

function isNamed({ method, formerNames = [] }: EventMethod, name: string): boolean {
  return method === name || formerNames.some((former) => `${serviceOf(method)}/${former}` === name)
}
