import type { Logger } from '../../base/logging/log.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import { isoTime } from '../../base/time.ts'
import type { Bans, CertificateAuthority } from '../../pki/coordinator/index.ts'

/**
 * Reapplies revocations and bans that this coordinator issued but has lost. A lost revocation that is newer than the last restore from backup
 * means that the vault was rolled back in some other way. In that case, a user must confirm the cluster state.
 */
export async function recallRevocations(
  {
    ca,
    bans,
    recovery,
    log,
  }: {
    ca: Pick<CertificateAuthority, 'recall'>
    bans: Pick<Bans, 'recall'>
    recovery: Recovery
    log: Logger
  },
  records: readonly string[],
): Promise<void> {
  for (const { node_id: nodeId, lifted_at_ms: liftedAtMs } of await bans.recall(records)) {
    const change = liftedAtMs === undefined ? 'banned' : 'unbanned'
    log.warning(`Node was ${change} after the restored backup was made; it stays ${change}`, {
      nodeId,
    })
  }
  await ca.recall(records, async ({ node_id: nodeId, serial, revoked_at_ms: revokedAtMs = 0 }) => {
    const message = 'Certificate was revoked after the restored backup was made; it stays revoked'
    log.warning(message, { nodeId, serial, revokedAt: isoTime(revokedAtMs) })
    if (revokedAtMs > (recovery.restoredAtMs ?? 0)) await recovery.begin()
  })
}
