/* Keeps the plain value of a variable out of histories and rollbacks, once that variable has become a secret. */
import { ownValue } from '../../base/json/own-value.ts'
import { secretReference } from '../../base/text/variables.ts'
import type { Manifest } from '../../service/index.ts'
import type { Deployment, HistoryEntry } from '../contract/deployment.ts'

/** Returns undefined if the deployment's bundle has been removed. */
type ManifestOf = (deployment: Deployment) => Manifest | undefined

/** A value with one of these connects the service to something, and holds no credential itself. */
const PLACEHOLDER = /\{(secret|uses|volume|data|port)[:}]/

/** Returns the secret from which a deployment takes a variable, if it does. The manifest may know it by another name. */
export function secretBehind(deployment: Deployment, name: string, manifest?: Manifest): string | undefined {
  const { env = {}, secrets, inherited } = deployment
  const text = ownValue(env, name)
  if (text !== undefined && text !== secretReference(name)) return undefined

  const [, ownName = name] = /^\{secret:([\w.-]+)\}$/.exec(packedValue(manifest, name)) ?? []
  return ownValue(secrets, ownName) ?? ownValue(inherited?.secrets ?? {}, name)
}

/**
 * Returns an earlier deployment in which each variable that has since become a secret takes its value from that secret.
 * @param later the service's later deployments, newest first
 */
export function withLaterSecrets(
  earlier: Deployment,
  later: readonly Deployment[],
  manifestOf: ManifestOf,
): Deployment {
  const env = { ...earlier.env }
  const found: Record<string, string> = {}

  for (const name of plainNames({ ...manifestOf(earlier)?.env, ...earlier.env })) {
    const secrets = later.map((deployment) => secretBehind(deployment, name, manifestOf(deployment)))
    const secret = secrets.find((each) => each !== undefined)
    if (secret === undefined) continue

    env[name] = secretReference(name)
    found[name] = secret
  }
  if (Object.keys(found).length === 0) return earlier

  const requires = [...new Set([...(earlier.requires ?? []), 'secretVariables' as const])]
  return { ...earlier, env, secrets: { ...found, ...earlier.secrets }, requires }
}

/**
 * Hides the values that a service's variables had before they became secrets, or before a part of them did, such as a URL's password.
 * @param history newest first
 */
export function withoutSecretValues(history: readonly HistoryEntry[], manifestOf: ManifestOf): HistoryEntry[] {
  const hasSecret = ({ deployment }: HistoryEntry, name: string): boolean =>
    secretBehind(deployment, name) !== undefined || packedValue(manifestOf(deployment), name).includes('{secret:')

  return history.map((entry, index) => {
    const later = history.slice(0, index)
    const hidden = plainNames(entry.deployment.env ?? {}).filter((name) => later.some((each) => hasSecret(each, name)))
    if (hidden.length === 0) return entry

    const env = { ...entry.deployment.env, ...Object.fromEntries(hidden.map((name) => [name, '(hidden)'])) }
    return { ...entry, deployment: { ...entry.deployment, env } }
  })
}

function plainNames(variables: Readonly<Record<string, string>>): string[] {
  return Object.entries(variables).flatMap(([name, text]) => (PLACEHOLDER.test(text) ? [] : name))
}

function packedValue({ env = {}, exec, container }: Manifest = {}, name: string): string {
  return ownValue(env, name) ?? ownValue((container ?? exec)?.env ?? {}, name) ?? ''
}
