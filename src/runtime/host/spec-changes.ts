import { isDeepStrictEqual } from 'node:util'
import { DATABASE_SECRETS } from '../../base/services/databases.ts'
import type { ServiceSpec } from '../service-spec.ts'

/** Whether two specs are equal, ignoring the number of instances and the generation. */
export function hasSameContent(a: ServiceSpec, b: ServiceSpec): boolean {
  return isDeepStrictEqual(contentOf(a), contentOf(b))
}

/** Whether only configuration or secrets differ, and the manifest allows changing them without a restart. */
export function takesSettings(next: ServiceSpec, now: ServiceSpec): boolean {
  const codeOf = (spec: ServiceSpec): object => ({ ...contentOf(spec), config: {}, secrets: {} })
  const isOtherwiseSame = next.manifest.reload === 'signal' && isDeepStrictEqual(codeOf(next), codeOf(now))
  // Once its files are rewritten, a database's tools can no longer sign in to change the admin's password. Its start sets that password.
  const { admin } = DATABASE_SECRETS
  if (next.manifest.managedDatabase && next.secrets[admin] !== now.secrets[admin]) return false
  // A new generation with unchanged settings means that a restart was requested.
  return isOtherwiseSame && !hasSameContent(next, now)
}

/**
 * Whether a spec describes the same runs as one that an earlier node process has recorded. The folder identifies the bundle, whose manifest
 * another release may parse with other defaults.
 */
export function isSameDeployment(spec: ServiceSpec, recorded: ServiceSpec): boolean {
  const essenceOf = (each: ServiceSpec): unknown =>
    JSON.parse(JSON.stringify({ ...contentOf(each), manifest: undefined, generation: each.generation }))
  return isDeepStrictEqual(essenceOf(spec), essenceOf(recorded))
}

function contentOf(spec: ServiceSpec): object {
  // The folder identifies the bundle, and thus the image.
  const { image: _image, instances: _instances, generation: _generation, earlierFolder: _earlier, ...content } = spec
  // Dependencies and the deadline only concern starts and stops, so changing them needs no restart.
  // Neither does `nodeEnv`, which a node of 3.20 has left out of the specs that it recorded.
  return { ...content, dependsOn: undefined, deadlineMs: undefined, nodeEnv: undefined }
}
