import type { AuditAction, AuditTrail } from '../../../base/logging/audit.ts'
import { codeOf, messageOf, RpcError } from '../../../base/errors.ts'
import { principalLabel } from '../../../base/cluster/identity.ts'
import type { Clock } from '../../../base/time.ts'
import type { ReceivedCall } from '../../../rpc/index.ts'
import { RateLimiter } from '../../../transport/index.ts'
import type { Invocation } from '../invocation.ts'
import { isPrivilegedBuiltIn } from './access.ts'

/**
 * Rate limit for the privileged calls that one worker relays on behalf of users. The limit is high enough for a team, but prevents a worker
 * from filling the audit log quickly.
 */
const RELAYED_LIMIT = { perMinute: 600, burst: 300, keysMax: 256 } as const

/** Whether a user is calling a method that requires more than the viewer role. */
export function isPrivileged({ caller, method }: Invocation): boolean {
  return caller.kind === 'person' && method.descriptor.requiredRole !== 'viewer'
}

/** Writes an audit log entry for each privileged call that a user makes. */
export class PrivilegedCalls {
  readonly #audit: AuditTrail
  /** Limits the calls that each peer relays. */
  readonly #relayed: RateLimiter

  constructor(audit: AuditTrail, clock: Clock) {
    this.#audit = audit
    this.#relayed = new RateLimiter({ clock }, RELAYED_LIMIT)
  }

  /** Rate-limits relayed calls. The audit log is finite, so calls forged by a worker must not push out real records. */
  refusalOf(invocation: Invocation, { relayedBy, peerRole }: ReceivedCall): RpcError | undefined {
    if (relayedBy === undefined || peerRole !== 'worker' || !isPrivileged(invocation)) return undefined
    const verdict = this.#relayed.take(relayedBy)
    if (verdict.ok) return undefined
    const { retryAfterMs } = verdict
    const method = invocation.method.name
    const message = `Worker ${relayedBy} is relaying too many user calls. Retry ${method} in ${retryAfterMs} ms, or send the call to a coordinator`
    return new RpcError('P2P_RPC_RATE_LIMITED', message, { method, retryAfterMs })
  }

  /** Resolves once the call is in the audit log. If it ends without a call of {@link recordOutcome}, as by its deadline, that is recorded too. */
  async record(invocation: Invocation): Promise<void> {
    const end = await this.#audit.begin(actionOf(invocation))
    invocation.endAction = end
    invocation.result.catch((error: unknown) => invocation.endAction?.('failed', detailOf(error)))
  }

  refused(invocation: Invocation, { code }: RpcError): void {
    const isDenied = code === 'P2P_RPC_ACCESS_DENIED' && isPrivilegedBuiltIn(invocation.method)
    if (isDenied || isPrivileged(invocation)) this.#audit.refused(actionOf(invocation), code)
  }
}

/**
 * Records how a method has ended. Its caller must wait for that, so that every response has its outcome in the log even if the node crashes.
 * @returns undefined if there is nothing to wait for. Never rejects
 */
export function recordOutcome(invocation: Invocation, failure?: Error): Promise<unknown> | undefined {
  const end = invocation.endAction
  if (!end || invocation.hasEnded) return undefined

  invocation.endAction = undefined
  return failure ? end('failed', detailOf(failure)) : end('succeeded')
}

function detailOf(error: unknown): string {
  return codeOf(error) ?? messageOf(error)
}

/** Describes a call for the audit log. Omits the parameters, which may contain secrets. */
function actionOf({ caller, method, relayedBy, traceId }: Invocation): AuditAction {
  const role = caller.kind === 'person' ? caller.role : undefined
  return { act: `rpc ${method.name}`, who: principalLabel(caller), role, from: relayedBy, traceId }
}
