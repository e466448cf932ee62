import type { FailureCause } from '../../base/services/failure-cause.ts'

/**
 * What happens after an exit. `stopping` means that the node is still terminating the run, and `memory-shortage` that the kernel has killed one
 * of its processes. If the run ends, one of the other outcomes is reported afterwards.
 */
export type ServiceExitOutcome = 'restarting' | 'given-up' | 'stopping' | 'memory-shortage'

/** Fields of the log line about a service's exit. Coordinators read these fields, not the message. */
export interface ServiceExitFields {
  event: 'service-ended'
  outcome: ServiceExitOutcome
  cause: FailureCause
  /** Instance ID: `<service>#<n>`. */
  instance: string
  reason: string | undefined
  /** How long the process ran. Absent if it did not start, as is the next field. */
  ran_ms?: number
  /** False if it exited with code 0, was killed from outside, or its machine had no memory left. */
  is_crash?: boolean
}
