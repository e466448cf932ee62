import { requestedPermissions, type ServiceSpec } from '../../service/index.ts'
import type { Deployment } from '../contract/deployment.ts'
import { effectivePermissions } from '../permissions.ts'
import type { AgentArtifacts } from './agent-artifacts.ts'

export interface SpecNeeds {
  artifacts: AgentArtifacts
  /** Returns the deployment's secret values, keyed by the names the service uses. @throws {P2PError} if a secret is unavailable */
  secretsOf(deployment: Deployment, signal: AbortSignal): Promise<Record<string, string>>
}

/**
 * Fetches a deployment's secrets and bundle, and returns everything that the service host needs to run it.
 * @throws {P2PError} if a secret or the bundle is unavailable; the abort reason
 */
export async function specOf(
  needs: SpecNeeds,
  { deployment, instances }: { deployment: Deployment; instances: number },
  signal: AbortSignal,
  onProgress?: Parameters<AgentArtifacts['ensure']>[2],
): Promise<ServiceSpec> {
  const secrets = await needs.secretsOf(deployment, signal)
  const { folder, manifest, kind, image } = await needs.artifacts.ensure(deployment.artifact, signal, onProgress)
  signal.throwIfAborted()
  const { env, uses } = deployment
  // A service can always read its own directory.
  const granted = { ...deployment.granted, read: [folder, ...deployment.granted.read] }
  return {
    name: deployment.service,
    version: deployment.version,
    folder,
    kind,
    ...(image && { image }),
    instances,
    manifest,
    permissions: effectivePermissions(requestedPermissions(manifest, folder), granted),
    granted,
    config: { ...manifest.config, ...deployment.config },
    secrets,
    ...(env && { env }),
    ...(uses && { uses }),
    generation: deployment.processGeneration,
  }
}
