import { isDeepStrictEqual } from 'node:util'
import { withoutUndefined } from '../../base/json/without-undefined.ts'
import { cutText } from '../../base/text/cut-text.ts'
import type { Uses } from '../../base/services/uses.ts'
import { DEPLOYMENT_DEFAULTS } from '../deployment-defaults.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { Deployment, DeployRequest } from '../contract/deployment.ts'
import { keptAfter } from '../plan/kept-paths.ts'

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

/**
 * Builds the deployment that results from a request. Omitted fields keep their value, but get the default if the
 * service is new or the request has `isComplete`.
 */
export function nextDeployment(next: NextDeployment): Deployment {
  const { request, base, generation, artifact } = next
  const kept = keptFrom(request, base)
  const configuration = configurationSettings(next, kept)

  const deployment = withoutUndefined<Deployment>({
    service: request.service,
    project: request.project ?? base?.project,
    generation,
    processGeneration: generation,
    artifact,
    code: codeFor(next),
    version: next.version,
    ...rolloutSettings(request, kept),
    ...configuration,
    keep: keptAfter(request, base),
    ...previewRestrictions(request, base),
    ...runSettings(next, kept),
    source: request.source ?? retainedSource(base, artifact),
    by: next.by,
    atMs: next.atMs,
    reason: request.reason ?? reasonFor(base, artifact, configuration.env),
  })
  return withProcessGeneration(base, deployment)
}

function codeFor({ request, base, artifact }: NextDeployment): string | undefined {
  const code = artifact === base?.artifact ? base.code : request.code
  return code === artifact ? undefined : code
}

/** Decides how many instances run, where they run, and how a rollout replaces and checks them. */
function rolloutSettings(
  request: DeployRequest,
  kept: Deployment | undefined,
): Pick<Deployment, 'count' | 'placement' | 'update' | 'growsBatches' | 'healthyMs' | 'deadlineMs' | 'check'> {
  const current = kept ?? DEPLOYMENT_DEFAULTS
  const check = request.check ?? kept?.check

  return {
    count: request.count ?? current.count,
    placement: request.placement ?? current.placement,
    update: request.update ?? current.update,
    growsBatches: growsBatches(request, kept) ? true : undefined,
    healthyMs: request.healthyMs ?? current.healthyMs,
    deadlineMs: request.deadlineMs ?? current.deadlineMs,
    // The default, `true`, is not stored.
    check: check === true ? undefined : check,
  }
}

/** The batches of a rollout grow by default, until a request chooses an update strategy. */
function growsBatches(request: DeployRequest, kept: Deployment | undefined): boolean {
  if (request.growsBatches !== undefined) return request.growsBatches
  if (request.update) return false
  return !kept || kept.growsBatches === true
}

/** Decides what the processes are given. A request patches variables and uses, but replaces `config` and secrets. */
function configurationSettings(
  { request, manifestUses, secretVersions, volumes }: NextDeployment,
  kept: Deployment | undefined,
): Pick<Deployment, 'config' | 'env' | 'secrets' | 'secretVersions' | 'uses' | 'usesOverrides' | 'volumes'> {
  const current = kept ?? DEPLOYMENT_DEFAULTS
  const env = applyChanges(kept?.env, request.env)

  const usesOverrides = applyChanges(kept?.usesOverrides, request.uses)
  const uses = { ...manifestUses, ...usesOverrides }
  const hasUses = Object.keys(uses).length > 0

  return {
    config: request.config ?? current.config,
    env: Object.keys(env).length > 0 ? env : undefined,
    secrets: request.secrets ? applyChanges({}, request.secrets) : current.secrets,
    secretVersions,
    uses: hasUses ? uses : undefined,
    usesOverrides: hasUses ? usesOverrides : undefined,
    volumes,
  }
}

/** A preview's service keeps its restrictions even if the request resets the fields that it omits. */
function previewRestrictions(
  { preview }: DeployRequest,
  base: Deployment | undefined,
): Pick<Deployment, 'callsOnly' | 'previewLimits'> {
  return {
    callsOnly: preview?.services ?? base?.callsOnly,
    previewLimits: preview?.limits ?? base?.previewLimits,
  }
}

/** Decides what an instance needs in order to run, and when it runs. */
function runSettings(
  { request, ports, isSingleton, isStopped = false }: NextDeployment,
  kept: Deployment | undefined,
): Pick<Deployment, 'granted' | 'dependsOn' | 'reserve' | 'ports' | 'isSingleton' | 'job' | 'isStopped'> {
  const current = kept ?? DEPLOYMENT_DEFAULTS
  // A request with `job: null` turns a job back into a long-running service.
  const job = request.job === null ? undefined : (request.job ?? kept?.job)

  return {
    granted: request.granted ?? current.granted,
    dependsOn: request.dependsOn ?? current.dependsOn,
    reserve: request.reserve ?? current.reserve,
    ports: ports.length > 0 ? ports : undefined,
    isSingleton: isSingleton ? true : undefined,
    job,
    isStopped,
  }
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
function reasonFor(base: Deployment | undefined, artifact: ArtifactDigest, env: Deployment['env'] = {}): string {
  if (!base) return 'deployed for the first time'

  const changed = Object.keys({ ...base.env, ...env }).filter((name) => base.env?.[name] !== env[name])
  if (changed.length === 0) return 'deployed'
  return cutText(`${artifact === base.artifact ? '' : 'deployed, '}changed ${changed.sort().join(', ')}`, 200)
}

/** Keeps the earlier process generation if the change does not affect the processes, so that they are not restarted. */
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
  'usedDatabases',
  'volumes',
  'keep',
  'granted',
  'callsOnly',
  'previewLimits',
  'job',
] as const
