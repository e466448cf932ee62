import type { CaRotationStep, IssuedCertificate, PendingNode, TrustEvent } from '../../pki/contract/enrolment.ts'
import type { EventRecorder } from './event-store.ts'

/** Records a timeline event for a change that the certificate authority reports, such as an issued or revoked certificate. */
export function recordTrustEvent(recorder: EventRecorder, event: TrustEvent, nowMs: number): void {
  switch (event.type) {
    case 'certificate':
      recordCertificate(recorder, event.certificate, nowMs)
      break
    case 'request':
      recordPending(recorder, event.node, nowMs)
      break
    case 'rotation':
      recordRotation(recorder, event.rotation, nowMs)
      break
  }
}

function recordCertificate(recorder: EventRecorder, certificate: IssuedCertificate, nowMs: number): void {
  const { serial, node_id: holder, role, names, not_after_ms: notAfterMs, revoked_at_ms: revokedAtMs } = certificate
  const isServer = role === 'server'
  // A gateway's own certificate has no names.
  const owner = isServer && names?.length ? names.join(', ') : holder
  const common = { timeMs: nowMs, kind: 'certificate', ...(!isServer && { nodeId: holder }) } as const
  if (revokedAtMs !== undefined) {
    recorder.observe(`revoked/${serial}`, 'revoked', () => ({
      ...common,
      type: 'certificate-revoked',
      severity: 'warning',
      title: `The certificate of ${owner} was revoked`,
      detail: `Serial ${serial}. It is no longer trusted.`,
    }))
    return
  }
  recorder.observe(`certificate/${isServer ? owner : holder}`, serial, (previous) => ({
    ...common,
    type: previous === undefined ? 'certificate-issued' : 'certificate-renewed',
    severity: 'info',
    title: `The certificate of ${owner} was ${previous === undefined ? 'issued' : 'renewed'}`,
    detail: `Valid until ${new Date(notAfterMs).toISOString().slice(0, 16).replace('T', ' ')} UTC. Serial ${serial}.`,
  }))
}

function recordPending(recorder: EventRecorder, node: PendingNode, nowMs: number): void {
  const { node_id: nodeId, role, fingerprint, remote_address: address } = node
  recorder.record({
    timeMs: nowMs,
    kind: 'member',
    type: 'join-requested',
    severity: 'warning',
    title: `${nodeId} requested to join as ${role}`,
    detail: `From ${address}, with key fingerprint ${fingerprint}. The request is waiting for approval.`,
    nodeId,
  })
}

const PHASES = {
  distributing: 'is being rotated: distributing the new CA to the nodes',
  renewing: 'is being rotated: issuing new certificates to the nodes',
  dropping: 'is being rotated: removing the old CA from the nodes',
  done: 'was rotated: the old CA is no longer trusted',
} as const

function recordRotation(recorder: EventRecorder, rotation: CaRotationStep, nowMs: number): void {
  const { kind, phase, startedAtMs, leftBehind } = rotation
  recorder.observe('rotation', `${startedAtMs} ${phase}`, () => ({
    timeMs: nowMs,
    kind: 'certificate',
    type: 'ca-rotated',
    severity: phase === 'done' && leftBehind.length > 0 ? 'warning' : 'info',
    title: `The ${kind === 'root' ? 'root' : 'issuing'} CA ${PHASES[phase]}`,
    detail: leftBehind.length > 0 ? `Skipped nodes: ${leftBehind.join(', ')}` : undefined,
  }))
}
