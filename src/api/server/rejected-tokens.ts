import type { AuditAction, AuditTrail } from '../../base/logging/audit.ts'
import { codeOf, type ErrorCode } from '../../base/errors.ts'
import { ANONYMOUS, principalLabel } from '../../base/cluster/identity.ts'

/** Errors that indicate a forged or revoked token. The error for an expired token is not included, because expiry is normal. */
const FORGED: ReadonlySet<ErrorCode> = new Set<ErrorCode>(['P2P_AUTH_TOKEN_INVALID', 'P2P_AUTH_TOKEN_REVOKED'])

/**
 * Records the use of a forged or revoked token in the audit log. This applies to every route, including read-only routes that are otherwise
 * not audited.
 */
export function recordRejectedToken(
  audit: AuditTrail | undefined,
  error: unknown,
  action: Omit<AuditAction, 'who'>,
): void {
  const code = codeOf(error)
  if (code !== undefined && FORGED.has(code)) audit?.refused({ ...action, who: principalLabel(ANONYMOUS) }, code)
}
