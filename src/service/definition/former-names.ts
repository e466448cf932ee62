import { isMethodName } from '../../rpc/index.ts'
import type { MethodDescriptor } from './descriptor.ts'
import { type LoadedMethod, RESERVED } from './loaded-service.ts'
import { loadError } from './method-descriptor.ts'

/** Maximum number of former names in a service. They are published to every other node, like its methods. */
export const FORMER_NAMES_MAX = 128

/** Lists the names under which a method can be called, beginning with its current name. */
export function namesOf({ name, formerNames = [] }: Pick<MethodDescriptor, 'name' | 'formerNames'>): string[] {
  return [name, ...formerNames]
}

/** @throws {RpcError} P2P_SERVICE_LOAD_FAILED unless each former name is valid, and belongs to one method only */
export function checkFormerNames(service: string, methods: readonly LoadedMethod[]): void {
  const current = new Set([...RESERVED, ...methods.map(({ name }) => name)])
  const owners = new Map<string, string>()

  for (const { name, options } of methods) {
    const method = `method ${name} of service ${service}`
    const formerNames: unknown = options.formerNames ?? []
    if (!isNameList(formerNames))
      throw loadError(`the former names of ${method} must be a list of method names, such as ["charge"]`)

    for (const former of formerNames) {
      const owner = owners.get(former)
      const cause = `${method} has the former name ${former}`
      if (current.has(former)) throw loadError(`${cause}, but a method of that name exists. Remove the former name`)
      if (owner === name) throw loadError(`${cause} twice. List it once`)
      if (owner !== undefined) throw loadError(`${cause}, and so does method ${owner}. Remove it from one of them`)
      owners.set(former, name)
    }
  }

  if (owners.size > FORMER_NAMES_MAX) {
    throw loadError(
      `service ${service} has too many former names (${owners.size}; the limit is ${FORMER_NAMES_MAX}). Remove those that nothing uses`,
    )
  }
}

export function isNameList(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((name) => typeof name === 'string' && isMethodName(name))
}
