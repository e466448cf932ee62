import type { MethodDescriptor, ServiceDescription } from './descriptor.ts'

/** Describes a service's methods for clients. Users may call those in `method_details`, and its project's services also the others. */
export function methodDetails({ methods, isBuiltin }: ServiceDescription, withPrivate: boolean) {
  const privateMethods = withPrivate && !isBuiltin ? methods.filter(({ isPublic }) => !isPublic) : []
  return {
    method_details: methods.filter(({ isPublic }) => isPublic).map(detailsOf),
    ...(privateMethods.length > 0 && { private_method_details: privateMethods.map(detailsOf) }),
  }
}

function detailsOf(method: MethodDescriptor) {
  return {
    name: method.name,
    description: method.description,
    params: method.params ?? null,
    result: method.result ?? null,
    ...(method.isStream === true && { stream: true, item: method.item ?? null }),
    required_role: method.requiredRole,
    timeout_ms: method.timeoutMs,
    cache_ttl_ms: method.cacheTtlMs,
  }
}
