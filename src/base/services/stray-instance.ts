import type { NodeId } from '../cluster/identity.ts'
import { isoSecond } from '../time.ts'

/** An instance of a service, or a run of a job, that the planner abandoned because its node was not responding. */
export interface StrayInstance {
  nodeId: NodeId
  /** When the instance was given up, in Unix milliseconds. */
  sinceMs: number
  /** When the node returned and reported that the instance had kept running. Absent while that is unknown; `sinceMs` if it was not running. */
  untilMs?: number | undefined
  /** Set if the instance left data on the node. */
  hasData?: true | undefined
}

/** Describes a stray instance in one sentence, without the final full stop. */
export function strayInstanceText(service: string, { nodeId, sinceMs, untilMs }: StrayInstance): string {
  if (untilMs === undefined) {
    return `A second instance of ${service} may still be running on ${nodeId}, which is not responding. To rule that out, set "singleton": true`
  }
  if (untilMs === sinceMs) return `${nodeId} has returned, and was no longer running ${service}`
  // A node that has restarted reports its old services too, until it gets the new plan.
  return `An extra instance of ${service} may have kept running on ${nodeId} while that node was unreachable, between ${isoSecond(sinceMs)} and ${isoSecond(untilMs)}`
}
