import { isServiceName } from '../../base/services/service-name.ts'

/** Method names follow the same rule as service names. */
export const isMethodName = isServiceName

/** Returns the canonical method name for messages and lookups: `service/method`. */
export function formatMethodName(service: string, method: string): string {
  return `${service}/${method}`
}

/** @returns undefined when `name` is not of the form `service/method` */
export function parseMethodName(name: string): { service: string; method: string } | undefined {
  const slash = name.indexOf('/')
  const service = name.slice(0, slash)
  const method = name.slice(slash + 1)
  return slash > 0 && isServiceName(service) && isMethodName(method) ? { service, method } : undefined
}
