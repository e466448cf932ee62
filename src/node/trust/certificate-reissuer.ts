import type { Component } from '../../base/component.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Member, Membership } from '../../base/cluster/member.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import type { CertificateAuthority } from '../../pki/coordinator/index.ts'

export interface CertificateReissuerNeeds {
  membership: Membership
  ca: Pick<CertificateAuthority, 'issued' | 'holder' | 'revokeNode'>
  log: Logger
  recovery: Pick<Recovery, 'restoredAtMs'>
  /** Asks a node to renew its certificate immediately. */
  renew: (nodeId: string, signal: AbortSignal) => Promise<void>
}

/**
 * After a restore from backup, the coordinator may have no record of some workers' certificates. This component asks those workers to renew,
 * and logs each worker once. If a worker was revoked after the restore, its unrecorded certificate is revoked too.
 */
export function createCertificateReissuer({
  membership,
  ca,
  log,
  recovery,
  renew,
}: CertificateReissuerNeeds): Component {
  const ended = new AbortController()
  /**
   * Both maps hold certificate serials by node ID. The first has the certificates that were already logged; the second has those for which
   * renewal was requested.
   */
  const named = new Map<string, string>()
  const requests = new Map<string, string>()
  let unsubscribe: (() => void) | undefined

  async function checkMember({ record: { nodeId, role, certificateSerial: serial }, status }: Member): Promise<void> {
    if (role !== 'worker' || status !== 'alive') return
    if (ca.issued(serial)) {
      named.delete(nodeId)
      requests.delete(nodeId)
      return
    }
    // Only revocations after the restore count. If the backup lists the node as revoked, it must have been readmitted after the backup was
    // made.
    if ((ca.holder(nodeId)?.revoked_at_ms ?? 0) > (recovery.restoredAtMs ?? 0)) {
      await ca.revokeNode(nodeId, { serialInUse: serial }).catch((error: unknown) => {
        log.error('Revoked node is in the cluster with another certificate', { nodeId, serial, error })
      })
      return
    }
    if (named.get(nodeId) !== serial) {
      named.set(nodeId, serial)
      log.warning(
        `No record of the certificate of ${nodeId}: this coordinator was restored from a backup that is older than the certificate. ` +
          `Asking the node to renew it. If the node then waits for approval, run: p2p nodes approve ${nodeId}`,
        { nodeId, serial },
      )
    }
    if (requests.get(nodeId) === serial) return
    requests.set(nodeId, serial)
    try {
      await renew(nodeId, ended.signal)
    } catch (error) {
      // Retry when the node's gossip record next changes. Even without a retry, the node renews its certificate on its normal schedule.
      requests.delete(nodeId)
      log.debug('Failed to request certificate renewal from node', { nodeId, reason: messageOf(error) })
    }
  }

  return {
    name: 'unrecorded certificates',
    async start() {
      unsubscribe = membership.onChange(({ member }) => void checkMember(member))
      for (const member of membership.members()) void checkMember(member)
    },
    async stop() {
      unsubscribe?.()
      ended.abort(new Error('The node is stopping.'))
    },
  }
}
