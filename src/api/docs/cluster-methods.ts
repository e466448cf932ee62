import type { UserRole } from '../../base/cluster/identity.ts'
import { currentMethodsOf } from '../../base/cluster/member.ts'
import type { CallRequest } from '../../rpc/index.ts'
import type { JsonSchema, MethodDescriptor } from '../../service/index.ts'
import type { RouteNeeds } from '../http-needs.ts'

/** Timeout for querying other nodes. If a node does not respond in time, its services are listed without schemas. */
const DESCRIBE_MS_MAX = 2_000

/** Result of `system/describe_service`. */
interface DescribedService {
  method_details: readonly {
    name: string
    description: string
    params: JsonSchema | null
    result: JsonSchema | null
    required_role: UserRole
    timeout_ms: number
    cache_ttl_ms: number
  }[]
}

/** Lists the public methods that can be called through this node's `POST /rpc`. This includes the methods of services on other nodes. */
export async function clusterMethods(
  { services, membership, clock }: Pick<RouteNeeds, 'services' | 'membership' | 'clock'>,
  context: Pick<CallRequest, 'caller' | 'traceId'>,
): Promise<MethodDescriptor[]> {
  const own = services.list().filter(({ methods }) => methods.length > 0)
  const owners = new Map<string, { nodeId: string; names: readonly string[] }>()
  const self = membership.self().record.nodeId
  for (const { record, status } of membership.members()) {
    for (const { name, ...advertised } of status === 'alive' && record.nodeId !== self ? record.services : []) {
      const methods = currentMethodsOf(advertised)
      if (methods.length === 0 || owners.has(name) || own.some((service) => service.name === name)) continue
      owners.set(name, { nodeId: record.nodeId, names: methods })
    }
  }
  const request = { ...context, deadlineMs: clock.nowMs() + DESCRIBE_MS_MAX }
  const elsewhere = [...owners].map(async ([name, { nodeId, names }]) => {
    try {
      const response = await services.call('system/describe_service', { name }, request, nodeId)
      return (response as DescribedService).method_details.map((method) => descriptorOf(name, method))
    } catch {
      return names.map((method) => descriptorOf(name, { name: method, ...UNDESCRIBED }))
    }
  })
  const methods = [...own.flatMap((service) => service.methods), ...(await Promise.all(elsewhere)).flat()]
  return methods.filter(({ isPublic }) => isPublic)
}

const UNDESCRIBED = {
  description: '',
  params: null,
  result: null,
  required_role: 'operator',
  timeout_ms: 30_000,
  cache_ttl_ms: 0,
} as const

function descriptorOf(service: string, method: DescribedService['method_details'][number]): MethodDescriptor {
  const { name, description, params, result, required_role, timeout_ms, cache_ttl_ms } = method
  return {
    service,
    name,
    description,
    isPublic: true,
    ...(params && { params }),
    ...(result && { result }),
    requiredRole: required_role,
    timeoutMs: timeout_ms,
    cacheTtlMs: cache_ttl_ms,
  }
}
