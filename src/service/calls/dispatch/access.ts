import { RpcError } from '../../../base/errors.ts'
import { type NodeId, type Principal, principalLabel } from '../../../base/cluster/identity.ts'
import type { ProjectScope } from '../../../base/services/scope.ts'
import { isBuiltInService, isReservedName } from '../../../base/services/service-name.ts'
import type { ReceivedCall } from '../../../rpc/index.ts'
import type { MethodDescriptor } from '../../definition/descriptor.ts'
import { namesOf } from '../../definition/former-names.ts'
import { isSibling, resolveService, type ServiceScopes } from '../scopes/service-scopes.ts'
import type { LocalMethod } from './local-method.ts'

const RANK = { viewer: 0, operator: 1, admin: 2 } as const

export type KnownScopes = Pick<ServiceScopes, 'of' | 'ofCaller'>

/** Whether users and the services of other projects may call a method. @param scope that of the method's service */
export function isPublicIn(scope: ProjectScope | undefined, method: MethodDescriptor): boolean {
  const isPublic = method.isPublic && !(method.isUnmarked && scope?.isSeparate)
  return isPublic || isGranted(scope, method)
}

/** A grant survives a rename for as long as the method accepts its former name. */
function isGranted(scope: ProjectScope | undefined, method: MethodDescriptor): boolean {
  const grants = scope?.methodGrants
  return grants !== undefined && namesOf(method).some((name) => grants.includes(`${method.service}/${name}`))
}

/**
 * Checks whether `caller` may call the method on the node `self`.
 * @returns the error, or undefined if the call is allowed
 */
export function refusalOf(
  method: MethodDescriptor,
  caller: Principal,
  self: NodeId,
  scopes?: KnownScopes,
): RpcError | undefined {
  const scope = scopes?.of(method.service)
  switch (caller.kind) {
    case 'anonymous':
      return unauthenticated(method)
    case 'node':
      if (!isPublicIn(scope, method) && !mayCallPrivate(method, caller, self, scopes))
        return deniedError(caller, method, notPublic(method, self, scope))
      return unlistedCallerRefusalOf(method, caller, scope)
    case 'person':
      if (method.callers) return deniedError(caller, method, onlyServices(method.callers))
      // Whoever may deploy a project could call its unmarked Python methods from a script anyway.
      if (!isPublicIn(scope, method) && !(method.isUnmarked && RANK[caller.role] >= RANK.operator))
        return deniedError(caller, method, notPublic(method, self, scope))
      if (RANK[caller.role] >= RANK[method.requiredRole]) return undefined
      return deniedError(
        caller,
        method,
        `it requires the ${method.requiredRole} role, but the caller has the ${caller.role} role`,
      )
  }
}

type NodeCaller = Extract<Principal, { kind: 'node' }>

/** A project's private method is open to that project. Outside projects, it is open to the other such services on its node. */
function mayCallPrivate(method: MethodDescriptor, caller: NodeCaller, self: NodeId, scopes?: KnownScopes): boolean {
  const { service, nodeId } = caller
  // Every node has the built-in services, and their names must not open another node's private methods.
  if (service === undefined || isReservedName(service)) return nodeId === self
  // Which built-in methods a project may call is checked before the call is routed.
  if (isBuiltInService(method.service)) return nodeId === self

  const scope = scopes?.of(method.service)
  if (isSibling(scope, method.service, service)) return true
  if (nodeId !== self || scope?.isSeparate) return false

  const callerScope = scopes?.ofCaller(service)
  return !callerScope?.isSeparate || isGranted(callerScope, method)
}

function unlistedCallerRefusalOf(
  method: MethodDescriptor,
  caller: NodeCaller,
  scope: ProjectScope | undefined,
): RpcError | undefined {
  const { service } = caller
  // A service may always call itself. Events that trigger its methods rely on this.
  if (!method.callers || service === method.service) return undefined
  const isNamed = (name: string): boolean =>
    resolveService(scope, name) === service || (service !== undefined && scope?.programKeys?.[name] === service)
  if (method.callers.some(isNamed)) return undefined
  return deniedError(caller, method, onlyServices(method.callers))
}

function notPublic({ isUnmarked }: MethodDescriptor, self: NodeId, scope: ProjectScope | undefined): string {
  const callers = scope ? `services of ${scope.project}` : `services on node ${self} that belong to no project`
  return `only ${callers} may call it. To open it to others, ${isUnmarked ? 'give it public=True' : 'mark it as public'}`
}

/** The privileged built-in methods that a worker may call. Each handler also checks which part of the worker is calling. */
const WORKER_METHODS: ReadonlySet<string> = new Set([
  'artifacts/describe',
  'artifacts/read',
  'artifacts/segments',
  'deploy_agent/read_ahead',
  'deploy_agent/read_files',
  'deploy_agent/read_upload',
  'deploy_agent/read_volume',
  'deploy_agent/read_written',
  'deploy_agent/renew_lease',
  'deploy_agent/sync_bucket',
  'deploy_agent/use_repository',
  'gateway/dial_gateway',
  'log_collector/add_logs',
  'metrics_dashboard/report_metrics',
  'orchestrator/read_secrets',
  'orchestrator/report',
  'upgrades/report',
])

/** Whether the method is built in and needs more than the viewer role. */
export function isPrivilegedBuiltIn({ isBuiltin, descriptor }: LocalMethod): boolean {
  const { service, isPublic, callers, requiredRole } = descriptor
  return isBuiltin && isPublic && !callers && requiredRole !== 'viewer' && isBuiltInService(service)
}

/**
 * Restricts services and workers to the viewer's share of the built-in methods. A worker may not relay other calls for a user either, because
 * this node would have to trust the worker's claim about who the user is.
 * @param origin the call's origin, in which `peerRole` is the role of the node at the other end of the channel
 * @returns the error, or undefined if the call is allowed
 */
export function builtInRefusalOf(
  method: LocalMethod,
  { caller, relayedBy, peerRole }: Pick<ReceivedCall, 'caller' | 'relayedBy' | 'peerRole'>,
): RpcError | undefined {
  if (!isPrivilegedBuiltIn(method)) return undefined
  const { descriptor } = method
  if (caller.kind !== 'node') {
    if (WORKER_METHODS.has(method.name)) return deniedError(caller, descriptor, 'only nodes may call it')
    if (peerRole !== 'worker') return undefined
    const reason = `worker ${relayedBy} may not relay this call for a user. Send the call to a coordinator or directly to this node`
    return deniedError(caller, descriptor, reason)
  }
  const isNodeItself = caller.service === undefined || isReservedName(caller.service)
  if (isNodeItself && (caller.role === 'coordinator' || WORKER_METHODS.has(method.name))) return undefined
  return deniedError(caller, descriptor, `only users may call it, and they need the ${descriptor.requiredRole} role`)
}

function onlyServices(callers: readonly string[]): string {
  return callers.length === 0
    ? 'no other service may call it'
    : `only these services may call it: ${callers.join(', ')}`
}

function deniedError(caller: Principal, descriptor: MethodDescriptor, reason: string): RpcError {
  const method = nameOf(descriptor)
  return new RpcError('P2P_RPC_ACCESS_DENIED', `${principalLabel(caller)} may not call ${method}: ${reason}`, {
    method,
  })
}

function unauthenticated(descriptor: MethodDescriptor): RpcError {
  const method = nameOf(descriptor)
  return new RpcError('P2P_RPC_AUTHENTICATION_REQUIRED', `${method} requires authentication. Run "p2p login"`, {
    method,
  })
}

function nameOf({ service, name }: MethodDescriptor): string {
  return `${service}/${name}`
}
