import { ownValue } from '../../../base/json/own-value.ts'
import type { ArtifactFacts } from '../../../bundles/index.ts'
import { escapePlaceholders } from '../../../runtime/index.ts'
import { isWholeSite, type Manifest } from '../../../service/index.ts'
import { type Deployment, type DeployRequest, secretNamesOf, type VariableSet } from '../../contract/deployment.ts'
import { whyReserved } from '../check-variables.ts'
import type { DeploymentFeature } from '../deployment-features.ts'
import type { SecretStore } from '../../secrets/secret-store.ts'
import type { OrchestratorArtifacts } from '../orchestrator-artifacts.ts'

/* Decides which of a project's variables a service gets. */

interface InheritanceNeeds extends Pick<Inheritance, 'features'> {
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  secrets: Pick<SecretStore, 'version'>
  variablesOf: (project: string | undefined) => VariableSet | undefined
}

type OwnSettings = Pick<DeployRequest, 'env' | 'secrets'>

interface Inheritance {
  projectVariables?: VariableSet | undefined
  artifact: ArtifactFacts | undefined
  features: readonly DeploymentFeature[]
  secretVersion: (name: string) => number | undefined
}

export function namesIn(variables: VariableSet | undefined): string[] {
  return Object.keys({ ...variables?.env, ...variables?.secrets })
}

/** Whether a service has its own value. Plain text in `exec.env` is only a default, such as a detected framework's `NODE_ENV`. */
function setsItself({ env, secrets }: OwnSettings, manifest: Manifest, name: string): boolean {
  const usual = ownValue(manifest.exec?.env ?? {}, name) ?? ''
  const sources = [env, secrets, manifest.env, manifest.container?.env]
  return sources.some((each = {}) => typeof ownValue(each, name) === 'string') || escapePlaceholders(usual) !== usual
}

/** Returns the variables in the secret that holds a Compose service's `environment`. The node gives them precedence. */
export function composeNames(
  { secrets }: Deployment,
  { container }: Manifest,
  valueOf: (secret: string) => string | undefined,
): string[] {
  const secret = ownValue(secrets, container?.envSecret ?? '')
  try {
    return secret === undefined ? [] : Object.keys(JSON.parse(valueOf(secret) ?? '{}') as object)
  } catch {
    return []
  }
}

export function hasEnvironment(manifest: Manifest): boolean {
  return !isWholeSite(manifest) && manifest.kind !== 'inline'
}

export function inheritedBy(own: OwnSettings, manifest: Manifest, variables: VariableSet | undefined): VariableSet {
  const accepted = (all: VariableSet['env'] = {}): VariableSet['env'] =>
    Object.fromEntries(
      Object.entries(all).filter(([name]) => !setsItself(own, manifest, name) && !whyReserved(name, manifest)),
    )
  return { env: accepted(variables?.env), secrets: accepted(variables?.secrets) }
}

/** Replaces what a deployment has inherited. The caller decides its process generation. */
export function withInherited(deployment: Deployment, inheritance: Inheritance): Deployment {
  const { projectVariables, artifact, features, secretVersion } = inheritance
  if (!artifact || (!deployment.inherited && namesIn(projectVariables).length === 0)) return deployment
  const { inherited: _earlier, ...own } = deployment
  const isHeir =
    hasEnvironment(artifact.manifest) &&
    !artifact.manifest.managedBucket &&
    !features.some((each) => each.isDatabase?.(artifact))
  const inherited = inheritedBy(own, artifact.manifest, isHeir ? projectVariables : undefined)
  const hasAny = namesIn(inherited).length > 0
  const versions = [
    ...Object.values(inherited.secrets).map((name) => [name, secretVersion(name) ?? 0] as const),
    ...Object.entries(own.secretVersions ?? {}).filter(([name]) => secretNamesOf(own).includes(name)),
  ]
  return {
    ...own,
    ...(hasAny && { inherited }),
    secretVersions: Object.fromEntries(versions),
  }
}

/** Gives a deployment the variables that its project has now. */
export function withCurrentVariables(needs: InheritanceNeeds, deployment: Deployment): Deployment {
  return withInherited(deployment, {
    projectVariables: needs.variablesOf(deployment.project),
    artifact: needs.artifacts.get(deployment.artifact),
    features: needs.features,
    secretVersion: (name) => needs.secrets.version(name),
  })
}

/** Says which of these project variables a service does not get, and why. */
export function overrideWarnings(
  deployment: Deployment,
  manifest: Manifest,
  names: readonly string[],
  valueOf: (secret: string) => string | undefined,
  { secrets }: VariableSet,
): string[] {
  const ofCompose = composeNames(deployment, manifest, valueOf)
  const causeOf = (name: string): string | undefined => {
    const secret = ownValue(deployment.secrets, name)
    if (secret !== undefined)
      return secret === ownValue(secrets, name)
        ? undefined
        : `the file sets it from the secret ${secret}, and the file wins. To change that, run p2p secrets set ${secret}`
    if (ofCompose.includes(name))
      return `the Compose file sets it too, and the file wins. Each push fills in \${${name}} with the project's value`
    return setsItself(deployment, manifest, name)
      ? `the file or "p2p env set ${deployment.service}" sets it too, and that wins`
      : whyReserved(name, manifest)
  }
  return names.flatMap((name) => {
    const cause = causeOf(name)
    return cause === undefined ? [] : `${deployment.service} does not get the project variable ${name}: ${cause}`
  })
}
