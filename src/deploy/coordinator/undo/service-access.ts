import { ownValue } from '../../../base/json/own-value.ts'
import { becomesPublic, publicationText } from '../../../base/services/buckets.ts'
import { missingGrants } from '../../../bundles/index.ts'
import { type Deployment, secretNamesOf } from '../../contract/deployment.ts'
import type { SecretStore } from '../../secrets/secret-store.ts'
import type { DesiredState } from '../desired-state.ts'

/* Compares what two deployments of a service may read, do and reach. */

interface Access {
  kind: 'secret' | 'secret value' | 'public' | 'grant' | 'use'
  name: string
}

/** Lists what `earlier` has and `later` lacks. */
function lostAccess(earlier: Deployment, later: Deployment): Access[] {
  const kept = secretNamesOf(later)
  const lost: Access[] = []
  for (const name of secretNamesOf(earlier)) {
    if (!kept.includes(name)) lost.push({ kind: 'secret', name })
    else if (versionIn(earlier, name) !== versionIn(later, name)) lost.push({ kind: 'secret value', name })
  }

  if (becomesPublic(later.bucket, earlier.bucket)) lost.push({ kind: 'public', name: earlier.service })
  for (const name of missingGrants(earlier.granted, later.granted)) lost.push({ kind: 'grant', name })
  for (const name of Object.values(earlier.uses ?? {}))
    if (!Object.values(later.uses ?? {}).includes(name)) lost.push({ kind: 'use', name })
  return lost
}

/**
 * Describes the access that a change withdraws, each as the rest of a sentence about that change.
 * @param ignored a secret that only packs variables, which are compared one by one
 */
export function withdrawnAccess(before: Deployment, after: Deployment, ignored: string | undefined): string[] {
  const { service } = after
  // Returning to a newer value of a secret withdraws nothing.
  const isOlder = ({ kind, name }: Access): boolean =>
    kind === 'secret value' && versionIn(after, name) < versionIn(before, name)
  const lost = lostAccess(before, after).filter((access) => access.name !== ignored && !isOlder(access))

  return lost.map(({ kind, name }) => {
    if (kind === 'secret value') return `replaces the secret ${name}`
    if (kind === 'secret') return `takes the secret ${name} away from ${service}`
    if (kind === 'public') return `makes the bucket ${name} private`
    return kind === 'grant'
      ? `takes the permission ${name} away from ${service}`
      : `disconnects ${service} from ${name}`
  })
}

/** Describes the secrets and access that a rollback gives back to a service. Someone may have taken them away on purpose. */
export function restoredAccess(
  { state, secrets }: { state: Pick<DesiredState, 'deployments'>; secrets: Pick<SecretStore, 'version'> },
  current: Deployment,
  result: Deployment,
): string[] {
  const { service } = result
  return lostAccess(result, current).flatMap(({ kind, name }) => {
    if (kind === 'public') return publicationText(service)
    if (kind === 'grant') return `${service} is granted ${name} again`
    if (kind === 'use') return `${service} can reach ${name} again`

    const version = versionIn(result, name)
    const latest = secrets.version(name)
    if (latest === undefined || version >= latest)
      return kind === 'secret' ? `${service} gets the secret ${name} again` : []

    const others = state
      .deployments()
      .filter((other) => other.service !== service && versionIn(other, name) === latest)
      .map((other) => other.service)
    const split = others.length > 0 ? `, while the current value stays in use by ${others.join(', ')}` : ''
    return `${service} gets value ${version} of the secret ${name}, which has been replaced by value ${latest}${split}`
  })
}

export function versionIn({ secretVersions = {} }: Deployment, secret: string): number {
  return ownValue(secretVersions, secret) ?? 0
}
