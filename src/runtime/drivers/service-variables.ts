import { totalmem } from 'node:os'
import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { secretReference } from '../../base/text/variables.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { expandPlaceholders, expandUses, expandVolumes, type Placeholders } from './placeholders.ts'
import { javaOptions } from './java-options.ts'

/**
 * Returns the environment variables that a service's manifest and deployment set. The deployment overrides `env`, which overrides `exec.env`
 * or `container.env`. The variables in `container.envSecret` have the lowest precedence.
 * The deployment's values are plain text except for `{uses:…}` and `{volume:…}`, because they come from shells and files that know nothing about
 * the other placeholders. The one exception is {@link secretReference}.
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if a placeholder has no value, or a variable contains a null character
 */
export function serviceVariables(spec: ServiceSpec, values: Placeholders): Record<string, string> {
  const { manifest, env = {} } = spec
  const withSource = (where: string, variables: Readonly<Record<string, string>> = {}) =>
    Object.entries(variables).map(([name, text]) => [name, { text, where: `${where}.${name}` }] as const)
  const ofManifest = new Map([
    ...withSource('exec.env', manifest.exec?.env),
    ...withSource('container.env', manifest.container?.env),
    ...withSource('env', manifest.env),
  ])
  const expanded = [...ofManifest]
    .filter(([name]) => !Object.hasOwn(env, name))
    .map(([name, { text, where }]) => [name, expandPlaceholders(text, values, where)] as const)
  const own = withSource('env', env).map(([name, { text, where }]) => {
    const secret = text === secretReference(name) ? ownValue(spec.secrets, name) : undefined
    return [name, secret ?? expandUses(expandVolumes(text, values), values.uses, where)] as const
  })
  const ofSecret = secretVariables(spec)
  // The coordinator has left out the other names that the service sets itself.
  const ofProject = Object.entries(spec.projectEnv ?? {}).filter(([name]) => !Object.hasOwn(ofSecret, name))
  const variables = { ...ofSecret, ...Object.fromEntries([...expanded, ...ofProject, ...own]) }
  // The errors of Node.js and of container engines would quote the value.
  const invalid = Object.keys(variables).find((name) => variables[name]?.includes('\0'))
  if (invalid === undefined)
    return { ...sessionName(spec, variables), ...variables, ...javaOptions(manifest, variables, totalmem() / 2 ** 20) }
  const message = `The value of ${invalid} contains a null character, which an environment variable cannot hold. Set the value or its secret again without that character, or encode it as base64`
  throw new RpcError('P2P_SERVICE_LOAD_FAILED', message, { service: spec.name })
}

/** Returns the variables that a service outside a container gets unless it sets them itself. */
export function defaultVariables({ nodeEnv, generation }: ServiceSpec): { NODE_ENV?: string } {
  const isDeployed = generation !== undefined
  if (nodeEnv === undefined && isDeployed) return {}
  return { NODE_ENV: nodeEnv ?? 'production' }
}

/** Most of PostgreSQL's drivers send this variable to the server, which then shows whose session holds a lock. */
function sessionName(spec: ServiceSpec, variables: Readonly<Record<string, string>>): Record<string, string> {
  const { name, manifest, uses = manifest.uses ?? {} } = spec
  const hasUrl = Object.values(variables).some((value) => /^postg\w+(?:\+\w+)?:\/\//.test(value))
  const isClient = hasUrl || Object.values(uses).some((use) => use.endsWith(':sql'))
  return isClient && !manifest.managedDatabase ? { PGAPPNAME: name } : {}
}

function secretVariables({ name, manifest, secrets }: ServiceSpec): Record<string, string> {
  const secret = manifest.container?.envSecret
  if (secret === undefined) return {}
  try {
    return z.record(z.string().regex(/^[^=]+$/), z.string()).parse(JSON.parse(secrets[secret] ?? ''))
  } catch {
    // The parser's message would quote the secret.
    const message = `container.envSecret: the secret ${secret} must be a JSON object of strings, such as {"NAME":"value"}`
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', message, { service: name })
  }
}
