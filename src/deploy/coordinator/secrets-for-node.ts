import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { deploymentsIn } from '../model.ts'
import type { SecretStore } from '../secrets/secret-store.ts'
import type { Reconciler } from './reconciler.ts'

export interface RequestedSecret {
  name: string
  version: number
}

/**
 * Returns the requested secret values. A node may only read the secret versions that the services in its plan reference.
 * @throws {DeployError} P2P_DEPLOY_SECRET_UNKNOWN
 */
export function secretsForNode(
  { reconciler, secrets }: { reconciler: Reconciler; secrets: SecretStore },
  nodeId: NodeId,
  requested: readonly RequestedSecret[],
): (RequestedSecret & { value: string })[] {
  const allowed = new Set(
    reconciler
      .assignmentsOf(nodeId)
      .flatMap(deploymentsIn)
      .flatMap((deployment) =>
        Object.entries(deployment.secretVersions ?? {}).map(([name, version]) => `${name}@${version}`),
      ),
  )
  return requested.map(({ name, version }) => {
    const value = allowed.has(`${name}@${version}`) ? secrets.value(name, version) : undefined
    if (value !== undefined) return { name, version, value }
    const message = `Version ${version} of secret ${name} is not used by any service on node ${nodeId}, or is no longer stored. Deploy the service again`
    throw new DeployError('P2P_DEPLOY_SECRET_UNKNOWN', message, { name, version })
  })
}
