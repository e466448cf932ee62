import type { Component } from '../../base/component.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/time.ts'
import { type Gossip, type RecordPatch, renewUntrustedChannels } from '../../network/index.ts'
import type { MovablePeers } from '../../transport/index.ts'
import type { Trust } from './trust.ts'

/** Returns the certificate and trust fields of the node's gossip record. Coordinators use these fields to track the progress of a CA rotation. */
export function certificateRecord({ credentials }: Pick<Trust, 'credentials'>): RecordPatch {
  return {
    certificateSerial: credentials.certificate().serial,
    trustedRoots: credentials.trust().roots,
  }
}

/** How often to check for channels to nodes whose certificates have expired. Polling is needed because expiry triggers no event. */
const EXPIRY_CHECK_MS = 1_000

export interface CertificatePublisherNeeds {
  gossip: Gossip
  peers: Pick<MovablePeers, 'untrusted' | 'move'>
  clock: Clock
  log: Logger
  trust: Pick<Trust, 'credentials' | 'revocations'>
}

/**
 * Publishes the node's certificate and trusted roots whenever they change. Also replaces or closes channels to nodes that are no longer
 * trusted.
 */
export function createCertificatePublisher({ gossip, peers, clock, log, trust }: CertificatePublisherNeeds): Component {
  const { credentials, revocations } = trust
  const ended = new AbortController()
  const unlisten: (() => void)[] = []
  const addressesOf = (nodeId: string): readonly string[] => gossip.targetOf(nodeId)?.addresses ?? []
  let renewing: Promise<void> = Promise.resolve()
  let isRenewing = false
  const renew = (): void => {
    renewing = renewing.then(() => renewUntrustedChannels({ peers, clock, log, addressesOf }, ended.signal))
  }
  const renewExpired = (): void => {
    if (isRenewing || peers.untrusted().length === 0) return
    isRenewing = true
    renew()
    void renewing.then(() => (isRenewing = false))
  }
  const publish = (): void => gossip.update(certificateRecord(trust))

  return {
    name: 'certificate record',
    async start() {
      unlisten.push(credentials.onChange(publish), credentials.onChange(renew), revocations.onChange(renew))
      const watch = clock.every(EXPIRY_CHECK_MS, renewExpired)
      unlisten.push(() => watch.cancel())
      publish()
    },
    async stop() {
      for (const stop of unlisten.splice(0)) stop()
      ended.abort(new Error('The node is stopping.'))
      await renewing
    },
  }
}
