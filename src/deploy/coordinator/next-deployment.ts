import { isDeepStrictEqual } from 'node:util'
import { cutText } from '../../base/text/cut-text.ts'
import type { Uses } from '../../base/services/uses.ts'
import { DEPLOYMENT_DEFAULTS } from '../deployment-defaults.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { Deployment, DeployRequest } from '../contract/deployment.ts'

export interface NextDeployment {
  request: DeployRequest
  /** The current deployment; undefined for a new service. */
  base: Deployment | undefined
  generation: number
  artifact: ArtifactDigest
  version: string
  ports: readonly number[]
  isSingleton: boolean
  /** The uses in the bundle's manifest. */
  manifestUses?: Uses | undefined
  volumes?: Deployment['volumes']
  /** Version of each secret, by its name in the cluster. */
  secretVersions: Readonly<Record<string, number>>
  isStopped?: boolean
  by: string
  atMs: number
}

/** Builds the deployment that results from a request. Omitted fields keep their value, or get the default for a new service. */
export function nextDeployment(next: NextDeployment): Deployment {
  const { request, base, generation, artifact, version, ports, secretVersions, by, atMs } = next
  const kept = keptFrom(request, base)
  const job = request.job === undefined ? kept?.job : request.job
  const check = request.check ?? kept?.check ?? true
  const project = request.project ?? base?.project
  const callsOnly = request.preview?.services ?? base?.callsOnly
  const previewLimits = request.preview?.limits ?? base?.previewLimits
  const source = request.source ?? retainedSource(base, artifact)
  const current = kept ?? DEPLOYMENT_DEFAULTS
  const growsBatches = request.growsBatches ?? (!request.update && (!kept || kept.growsBatches))
  const env = applyChanges(kept?.env, request.env)
  const usesOverrides = applyChanges(kept?.usesOverrides, request.uses)
  const uses = { ...next.manifestUses, ...usesOverrides }
  return withProcessGeneration(base, {
    service: request.service,
    ...(project !== undefined && { project }),
    generation,
    processGeneration: generation,
    artifact,
    version,
    count: request.count ?? current.count,
    placement: request.placement ?? current.placement,
    update: request.update ?? current.update,
    ...(growsBatches && { growsBatches }),
    healthyMs: request.healthyMs ?? current.healthyMs,
    deadlineMs: request.deadlineMs ?? current.deadlineMs,
    ...(check !== true && { check }),
    config: request.config ?? current.config,
    ...(Object.keys(env).length > 0 && { env }),
    secrets: request.secrets ? applyChanges({}, request.secrets) : current.secrets,
    secretVersions,
    ...(Object.keys(uses).length > 0 && { uses, usesOverrides }),
    ...(next.volumes && { volumes: next.volumes }),
    ...(callsOnly && { callsOnly }),
    ...(previewLimits && { previewLimits }),
    granted: request.granted ?? current.granted,
    dependsOn: request.dependsOn ?? current.dependsOn,
    reserve: request.reserve ?? current.reserve,
    ...(ports.length > 0 && { ports }),
    ...(next.isSingleton && { isSingleton: true }),
    ...(job && { job }),
    isStopped: next.isStopped ?? false,
    ...(source && { source }),
    by,
    atMs,
    reason: request.reason ?? (base ? reasonFor(base, artifact, env) : 'deployed for the first time'),
  })
}

/** Returns the deployment whose values are kept where the request omits them. */
export function keptFrom({ isComplete }: DeployRequest, base: Deployment | undefined): Deployment | undefined {
  return isComplete ? undefined : base
}

/** A new bundle of unknown origin is taken for the same application, but not for the same commit. */
function retainedSource(base: Deployment | undefined, artifact: ArtifactDigest): Deployment['source'] {
  if (!base?.source || base.artifact === artifact) return base?.source
  const { commit: _commit, subject: _subject, isModified: _isModified, ...application } = base.source
  return application
}

/** Sets the entries of `patch` and removes those that are null. */
export function applyChanges<Value>(
  base: Readonly<Record<string, Value>> = {},
  patch: Readonly<Record<string, Value | null>> = {},
): Record<string, Value> {
  const entries = Object.entries({ ...base, ...patch })
  return Object.fromEntries(entries.filter((entry): entry is [string, Value] => entry[1] !== null))
}

/** Returns the default reason for the history, which names the variables that changed. */
function reasonFor(base: Deployment, artifact: ArtifactDigest, env: Readonly<Record<string, string>>): string {
  const changed = Object.keys({ ...base.env, ...env }).filter((name) => base.env?.[name] !== env[name])
  if (changed.length === 0) return 'deployed'
  return cutText(`${artifact === base.artifact ? '' : 'deployed, '}changed ${changed.sort().join(', ')}`, 200)
}

/** Increments the process generation only if the change affects the processes. */
export function withProcessGeneration(base: Deployment | undefined, next: Deployment): Deployment {
  return base && isSameProcess(base, next) ? { ...next, processGeneration: base.processGeneration } : next
}

/** Whether two deployments would run identical processes. */
export function isSameProcess(a: Deployment, b: Deployment): boolean {
  return PROCESS_FIELDS.every((field) => isDeepStrictEqual(a[field] ?? undefined, b[field] ?? undefined))
}

/** The project's variables do not count either: like the values of secrets, they belong to no version. */
export function isSameApartFromSecretValues(a: Deployment, b: Deployment): boolean {
  return isSameProcess({ ...a, secretVersions: b.secretVersions, inherited: b.inherited }, b)
}

const PROCESS_FIELDS = [
  'artifact',
  'config',
  'env',
  'inherited',
  'secrets',
  'secretVersions',
  'uses',
  'volumes',
  'granted',
  'callsOnly',
  'previewLimits',
  'job',
] as const
