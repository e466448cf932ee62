import { isDeepStrictEqual } from 'node:util'
import { DeployError } from '../../base/errors.ts'
import { ownValue } from '../../base/own-value.ts'
import { type Deployment, type HistoryEntry, UNVERSIONED } from '../contract/deployment.ts'
import { deploymentOf, type ServicePlan } from '../plan/index.ts'
import type { SecretStore } from '../secrets/secret-store.ts'
import { lastOtherVersion } from './retained-versions.ts'
import { isSameProcess } from './next-deployment.ts'

/**
 * Finds the deployment to roll back to.
 * @param generation defaults to the last successful deployment of a different version
 * @throws {DeployError} P2P_DEPLOY_NO_EARLIER
 */
export function earlierDeployment(
  plan: ServicePlan,
  history: readonly HistoryEntry[],
  generation: number | undefined,
): Deployment {
  const { service } = plan
  const found =
    generation === undefined
      ? lastOtherVersion(deploymentOf(plan), history)
      : history.find(({ deployment }) => deployment.generation === generation)?.deployment
  if (found) return found
  const message =
    generation === undefined
      ? `Service ${service} has no earlier successful version to roll back to. Deploy the version you want`
      : `Service ${service} has no generation ${generation} in its history. Run "p2p history ${service}" to list the available generations`
  throw new DeployError('P2P_DEPLOY_NO_EARLIER', message, { service })
}

/** Returns the earlier deployment, but with the current count and placement, because a rollback does not change those settings. */
export function rolledBackTo(
  earlier: Deployment,
  present: Deployment,
  secrets: Pick<SecretStore, 'version'>,
): Deployment {
  const { count, placement, isStopped } = present
  const secretVersions = secretsOfRollback(earlier, present, secrets)
  const isFormerValue = !isDeepStrictEqual(secretVersions, secretVersionsOf({ secrets: earlier.secrets }, secrets))
  const version = earlier.version === UNVERSIONED ? '' : ` (${earlier.version})`
  const reason = `rollback to generation ${earlier.generation}${version}${isFormerValue ? ', with its original secrets' : ''}`
  return { ...earlier, count, placement, isStopped, secretVersions, reason }
}

/**
 * Chooses the secret versions for a rollback. Rolling back code keeps the latest values, because an old value, such as a database password
 * that has since been rotated, would no longer work. If only the secrets have changed, the rollback restores their earlier values instead.
 */
function secretsOfRollback(
  earlier: Deployment,
  present: Deployment,
  secrets: Pick<SecretStore, 'version'>,
): Record<string, number> {
  const isOnlySecrets = isSameProcess({ ...earlier, secretVersions: present.secretVersions }, present)
  return secretVersionsOf(isOnlySecrets ? earlier : { secrets: earlier.secrets }, secrets)
}

/** Returns the version of each secret that the deployment used. If that version is no longer stored, the latest version is returned instead. */
export function secretVersionsOf(
  { secrets: used, secretVersions = {} }: Pick<Deployment, 'secrets' | 'secretVersions'>,
  secrets: Pick<SecretStore, 'version'>,
): Record<string, number> {
  const names = [...new Set(Object.values(used))]
  return Object.fromEntries(names.map((name) => [name, secrets.version(name, ownValue(secretVersions, name)) ?? 0]))
}
