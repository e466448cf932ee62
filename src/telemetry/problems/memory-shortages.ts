import type { NodeId } from '../../base/cluster/identity.ts'
import type { Finding } from '../contract/problem.ts'

/** A shortage counts as over this long after the last kill. */
const WINDOW_MS = 10 * 60_000
const KILLS_MAX = 4_096

/** Reports the machines whose kernel has recently killed processes of services for lack of memory. */
export class MemoryShortages {
  readonly #kills = new Map<string, { nodeId: NodeId; service: string; timeMs: number }>()

  add(nodeId: NodeId, service: string, timeMs: number): void {
    const key = `${nodeId}/${service}`
    if (this.#kills.has(key) || this.#kills.size < KILLS_MAX) this.#kills.set(key, { nodeId, service, timeMs })
  }

  findings(nowMs: number): Finding[] {
    for (const [key, { timeMs }] of this.#kills) if (nowMs - timeMs >= WINDOW_MS) this.#kills.delete(key)
    return [...Map.groupBy(this.#kills.values(), ({ nodeId }) => nodeId)].map(([nodeId, kills]) => {
      const services = kills.map(({ service }) => service).join(', ')
      return {
        id: `memory/${nodeId}`,
        cause: 'out-of-memory',
        severity: 'warning',
        title: `Node ${nodeId} ran out of memory`,
        brief: 'ran out of memory',
        detail: `The kernel killed processes of ${services} in the last 10 minutes.`,
        remedy: `Limit ${services} with limits.memoryMb (mem_limit in a Compose file), move a service, or add memory. To see what uses it: p2p top --sort memory`,
        node_id: nodeId,
      }
    })
  }
}
