import type { Manifest } from '../../service/index.ts'
import { fixedPorts, withoutUnusedPrivileges } from '../../bundles/index.ts'
import type { Deployment, DeployRequest } from '../contract/deployment.ts'
import { deploymentOf, jobProgress, type ServicePlan } from '../plan/index.ts'
import { isFromSecret } from './check-variables.ts'
import { startDefaults, withEngineLabel } from './container-checks.ts'
import { applyChanges, isSameProcess, keptFrom, nextDeployment, withProcessGeneration } from './next-deployment.ts'
import { withStartDefaults } from './production-defaults.ts'
import { releaseCommandSettings } from './release-command.ts'
import { withRequirements } from './required-features.ts'
import { usesDataDirectory } from './shared-data.ts'
import { hasPlaceholder } from './unused-options.ts'
import { withUsedDatabases } from './used-databases.ts'
import { volumesFor, withNetwork } from './volume-checks.ts'
import type { ServiceDatabase } from '../../databases/contract/database-schemas.ts'
import { withInherited } from './variables/inheritance.ts'
import type { PreparationInput } from './preparation.ts'
import { withFormerKeptPaths, withKeptVolumes } from '../plan/kept-paths.ts'

/** Builds the deployment that a request asks for, including its project's variables. It may well be invalid. */
export function requestedDeployment(input: PreparationInput, plan: ServicePlan | undefined): Deployment {
  const request = plan ? input.request : withFormerKeptPaths(input.request, input.directories)
  const base = plan && deploymentOf(plan)
  const own = deploymentFor({ ...input, request }, base)
  const next = withProjectVariables(input, plan, own)

  // Running processes keep the addresses that they were given, so that the databases alone cause no restart.
  const manifest = input.artifact?.manifest
  const keepsProcesses = next.processGeneration === base?.processGeneration
  return withStartDefaults(keepsProcesses ? next : withUsedDatabases(next, undefined, manifest, input), base, manifest)
}

/** Combines the request, its bundle and the current deployment, `base`, into the next deployment. */
function deploymentFor(input: PreparationInput, base: Deployment | undefined): Deployment {
  const { request, artifact, generation, secretVersion, by, atMs } = input
  const manifest = artifact?.manifest
  const kept = keptFrom(request, base)

  const secrets = secretsFor(input, kept)
  const secretNames = [...new Set(Object.values(secrets))]
  const secretVersions = Object.fromEntries(secretNames.map((name) => [name, secretVersion(name) ?? 0]))

  const deployment = nextDeployment({
    request: { ...adaptRequestToBundle(input, kept), secrets },
    base,
    generation,
    artifact: request.artifact ?? base?.artifact ?? '',
    version: artifact?.version ?? base?.version ?? '',
    ports: fixedPorts(artifact),
    isSingleton: manifest?.singleton ?? false,
    manifestUses: manifest?.uses,
    volumes: volumesFor(withKeptVolumes(request, base), base, manifest, input),
    isStopped: shouldBeStopped(request, base),
    secretVersions,
    by,
    atMs,
  })
  const complete = withUsedDatabases(withDerivedSettings(deployment, input, base), base, manifest, input)
  return withRequirements(complete, artifact)
}

/**
 * Maps the service's names for its secrets to their names in the cluster. By default, each secret in the manifest maps
 * to the cluster secret of the same name. The current deployment overrides that, and the request overrides both.
 */
function secretsFor(input: PreparationInput, kept: Deployment | undefined): Record<string, string> {
  const { request, artifact } = input
  // A rollback gets only the secrets that it lists.
  if (request.rollback) return applyChanges({}, request.secrets)

  // A service deployed with `--name` gets a prefix, so that a staging environment never receives the secrets of
  // production by accident.
  const prefix = artifact?.manifest.renamedFrom === undefined ? '' : `${request.service}/`
  const names = artifact?.manifest.secrets ?? []
  const defaults = Object.fromEntries(names.map((name) => [name, prefix + name]))

  return applyChanges({ ...defaults, ...retainedSecrets(input, kept) }, request.secrets)
}

/** Adds the bundle's defaults to the request, and removes the variables and privileges that it will not use. */
function adaptRequestToBundle({ request, artifact }: PreparationInput, kept: Deployment | undefined): DeployRequest {
  const defaults = kept ? {} : startDefaults(artifact)
  const adapted: DeployRequest = { ...defaults, ...request }
  if (!artifact) return adapted
  const { manifest } = artifact

  // A secret that is given for a variable replaces the variable's plain value, which `null` removes.
  const givenSecrets = Object.keys(applyChanges({}, request.secrets))
  const replaced = givenSecrets.filter((name) => isFromSecret(manifest, name))
  adapted.env = { ...request.env, ...Object.fromEntries(replaced.map((name) => [name, null])) }

  // The manifest's dependencies apply only when the request names a bundle.
  if (request.artifact !== undefined) adapted.dependsOn ??= manifest.dependsOn

  const granted = request.granted ?? kept?.granted
  if (granted) adapted.granted = withoutUnusedPrivileges(granted, manifest.permissions)
  return adapted
}

function shouldBeStopped(request: DeployRequest, base: Deployment | undefined): boolean {
  if (request.staysStopped !== undefined) return request.staysStopped
  if (request.rollback) return request.rollback.isStopped
  return base?.isStopped === true && changesOnlyVariables(request)
}

/** Adds the settings that depend on the bundle: its engine label, database, release command, network and storage. */
function withDerivedSettings(
  deployment: Deployment,
  { request, artifact, artifactBefore }: PreparationInput,
  base: Deployment | undefined,
): Deployment {
  const manifest = artifact?.manifest
  const placement = withEngineLabel(deployment.placement, artifactBefore, artifact)
  let next: Deployment = { ...deployment, placement }

  // A container keeps its unnamed volumes until a request lists its volumes.
  if (base?.hasUnnamedVolumes && !request.volumes) next.hasUnnamedVolumes = true

  const database = databaseOfManifest(manifest)
  if (database) next.database = database
  if (manifest?.managedBucket)
    next.bucket = { ...manifest.managedBucket, form: manifest.container ? 'container' : 'program' }

  next = { ...next, ...releaseCommandSettings(request, keptFrom(request, base), manifest) }
  next = withNetwork(next, base, manifest)

  if (next.project !== undefined && usesDataDirectory({ deployment: next, manifest: manifest ?? {} }))
    next.usesDataDirectory = true
  return next
}

/** Other variables are no reason to repeat a one-off job, unless it has failed. */
function withProjectVariables(input: PreparationInput, plan: ServicePlan | undefined, own: Deployment): Deployment {
  const base = plan && deploymentOf(plan)
  const next = { ...own, processGeneration: own.generation }
  if (base?.job?.kind === 'once' && !(plan?.job && jobProgress(plan.job) === 'failed')) {
    const secretVersion = (name: string): number | undefined => base.secretVersions?.[name]
    const kept = withInherited(next, { ...input, projectVariables: base.inherited, secretVersion })
    if (isSameProcess(base, kept)) return withProcessGeneration(base, kept)
  }
  return withProcessGeneration(base, withInherited(next, input))
}

function databaseOfManifest(manifest: Manifest | undefined): ServiceDatabase | undefined {
  if (!manifest?.managedDatabase) return undefined
  const { kind, version, copies } = manifest.managedDatabase
  return { kind, version, form: manifest.container ? 'container' : 'program', ...(copies && { copies }) }
}

/** Whether a request only edits variables. Such a request leaves a stopped service stopped. */
export function changesOnlyVariables(request: DeployRequest): boolean {
  const { service: _service, reason: _reason, force: _force, rights: _rights, ...rest } = request
  const { isIntended: _isIntended, skipsCheck: _skipsCheck, ...settings } = rest
  return Object.keys(settings).join() === 'env'
}

/** Returns the current deployment's secrets, omitting any secret that the old manifest required and the new manifest does not. */
function retainedSecrets({ artifact, artifactBefore }: PreparationInput, base: Deployment | undefined) {
  const requested = artifact?.manifest.secrets ?? []
  const isUsed = (name: string): boolean =>
    requested.includes(name) || hasPlaceholder(artifact?.manifest ?? {}, 'secret', name)
  const dropped = (artifactBefore?.manifest.secrets ?? []).filter((name) => !isUsed(name))
  return Object.fromEntries(Object.entries(base?.secrets ?? {}).filter(([name]) => !dropped.includes(name)))
}
