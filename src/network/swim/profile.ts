/**
 * SWIM timing and fan-out parameters. Names and values follow memberlist's LAN profile (config.go), and deviations are explained. All times
 * are in milliseconds.
 */
export interface SwimProfile {
  /** One member is probed per period (SWIM section 3.1). */
  protocolPeriodMs: number
  /** How long a direct ping may take before others are asked to ping. */
  probeTimeoutMs: number
  /** Number of members asked to ping indirectly (k in the SWIM paper). */
  indirectChecks: number
  /** The shortest suspicion lasts `suspicionMult * log10(n)` periods. */
  suspicionMult: number
  /** An unconfirmed suspicion lasts this many times as long as the shortest one (Lifeguard section 4.2). */
  suspicionMaxTimeoutMult: number
  /**
   * Number of other members whose independent probes must fail for a failure to be nearly certain. The suspicion then lasts
   * `witnessedSuspicionMult * log10(n)` periods.
   */
  witnesses: number
  witnessedSuspicionMult: number
  /** Upper bound of Lifeguard's local health score. */
  awarenessMax: number
  /** A rumour is retransmitted `retransmitMult * ceil(log10(n + 1))` times. */
  retransmitMult: number
  gossipIntervalMs: number
  /** Number of members that queued rumours are sent to in each gossip interval. */
  gossipNodes: number
  /**
   * In clusters of more than `membersMin`, a node sends at most `burst` frames of routine rumours at full speed, and then one per `intervalMs`.
   * A long rollout would otherwise keep every node gossiping at its highest rate. memberlist has no such limit.
   */
  routineFrames: { membersMin: number; burst: number; intervalMs: number }
  /**
   * A suspicion is shortened once this many members have received "connection refused" from the suspect. A refused connection is strong
   * evidence, since it shows that nothing is listening at the suspect's address.
   */
  refusalsForVerdict: number
  /** Remaining suspicion time once enough dials have been refused. It gives the member time to dial out or come back. */
  refusedSuspicionMs: number
  /** Delay before redialling after a refusal. It is long enough for a restarting listener to come back. */
  redialMs: number
  /** Each dead member is dialled about `rejoinMult` times per interval of this length, counted across the whole cluster. */
  rejoinIntervalMs: number
  rejoinMult: number
  /** Departed members are dialled this many times less often than dead ones, because they left on purpose. */
  leftRejoinDivisor: number
}

export const LAN_PROFILE: SwimProfile = {
  protocolPeriodMs: 1_000,
  probeTimeoutMs: 500,
  indirectChecks: 3,
  suspicionMult: 4,
  suspicionMaxTimeoutMult: 6,
  // memberlist stops counting after two confirmations. A claim and its refutation reach all n members within log2(n) gossip intervals of 200
  // ms, or 0.7 * log10(n) s. These values allow more than three times that for a slow process.
  witnesses: 4,
  witnessedSuspicionMult: 2.5,
  awarenessMax: 8,
  retransmitMult: 4,
  gossipIntervalMs: 200,
  gossipNodes: 3,
  // A single change takes up to 16 frames, so it is not delayed.
  routineFrames: { membersMin: 32, burst: 40, intervalMs: 1_000 },
  refusalsForVerdict: 2,
  refusedSuspicionMs: 700,
  redialMs: 250,
  // memberlist leaves rejoining to Serf, which retries every 30 s. This interval is shorter, because the cluster must converge within 30 s
  // after a partition heals.
  rejoinIntervalMs: 10_000,
  // With this value, the probability that no node dials a given member within 30 s is e^-9.
  rejoinMult: 3,
  leftRejoinDivisor: 6,
}
