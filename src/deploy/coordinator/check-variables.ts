import { looksLikeSecret } from '../../base/text/variables.ts'
import { isWholeSite, type Manifest, PRODUCTION_DEFAULTS, programOf } from '../../service/index.ts'
import type { Deployment, DeployPlan, DeployRequest } from '../contract/deployment.ts'
import { isFromFile } from '../contract/setting-text.ts'
import { diffManifests } from '../plan/diff-manifests.ts'
import { diffDeployments } from '../plan/index.ts'
import { hasPlaceholder } from './unused-options.ts'
import { secretBehind } from '../plan/secret-variables.ts'

/** Maximum size of a deployment's variables, which are included in the plan of every node that runs it. */
export const ENV_BYTES_MAX = 64 * 1_024

/** A deployment together with the manifest of its bundle. */
export interface DescribedDeployment {
  deployment: Deployment
  manifest: Manifest
}

/** Whether the manifest fills the variable with the secret of the same name, as it does for an app whose start command was detected. */
export function isFromSecret(manifest: Manifest, name: string): boolean {
  return { ...programOf(manifest)?.env, ...manifest.env }[name] === `{secret:${name}}`
}

/** Returns the reasons why the service cannot have its variables. No message contains a value. */
export function variableRefusals(request: DeployRequest, { deployment, manifest }: DescribedDeployment): string[] {
  const names = Object.keys({ ...manifest.env, ...deployment.env })
  const removed = Object.keys(request.secrets ?? {}).filter((name) => request.secrets?.[name] === null)
  const needed = removed
    .filter((name) => manifest.secrets?.includes(name) === true || hasPlaceholder(manifest, 'secret', name))
    .map((name) => `its bundle needs the secret ${name}: deploy the folder without that secret`)
  if (names.length === 0) return needed
  if (isWholeSite(manifest)) {
    // The variables of a site in p2p.yaml are for its build. The client refuses them if there is none.
    const areForBuild = isFromFile({ deployment, manifest }) && (request.artifact !== undefined || !request.env)
    return areForBuild ? [] : [`a static site runs no code, so it cannot use the variables ${names.join(', ')}`]
  }
  if (manifest.kind === 'inline') {
    return ['an inline service shares the environment of the node: set "kind": "process", or use "config"']
  }
  const tooLarge = Buffer.byteLength(JSON.stringify(deployment.env ?? {})) > ENV_BYTES_MAX
  return [
    ...needed,
    ...names.flatMap((name) => {
      const why = whyReserved(name, manifest)
      return why === undefined ? [] : `the variable ${name} is reserved: ${why}`
    }),
    ...Object.keys(deployment.env ?? {})
      .filter((name) => isFromSecret(manifest, name))
      .map(
        (name) =>
          `${name} is set from a secret: remove the variable, or ${isFromFile({ deployment, manifest }) ? 'the secret' : `deploy with --unset-secret ${name}`}`,
      ),
    ...(tooLarge ? [`its variables are larger than ${ENV_BYTES_MAX} bytes: move large values into files`] : []),
  ]
}

/** Without a manifest, only the names that no service may have are reserved. */
export function whyReserved(name: string, manifest?: Manifest): string | undefined {
  if (name === PRODUCTION_DEFAULTS) return undefined
  if (/^P2P_/i.test(name)) return 'names that start with P2P_ belong to P2P Core. Choose another name'
  if (!manifest) return undefined
  const { exec, container, web, kind } = manifest
  if ((exec ?? container) && web && (name === 'PORT' || name === 'HOST')) {
    return 'the node sets it to the address that the app must listen on. Remove it'
  }
  const isReadAtStart = /^(NODE_OPTIONS|NODE_EXTRA_CA_CERTS|UV_THREADPOOL_SIZE|(DY)?LD_\w+)$/.test(name)
  if (!exec && !container && (isReadAtStart || (kind === 'thread' && name === 'TZ'))) {
    return 'Node.js reads it before the variables of a TypeScript service are set. Remove it'
  }
  return undefined
}

/** Warns about variables that probably do not do what the user expects. */
export function variableWarnings(
  request: DeployRequest,
  base: Deployment | undefined,
  next: DescribedDeployment,
): string[] {
  const { deployment, manifest } = next
  const provided = Object.entries(request.env ?? {})
  const set = provided.filter(
    (entry): entry is [string, string] =>
      entry[1] !== null && entry[0] in (deployment.env ?? {}) && secretBehind(deployment, entry[0]) === undefined,
  )
  const ofManifest = request.artifact === undefined ? [] : Object.entries(manifest.env ?? {})
  const sensitive = new Set([...set, ...ofManifest].filter((pair) => looksLikeSecret(...pair)).map(([name]) => name))
  return [
    ...[...sensitive].map(
      (name) =>
        `${name} looks like a secret. Operators can read variables, and the history keeps them. Store it with p2p secrets set, then ${request.isComplete ? 'list it under "secrets"' : `deploy with --secret ${name}=SECRET`}`,
    ),
    ...set
      .filter(([, value]) => /\$\{\w|\{(port|folder|data|instance|config|secret|file)[:}]/.test(value))
      .map(
        ([name]) =>
          `${name} is passed as written: \${…} is never expanded, and {…} only under "env" in ${isFromFile(next) ? '' : 'manifest.json or '}p2p.yaml`,
      ),
    ...provided
      .filter(([name, value]) => value !== null && !(name in (deployment.env ?? {})))
      .map(
        ([name]) =>
          `The variable ${name} is not stored, because ${isFromFile(next) ? 'the secret' : '--secret'} ${name} overrides it`,
      ),
    ...provided
      .filter(([name, value]) => value === null && !Object.hasOwn(base?.env ?? {}, name))
      .map(([name]) =>
        Object.hasOwn({ ...programOf(manifest)?.env, ...manifest.env }, name)
          ? `${name} cannot be unset, because the bundle sets it. Remove it from manifest.json, or use --unset-secret`
          : `${name} cannot be unset, because it is not set`,
      ),
    ...Object.keys(request.secrets ?? {})
      .filter((name) => request.secrets?.[name] === null && !Object.hasOwn(base?.secrets ?? {}, name))
      .map((name) => `The secret ${name} cannot be unset, because the service does not have it`),
  ]
}

/** Lists the variables and secrets that a new bundle inherits from the current deployment. */
export function retainedVariableNotes(
  request: DeployRequest,
  base: Deployment | undefined,
  next: DescribedDeployment,
): string[] {
  if (!base || request.artifact === undefined) return []
  const { deployment, manifest } = next
  const retained = (field: 'env' | 'secrets'): string[] =>
    Object.keys(deployment[field] ?? {})
      .filter((name) => Object.hasOwn(base[field] ?? {}, name) && !Object.hasOwn(request[field] ?? {}, name))
      .sort()
  const variables = retained('env').map((name) =>
    name in (manifest.env ?? {}) ? `${name} (overrides manifest.json)` : name,
  )
  const secrets = retained('secrets').filter((name) => !manifest.secrets?.includes(name))
  const uses = Object.entries(deployment.usesOverrides ?? {})
    .filter(([name]) => !Object.hasOwn(request.uses ?? {}, name))
    .map(([name, target]) => `${name}=${target}`)
  return [
    ...(uses.length > 0 ? [`Keeping uses: ${uses.join(', ')}. To remove one, use --unset-uses`] : []),
    ...(variables.length > 0 ? [`Keeping variables: ${variables.join(', ')}. To remove one, use --unset-env`] : []),
    ...(secrets.length > 0 ? [`Keeping secrets: ${secrets.join(', ')}. To remove one, use --unset-secret`] : []),
  ]
}

/** Lists the changes between two deployments, including changes to their manifests. */
export function changesWithManifest(
  before: DescribedDeployment | undefined,
  after: DescribedDeployment,
): DeployPlan['changes'] {
  const merged = ({ deployment, manifest }: DescribedDeployment): Deployment => {
    const marked = Object.entries(manifest.env ?? {}).map(
      ([name, value]) => [name, isFromFile({ deployment, manifest }) ? value : `${value} (manifest.json)`] as const,
    )
    return { ...deployment, env: { ...Object.fromEntries(marked), ...deployment.env } }
  }
  return [
    ...diffDeployments(before && merged(before), merged(after)),
    ...(before ? diffManifests(before.manifest, after.manifest) : []),
  ]
}
