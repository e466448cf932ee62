import type { BackoffLimits } from '../../../base/async/backoff.ts'
import { codeOf, type ErrorCode, P2PError } from '../../../base/errors.ts'

/** Maximum number of instances to try, as long as every failed attempt is known not to have run the method. */
export const ELSEWHERE_MAX = 3
/** Number of retries for an idempotent call that may already have run. */
export const RETRIES_IDEMPOTENT = 2

/** Time allowed for a node's updated gossip record to reach all other nodes. */
export const RECORD_MS_MAX = 1_000
/** Time allowed instead while a node's record is known to be out of date. */
export const LATE_RECORD_MS_MAX = 5_000

/** Time for a node to stop its services and restart. */
export const RESTART_MS_MAX = 15_000

/** Backoff between retries. */
export const RETRY: BackoffLimits = { minMs: 25, maxMs: 1_000 }

/** Errors raised before the method starts. The call can be retried elsewhere even if it is not idempotent. */
const NEVER_RAN: ReadonlySet<ErrorCode | undefined> = new Set<ErrorCode>([
  'P2P_RPC_CIRCUIT_OPEN',
  'P2P_RPC_METHOD_NOT_FOUND',
  'P2P_RPC_NO_INSTANCE',
  'P2P_RPC_OVERLOADED',
  'P2P_TRANSPORT_OVERLOADED',
  'P2P_TRANSPORT_UNREACHABLE',
])

/** Retryable errors that are not retried automatically, because the caller cancelled or must slow down. */
const NOT_NOW: ReadonlySet<ErrorCode> = new Set(['P2P_RPC_CANCELLED', 'P2P_RPC_RATE_LIMITED'])

/** Whether a call that failed with this error definitely did not run. */
export function neverRan(error: unknown): boolean {
  return NEVER_RAN.has(codeOf(error))
}

/** Whether the service is not running on the called node. It may still be running elsewhere. */
export function hasLeft(error: unknown): boolean {
  const code = codeOf(error)
  return code === 'P2P_RPC_NO_INSTANCE' || code === 'P2P_RPC_METHOD_NOT_FOUND'
}

/** Whether the called node was unreachable, possibly because it is restarting. */
export function isUnreachable(error: unknown): boolean {
  return codeOf(error) === 'P2P_TRANSPORT_UNREACHABLE'
}

/** Whether a retry may succeed, provided that the call is safe to run twice. */
export function isTransient(error: unknown): boolean {
  return error instanceof P2PError && error.facts.retryable && !NOT_NOW.has(error.code)
}
