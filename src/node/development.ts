import { RpcError } from '../base/errors.ts'
import type { ProjectScope } from '../base/services/scope.ts'
import { DAY_MS } from '../base/time.ts'
import type { Secrets } from '../deploy/contract/secrets.ts'
import type { ServiceSpec } from '../runtime/index.ts'

/** What `p2p.yaml` says about a service under development. */
export interface ProjectKeys extends Pick<ServiceSpec, 'name' | 'config' | 'env'> {
  /** The names of its secrets. */
  secrets: readonly string[]
  granted: ServiceSpec['permissions']
}

/** Hooks that `p2p dev` adds to its node. */
export interface Development {
  /** Set if the services belong to a `p2p.yaml`. */
  readonly scope: ProjectScope | undefined
  /** Returns undefined if no `p2p.yaml` lists the service in `folder`. */
  projectKeysOf(folder: string): ProjectKeys | undefined
  /** Returns configuration that overrides the manifest of the service in `folder`. */
  configOf(folder: string): Readonly<Record<string, unknown>>
  /** Returns the debugger port of the service in `folder`, or undefined if debugging is off. */
  inspectPortOf(folder: string): number | undefined
  /** Called before the service in `folder` starts, with the names of the secrets that its manifest requires. */
  needsSecrets(folder: string, names: readonly string[]): void
  /** Called when a secret is set. */
  onSecret(name: string): void
}

/**
 * Returns the settings of a service under development. The secrets named in its manifest are read from the node's own vault.
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if a secret is not set
 */
export function developmentSettings(
  found: ServiceSpec,
  development: Development,
  secretValue: (name: string) => string | undefined,
): Partial<ServiceSpec> {
  const keys = development.projectKeysOf(found.folder)
  const spec = keys ? withProjectKeys(found, keys) : found

  const { name, folder, manifest } = spec
  const needed = manifest.secrets ?? []
  development.needsSecrets(folder, needed)
  const values = needed.map((secret) => [secret, secretValue(secret)] as const)
  const missing = values.filter(([, value]) => value === undefined).map(([secret]) => secret)
  if (missing.length > 0) {
    const remedy = missing.map((secret) => `"p2p secrets set ${secret} --profile dev"`).join(', ')
    const message = `Service ${name} is waiting for secrets. Run ${remedy}`
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', message, { service: name, secrets: missing })
  }
  const config = { ...spec.config, ...development.configOf(folder) }
  const secrets = Object.fromEntries(values) as Record<string, string>
  const inspectPort = spec.kind === 'exec' ? undefined : development.inspectPortOf(folder)
  return { ...spec, config, secrets, ...(inspectPort !== undefined && debuggable(spec, inspectPort)) }
}

/** As in a deploy, the project names the service, whatever its folder and its code are called. */
function withProjectKeys(spec: ServiceSpec, { name, config, env, secrets, granted }: ProjectKeys): ServiceSpec {
  const { manifest, permissions } = spec
  return {
    ...spec,
    manifest: {
      ...manifest,
      name,
      renamedFrom: manifest.name ?? '.',
      secrets: [...new Set([...(manifest.secrets ?? []), ...secrets])],
    },
    config: { ...spec.config, ...config },
    env,
    permissions: {
      ...permissions,
      net: permissions.net || granted.net,
      childProcess: permissions.childProcess || granted.childProcess,
      ...(granted.subject && { subject: true }),
      read: [...permissions.read, ...granted.read],
      write: [...permissions.write, ...granted.write],
    },
  }
}

/**
 * Returns settings that let a service pause at a breakpoint: long timeouts, and a single process that releases the debugger port before its
 * replacement starts.
 */
function debuggable({ manifest, permissions }: ServiceSpec, inspectPort: number): Partial<ServiceSpec> {
  const health = { kind: 'heartbeat', intervalMs: DAY_MS, timeoutMs: DAY_MS, failures: 1, successes: 1 } as const
  return {
    inspectPort,
    kind: 'process',
    instances: 1,
    manifest: { ...manifest, health, startTimeoutMs: DAY_MS, update: { order: 'stop-first' } },
    // On some systems a service without network permission runs in its own network namespace, which a debugger cannot reach.
    permissions: { ...permissions, net: true },
  }
}

/** Wraps `secrets` to notify `development` whenever a secret is set. */
export function observedSecrets(secrets: Secrets, development: Development): Secrets {
  return {
    list: (names) => secrets.list(names),
    mask: (service, text) => secrets.mask(service, text),
    async set(name, ...secret) {
      const facts = await secrets.set(name, ...secret)
      development.onSecret(name)
      return facts
    },
    async setAll(values, by) {
      const facts = await secrets.setAll(values, by)
      for (const { name } of values) development.onSecret(name)
      return facts
    },
    delete: (...secret) => secrets.delete(...secret),
  }
}
