import { isSharedTaskSecret, SHARED_TASK_DATABASE } from '../../base/services/databases.ts'
import { type Deployment, type DeployPlan, secretNamesOf } from '../contract/deployment.ts'
import { deploymentOf, lastGood, type ServicePlan } from '../plan/index.ts'
import type { ClusterUseOf } from '../secrets/secret-store.ts'

/**
 * Refuses to give a service one of the cluster's own secrets, whoever asks. A service that already has the secret keeps it, with a warning:
 * refusing would take nothing back, and would block its next fix.
 * @param plan the service's plan before the change
 */
export function checkClusterSecrets(
  next: Deployment,
  plan: ServicePlan | undefined,
  clusterUseOf: ClusterUseOf,
): Pick<DeployPlan, 'refusals' | 'warnings'> {
  // A preview runs code that nobody has reviewed.
  const earlier = plan && !next.callsOnly ? [deploymentOf(plan), lastGood(plan)] : []
  const held = earlier.flatMap((deployment) => (deployment ? secretNamesOf(deployment) : []))
  const found = secretNamesOf(next).flatMap((name) => {
    const use = clusterUseOf(name)
    if (use === undefined || (next.service === SHARED_TASK_DATABASE && isSharedTaskSecret(name))) return []
    const variable = Object.entries(next.inherited?.secrets ?? {}).find(([, secret]) => secret === name)?.[0]
    const fix =
      variable === undefined ? 'give the service its own secret' : `remove or rename the project variable ${variable}`
    return [{ isHeld: held.includes(name), cause: `secret ${name} holds ${use}`, fix }]
  })
  return {
    refusals: found
      .filter(({ isHeld }) => !isHeld)
      .map(({ cause, fix }) => ({
        code: 'P2P_DEPLOY_REFUSED',
        message: `${cause}, which only the cluster may read: ${fix}`,
        key: 'secrets',
      })),
    warnings: found
      .filter(({ isHeld }) => isHeld)
      .map(({ cause, fix }) => `The ${cause}, and ${next.service} can read it: ${fix}, then change the credential`),
  }
}
