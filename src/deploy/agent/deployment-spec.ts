import { DeployError } from '../../base/errors.ts'
import { ownValue } from '../../base/json/own-value.ts'
import type { ServiceKind } from '../../base/services/service-name.ts'
import type { ServiceSpec } from '../../runtime/index.ts'
import {
  type ContainerImage,
  type ImageProgram,
  type Manifest,
  PRODUCTION_DEFAULTS,
  requestedPermissions,
} from '../../service/index.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import { type Deployment, secretNamesOf, type VariableSet } from '../contract/deployment.ts'
import { effectivePermissions } from '../../bundles/index.ts'
import type { AgentClient } from './agent-client.ts'
import type { AgentState, SecretVersion } from './agent-state.ts'
import { withKeptMounts } from '../plan/kept-paths.ts'

/** Maximum number of secrets per request. It keeps the response within the message size limit even if every secret has the maximum size. */
const SECRETS_PER_REQUEST = 8

/** A verified, read-only artifact that is unpacked on this node's disk. */
export interface UnpackedArtifact {
  folder: string
  root?: string
  manifest: Manifest
  kind: ServiceKind
  image?: ContainerImage
}

/** Fetches artifacts and caches them on this node. */
export interface AgentArtifacts {
  /** Whether the artifact is unpacked on this node. */
  has(digest: ArtifactDigest): boolean
  /**
   * Fetches a missing artifact, preferring neighbours, then verifies and unpacks it.
   * @throws {P2PError} if the artifact is unavailable; the message includes the fix
   */
  ensure(
    digest: ArtifactDigest,
    signal: AbortSignal,
    onProgress?: (progress: { bytes: number } | { unpackedFraction: number }) => void,
  ): Promise<UnpackedArtifact>
  /**
   * Removes every artifact that `required` does not return.
   * @param required called before each removal, so that artifacts needed by a newer plan are retained
   */
  keepOnly(required: () => ReadonlySet<ArtifactDigest>): Promise<void>
}

export interface SpecNeeds {
  artifacts: AgentArtifacts
  /** Returns the manifest with which this node runs a service. */
  runnableManifest: (packed: Manifest, image?: ImageProgram) => Manifest
  /** Set only under `p2p dev`, which runs services in their source folders instead of their bundles. */
  fromSource?:
    | ((bundled: { spec: ServiceSpec; digest: ArtifactDigest }, signal: AbortSignal) => Promise<ServiceSpec>)
    | undefined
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
  const { folder, root, manifest, kind, image } = await needs.artifacts.ensure(deployment.artifact, signal, onProgress)
  signal.throwIfAborted()
  const { env, uses, usedDatabases, dependsOn, volumes, callsOnly, projectLimits } = deployment
  const limited = withAdminLimits(
    withKeptMounts(needs.runnableManifest(manifest, image?.program), deployment),
    deployment,
  )
  const keptFiles = deployment.keep?.filter(({ isFolder }) => !isFolder) ?? []
  const hasProjectsLimit = projectLimits?.memoryMb !== undefined && projectLimits.memoryMb === limited.limits?.memoryMb
  // A service can always read its own directory.
  const granted = { ...deployment.granted, read: [folder, ...deployment.granted.read] }
  const isWritableByDefault = deployment.hasProductionDefaults && root !== undefined && manifest.user === undefined
  const isReadOnly = manifest.readOnly ?? !isWritableByDefault
  const spec: ServiceSpec = {
    name: deployment.service,
    version: deployment.version,
    folder,
    ...(root !== undefined && { root }),
    ...(kind === 'exec' && !isReadOnly && { isFolderWritable: true }),
    kind,
    ...(image && { image }),
    instances,
    deadlineMs: deployment.deadlineMs,
    manifest: deployment.hasProductionDefaults
      ? { ...limited, env: { [PRODUCTION_DEFAULTS]: '1', ...limited.env } }
      : limited,
    ...(hasProjectsLimit && { memoryLimitName: 'the limit of its project in MB' }),
    permissions: effectivePermissions(requestedPermissions(manifest, folder), granted),
    granted,
    config: { ...manifest.config, ...deployment.config },
    secrets,
    ...(env && { env }),
    ...(deployment.nodeEnv && { nodeEnv: deployment.nodeEnv }),
    ...(deployment.inherited && { projectEnv: projectEnvOf(deployment.inherited, secrets) }),
    ...(uses && { uses }),
    ...(usedDatabases && { usedDatabases }),
    dependsOn,
    ...(volumes && { volumes }),
    ...(keptFiles.length > 0 && { keptFiles }),
    ...(callsOnly && { callsOnly }),
    generation: deployment.processGeneration,
  }
  return needs.fromSource?.({ spec, digest: deployment.artifact }, signal) ?? spec
}

function projectEnvOf({ env, secrets }: VariableSet, values: Record<string, string>): Record<string, string> {
  return { ...env, ...Object.fromEntries(Object.entries(values).filter(([name]) => Object.hasOwn(secrets, name))) }
}

/** Lowers the manifest's limits to those that an admin has set for previews, or for the project. */
function withAdminLimits(
  manifest: ServiceSpec['manifest'],
  { previewLimits, projectLimits }: Deployment,
): ServiceSpec['manifest'] {
  const { limits: own = {}, container } = manifest
  const memoryMb = Math.min(previewLimits?.memoryMb ?? Infinity, projectLimits?.memoryMb ?? Infinity)
  const { cpus = Infinity } = projectLimits ?? {}
  const limits = { ...own, ...(cpus < (own.cpus ?? Infinity) && { cpus }) }
  if (memoryMb === Infinity) return cpus === Infinity ? manifest : { ...manifest, limits }
  // An engine refuses a reservation above the limit.
  const { memoryReservationMb: _reserved, memorySwapMb: _swap, ...options } = container ?? {}
  return {
    ...manifest,
    limits: { ...limits, memoryMb: Math.min(own.memoryMb ?? Infinity, memoryMb) },
    ...(container && { container: options }),
  }
}

export function requiredSecrets({ secretVersions = {}, ...used }: Deployment): SecretVersion[] {
  return secretNamesOf(used).map((name) => ({ name, version: ownValue(secretVersions, name) ?? 0 }))
}

/** Reads the deployment's secrets from the vault and fetches any missing secrets from a coordinator. */
export async function loadSecrets(
  state: AgentState,
  client: AgentClient,
  deployment: Deployment,
  signal: AbortSignal,
): Promise<Record<string, string>> {
  const missing = requiredSecrets(deployment).filter((secret) => state.secret(secret) === undefined)
  for (let i = 0; i < missing.length; i += SECRETS_PER_REQUEST) {
    const secrets = missing.slice(i, i + SECRETS_PER_REQUEST)
    const response = await client.callLeader('orchestrator/read_secrets', { secrets }, signal)
    const { secrets: fetched } = response as { secrets: { name: string; version: number; value: string }[] }
    for (const { value, ...secret } of fetched) await state.saveSecret(secret, value)
  }
  return Object.fromEntries(
    Object.entries({ ...deployment.inherited?.secrets, ...deployment.secrets }).map(([ownName, name]) => [
      ownName,
      secretValue(state, name, deployment),
    ]),
  )
}

function secretValue(state: AgentState, name: string, { service, secretVersions }: Deployment): string {
  const version = (secretVersions && ownValue(secretVersions, name)) ?? 0
  const value = state.secret({ name, version })
  if (value !== undefined) return value
  const message = `The coordinator did not return version ${version} of secret ${name}, which service ${service} needs`
  throw new DeployError('P2P_DEPLOY_SECRET_UNKNOWN', message, { name, service })
}
