import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { DAY_MS } from '../base/time.ts'
import type { ArtifactDigest } from '../bundles/contract/artifact.ts'
import { SOURCE_LINK_NAME, type SourceLink } from '../bundles/contract/source-link.ts'
import type { Secrets } from '../deploy/contract/secrets.ts'
import type { ServiceSpec } from '../runtime/index.ts'

/** Hooks that `p2p dev` adds to its node. */
export interface Development {
  /** Without a `p2p.yaml`, the services will be deployed outside projects, so the rules for private methods must be those. */
  readonly hasProjectFile: boolean
  /** Returns configuration that overrides the manifest of the service in `folder`. */
  configOf(folder: string): Readonly<Record<string, unknown>>
  /** Returns the debugger port of a service, or undefined if debugging is off. */
  inspectPortOf(service: Pick<ServiceSpec, 'name'>): number | undefined
  /** Resolves when this version of a service may start. @throws the abort reason */
  admit(service: Pick<ServiceSpec, 'name' | 'instances'>, digest: ArtifactDigest, signal: AbortSignal): Promise<void>
  /** Called when a secret is set. */
  onSecret(): void
}

/** Moves a deployed service to the folder that its bundle links to. Databases and containers have no link, and stay as they are. */
export async function inSourceFolder(
  development: Development,
  { spec: bundled, digest }: { spec: ServiceSpec; digest: ArtifactDigest },
  signal: AbortSignal,
): Promise<ServiceSpec> {
  const file = join(bundled.folder, SOURCE_LINK_NAME)
  if (!existsSync(file)) return bundled

  await development.admit(bundled, digest, signal)
  const { folder, path, siblings } = JSON.parse(readFileSync(file, 'utf8')) as SourceLink
  const config = { ...bundled.config, ...development.configOf(folder) }
  const spec: ServiceSpec = { ...bundled, folder, source: { path, siblings }, config, nodeEnv: 'development' }

  // The debugger is that of Node.js.
  const inspectPort = spec.kind === 'exec' || spec.manifest.pythonService ? undefined : development.inspectPortOf(spec)
  return inspectPort === undefined ? spec : { ...spec, ...debuggable(spec, inspectPort) }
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
    maskOf: (services) => secrets.maskOf(services),
    async set(...secret) {
      const facts = await secrets.set(...secret)
      development.onSecret()
      return facts
    },
    async setAll(values, by) {
      const facts = await secrets.setAll(values, by)
      development.onSecret()
      return facts
    },
    delete: (...secret) => secrets.delete(...secret),
  }
}
