import type { ServiceSpec } from '../definition/service-spec.ts'
import { expandPlaceholders, expandUses, type Placeholders } from './placeholders.ts'

/**
 * Returns the environment variables that a service's manifest and deployment set. The deployment overrides `env`, which overrides `exec.env`.
 * The deployment's values are plain text except for `{uses:…}`, because they come from shells and files that know nothing about
 * the other placeholders.
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if a placeholder has no value
 */
export function serviceVariables({ manifest, env = {} }: ServiceSpec, values: Placeholders): Record<string, string> {
  const sourced = (where: string, variables: Readonly<Record<string, string>> = {}) =>
    Object.entries(variables).map(([name, text]) => [name, { text, where: `${where}.${name}` }] as const)
  const ofManifest = new Map([...sourced('exec.env', manifest.exec?.env), ...sourced('env', manifest.env)])
  const expanded = [...ofManifest]
    .filter(([name]) => !Object.hasOwn(env, name))
    .map(([name, { text, where }]) => [name, expandPlaceholders(text, values, where)] as const)
  const own = sourced('env', env).map(
    ([name, { text, where }]) => [name, expandUses(text, values.uses, where)] as const,
  )
  return Object.fromEntries([...expanded, ...own])
}
