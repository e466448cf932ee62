import type { StrayCopy } from '../../base/stray-copy.ts'
import type { Condition } from './alert.ts'

/** Finds services with a second set of data: a lost machine has returned with it, or a second copy ran during a partition. */
export function splitData(
  deployed: readonly {
    deployment: { service: string }
    strays?: readonly StrayCopy[]
    unusedDataOn?: readonly string[]
  }[],
): Condition[] {
  return deployed.flatMap(({ deployment: { service }, strays = [], unusedDataOn = [] }) => {
    const strayed = strays.filter(({ hasData }) => hasData).map(({ nodeId }) => nodeId)
    const nodeIds = [...new Set([...strayed, ...unusedDataOn])]
    const [nodeId] = nodeIds
    if (nodeId === undefined) return []
    return [
      {
        id: `data/${service}/split`,
        severity: 'warning',
        title: `${service} has a second set of data on ${nodeIds.join(', ')}`,
        detail:
          'The service does not use this data, which may hold writes that the data in use lacks. The two sets are never merged.',
        remedy: `List the copies: p2p data ${service}. To use one, run p2p data restore ${service} ID. Delete the set that you do not need: p2p data delete ${service} ID`,
        nodeId,
        service,
      },
    ]
  })
}
