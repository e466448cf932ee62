import type { NodeId } from '../../base/cluster/identity.ts'
import type { Finding } from '../contract/problem.ts'
import type { ServiceReport } from '../contract/dashboard-schemas.ts'

/** A shortage counts as over this long after the last kill. */
const WINDOW_MS = 10 * 60_000
const KILLS_MAX = 4_096
const SHORT_PERCENT = 90
/** A service is named only if it exceeds its reservation by this share of the machine's memory. */
const EXCESS_RATIO = 0.1
const MB = 2 ** 20

interface MachineMemory {
  nodeId: NodeId
  memory: { percent: number; total: number }
  services: Readonly<Record<string, Pick<ServiceReport, 'memory_bytes' | 'running'>>>
}

/**
 * Names the service that is furthest over its reservation on a machine that is short of memory. The kernel may kill another one.
 * @param reservedMbOf returns the reservation of each instance
 */
export function lowMemoryProblems(
  { nodeId, memory, services }: MachineMemory,
  reservedMbOf?: (service: string) => number | undefined,
): Finding[] {
  if (memory.percent < SHORT_PERCENT) return []

  const excessMbMin = (memory.total * EXCESS_RATIO) / MB
  const usages = Object.entries(services).flatMap(([service, { memory_bytes: bytes = 0, running }]) => {
    const usedMb = Math.round(bytes / MB)
    if (usedMb < excessMbMin) return []

    const reservedMb = (reservedMbOf?.(service) ?? 0) * running
    return { service, usedMb, reservedMb, excessMb: usedMb - reservedMb }
  })
  const [worst] = usages.sort((a, b) => b.excessMb - a.excessMb)
  if (!worst || worst.excessMb < excessMbMin) return []

  const { service, usedMb, reservedMb } = worst
  const reservation = reservedMb > 0 ? `${reservedMb} MB` : 'none'
  return [
    {
      id: `memory/${nodeId}/low`,
      cause: 'out-of-memory',
      severity: 'warning',
      title: `Node ${nodeId} is short of memory`,
      brief: 'is short of memory',
      detail: `${Math.floor(memory.percent)} % is in use. ${service} uses ${usedMb} MB there, and has reserved ${reservation}.`,
      remedy: `If it leaks, run p2p restart ${service}, and limit it with limits.memoryMb (mem_limit in a Compose file). If it needs that much, reserve it with "memory", or add memory`,
      node_id: nodeId,
      isTransient: true,
    },
  ]
}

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
