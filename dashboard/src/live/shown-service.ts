import type { ApiDeploymentStatus } from '../../../src/api/types.ts'
import type { ServiceSummary } from './cluster-view.ts'
import { isQuiet, type Problem } from './problems.ts'

/** A service's state as the coordinator has worked it out, together with its deployment and its problem. */
export interface ShownService extends Omit<ServiceSummary, 'status'> {
  state: ServiceSummary['status']
  status: ApiDeploymentStatus | undefined
  trouble: Problem | undefined
  /** Its summary, with any time in the reader's zone. */
  word: string
}

/** Returns the nodes that have an instance of a service, or its data. */
export function nodesOf({ nodes, status }: ShownService): string[] {
  return [...new Set([...nodes, ...(status?.data?.node_ids ?? [])])].sort()
}

/** Whether the service needs attention that no one has acknowledged or silenced. */
export function isUnhealthy({ needs_attention: needsAttention, trouble }: ShownService): boolean {
  return needsAttention && !(trouble && isQuiet(trouble))
}
