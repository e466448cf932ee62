import type { FailureCause } from '../../base/services/failure-cause.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { addCalls, type CallSums, emptySums } from './call-stats.ts'
import type { KnownNode } from './node-reports.ts'
import { addUsage, emptyUsage, type UsageSums } from './usage-values.ts'
import { MEASURED_SERVICES_MAX } from '../../base/cluster/limits.ts'

/**
 * Maximum number of distinct services whose metrics are aggregated across nodes. A service beyond this limit appears only on the dashboard
 * pages of the nodes that run it.
 */
const SERVICES_MAX = MEASURED_SERVICES_MAX

/** An instance that its node restarts for one of these causes keeps failing until it is back. */
const KILLED_BY_NODE = new Set<FailureCause | undefined>(['health-check', 'hung', 'out-of-memory', 'limit'])

/** A service's totals across all nodes that run it. */
export interface ServiceSums {
  wanted: number
  running: number
  healthy: number
  /** Instances that are still starting and have not failed. */
  starting: number
  failing: { nodeId: NodeId; reason: string | undefined; cause?: FailureCause | undefined }[]
  calls: CallSums
  usage: UsageSums
}

/** @param isFresh whether a node's report is recent enough for its calls to count as current */
export function sumServices(
  nodes: readonly KnownNode[],
  isFresh: (known: KnownNode) => boolean,
): Map<string, ServiceSums> {
  const all = new Map<string, ServiceSums>()
  for (const known of nodes) {
    const { nodeId, report } = known
    const areCallsOfNow = isFresh(known)
    for (const [name, service] of Object.entries(report.services)) {
      let sums = all.get(name)
      if (!sums && all.size >= SERVICES_MAX) continue
      if (!sums) all.set(name, (sums = newSums()))
      sums.wanted += service.wanted
      sums.running += service.running
      sums.healthy += service.healthy
      sums.starting += service.starting ?? 0
      const isMissing = service.running + (service.starting ?? 0) < service.wanted
      const isFailing =
        service.status === 'error' ||
        service.healthy < service.running ||
        (isMissing && KILLED_BY_NODE.has(service.cause))
      if (isFailing) sums.failing.push({ nodeId, reason: service.reason, cause: service.cause })
      if (areCallsOfNow) addCalls(sums.calls, service, report.seconds)
      addUsage(sums.usage, service)
    }
  }
  return all
}

function newSums(): ServiceSums {
  const counts = { wanted: 0, running: 0, healthy: 0, starting: 0 }
  return { ...counts, failing: [], calls: emptySums(), usage: emptyUsage() }
}
