const LONGER_DEADLINE = '; if it needs longer to start, deploy it with a longer --deadline, or "deadline" in p2p.yaml'

/**
 * Ends the reason for a missed deadline. The node and the leader both keep that time, and either may report it first.
 * @param reason why the instance is not ready
 */
export function deadlineAdvice(reason = ''): string {
  // More time would not help an app that responds with an error, or that listens on another port.
  return /returned status|listens on/.test(reason) ? '' : LONGER_DEADLINE
}

/** Starts the reason why a program that has started is not ready yet. */
export const AWAITS_HEALTH_CHECK = 'health check has not passed'
