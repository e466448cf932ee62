import type { ControlStore } from '../../base/store/control-store.ts'
import type { IssuedCertificate, PendingNode, TrustEvent } from '../contract/enrolment.ts'
import { ROTATION_KEY, type StoredRotation } from './authority-store.ts'
import { ISSUED_PREFIX } from './issued-register.ts'
import { PENDING_PREFIX } from '../enrolment/pending-queue.ts'

const PKI_PREFIX = 'pki/'
const decoder = new TextDecoder()

/** Watches the CA's records, and yields an event for each new certificate, revocation, join request and rotation phase. */
export async function* watchTrustEvents(
  store: Pick<ControlStore, 'watch'>,
  signal: AbortSignal,
): AsyncGenerator<TrustEvent, void, undefined> {
  for await (const change of store.watch(PKI_PREFIX, { signal })) {
    if (change.type !== 'put') continue
    const { key, value, version } = change.entry
    // This node wrote the value, so its type is trusted.
    const stored: unknown = JSON.parse(decoder.decode(value))
    if (key.startsWith(ISSUED_PREFIX)) yield { type: 'certificate', certificate: stored as IssuedCertificate }
    else if (key.startsWith(PENDING_PREFIX) && version === 1) yield { type: 'request', node: stored as PendingNode }
    else if (key === ROTATION_KEY) yield { type: 'rotation', rotation: stored as StoredRotation }
  }
}
