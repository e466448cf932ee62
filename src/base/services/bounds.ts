/*
 * Limits on user-supplied values. The CLI, the HTTP API, the OpenAPI document and the request handlers all share them, so a value that one
 * layer accepts is never rejected by another.
 */

/** Maximum number of addresses, and of names, in one certificate request. */
export const CERTIFICATE_NAMES_MAX = 32

export const JOIN_TOKEN = { usesMax: 1_000, ttlSMin: 60, ttlSMax: 30 * 24 * 3_600 } as const

export const ACME_CREDENTIAL = {
  usesMax: 1_000,
  namesMax: 64,
  labelLengthMax: 100,
  ttlSMin: 60,
  ttlSMax: 366 * 24 * 3_600,
} as const

export const DEPLOYED_SERVICE = {
  /** Upper limit for both the instance count and the number of nodes that a rollout updates at a time. */
  countMax: 10_000,
  /** Maximum number of instances of one service on one node. The limit also applies to the status reports that nodes send. */
  perNodeMax: 256,
  /** Maximum memory and CPUs reserved for each instance. */
  memoryMbMax: 16_777_216,
  cpusMax: 4_096,
  /** Maximum number of retries of a job. */
  retriesMax: 100,
} as const

/** The limits that an admin can give a project. */
export const LIMIT_RANGES = {
  memoryMb: { min: 16, max: DEPLOYED_SERVICE.memoryMbMax },
  cpus: { min: 0.01, max: DEPLOYED_SERVICE.cpusMax },
  instances: { min: 0, max: DEPLOYED_SERVICE.countMax },
  diskMb: { min: 1, max: 1_000_000_000 },
} as const

/** Maximum number of log lines, events or records in one response. */
export const ROWS_MAX = 1_000

/** Limits on the output of a release command that a node reports. The service's log has the rest. */
export const RELEASE_COMMAND_OUTPUT = { linesMax: 100, charactersMax: 300 } as const

/** Maximum number of unused data directories in a node's report. */
export const UNUSED_DATA_MAX = 1_024

/** Maximum run time of a `p2p exec` command. */
export const COMMAND_SECONDS_MAX = 86_400

/** Signals that a user may send to a command. */
export const COMMAND_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'] as const
