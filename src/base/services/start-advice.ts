/** Ends the reason for a missed deadline. The node and the leader both keep that time, and either may report it first. */
export const LONGER_DEADLINE =
  '; if it needs longer to start, deploy it with a longer --deadline, or "deadline" in p2p.yaml'

/** Starts the reason why a program that has started is not ready yet. */
export const AWAITS_HEALTH_CHECK = 'health check has not passed'
