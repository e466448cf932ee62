import type { StrayCopy } from '../../base/stray-copy.ts'
import type { Condition } from './alert.ts'

/** Finds services that wrote data on two nodes because a second copy ran during a partition. */
export function splitData(
  deployed: readonly { deployment: { service: string }; strays?: readonly StrayCopy[] }[],
): Condition[] {
  return deployed.flatMap(({ deployment: { service }, strays = [] }) => {
    const nodeIds = strays.filter(({ hasData }) => hasData).map(({ nodeId }) => nodeId)
    const [nodeId] = nodeIds
    if (nodeId === undefined) return []
    return [
      {
        id: `data/${service}/split`,
        severity: 'warning',
        title: `${service} has a second set of data on ${nodeIds.join(', ')}`,
        detail: 'The data was written while the service also ran on another node. The two sets are never merged.',
        remedy: `Compare services/${service}/data in the nodes' state directories and keep what you need. Then clear this warning: p2p start ${service}`,
        nodeId,
        service,
      },
    ]
  })
}
