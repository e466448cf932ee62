import { abortAfter, type Clock } from '../../base/time.ts'
import type { Peers } from '../../base/cluster/peer.ts'
import type { CredentialRenewer } from '../../pki/index.ts'

/** If no coordinator responds within this time, the node starts with its stored state. */
const RESPONSE_MS_MAX = 3_000

export interface AdmissionNeeds {
  clock: Clock
  peers: Pick<Peers, 'open'>
  credentials: Pick<CredentialRenewer, 'refusal' | 'accepted'>
}

/**
 * Opens a channel to a coordinator. If the coordinator rejects this node, the rejection is reported to `credentials`, and this function waits
 * until the node is readmitted. The node therefore never runs with a certificate that the other nodes reject.
 * @throws {PkiError} P2P_PKI_REJECTED, or the signal's reason if aborted
 */
export async function awaitAdmission(
  { clock, peers, credentials }: AdmissionNeeds,
  coordinators: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  do {
    await credentials.accepted(signal)
    const late = (): Error => new Error('No coordinator has responded yet.')
    // Ignore failures, because the gossip component keeps dialling and reports any failures itself.
    await abortAfter(clock, RESPONSE_MS_MAX, { signal, late }, (inTime) =>
      peers.open({ addresses: coordinators }, inTime),
    ).catch(() => signal.throwIfAborted())
  } while (credentials.refusal())
}
