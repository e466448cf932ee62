import type { Component } from '../../base/component.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { MemberEvent } from '../../base/cluster/member.ts'
import type { PeerChannel } from '../../base/cluster/peer.ts'
import type { Clock } from '../../base/time.ts'
import { type Gossip, type RecordPatch, renewUntrustedChannels } from '../../network/index.ts'
import type { ChannelRegistry } from '../../transport/index.ts'
import type { Trust } from './trust.ts'

/** Returns the certificate and trust fields of the node's gossip record. Coordinators use these fields to track the progress of a CA rotation. */
export function certificateRecord({ credentials }: Pick<Trust, 'credentials'>): RecordPatch {
  return {
    role: credentials.identity().role,
    certificateSerial: credentials.certificate().serial,
    trustedRoots: credentials.trust().roots,
  }
}

/** How often to check for channels to nodes whose certificates have expired. Polling is needed because expiry triggers no event. */
const EXPIRY_CHECK_MS = 1_000

export interface CertificatePublisherNeeds {
  gossip: Gossip
  peers: Pick<ChannelRegistry, 'untrusted' | 'move' | 'list' | 'get'>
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
  const unsubscribe: (() => void)[] = []
  const addressesOf = (nodeId: string): readonly string[] => gossip.targetOf(nodeId)?.addresses ?? []
  let renewing: Promise<void> = Promise.resolve()
  let isRenewing = false
  /** A channel carries the role in the certificate with which it was opened, so it is outdated once its peer is promoted or demoted. */
  const hasOtherRole = ({ peer, peerSerial }: PeerChannel): boolean => {
    const record = gossip.get(peer.nodeId)?.record
    return record !== undefined && record.role !== peer.role && record.certificateSerial !== peerSerial
  }
  const outdated = {
    untrusted: () => [...new Set([...peers.untrusted(), ...peers.list().filter(hasOtherRole)])],
    move: peers.move.bind(peers),
  }
  const renew = (): void => {
    renewing = renewing.then(() => renewUntrustedChannels({ peers: outdated, clock, log, addressesOf }, ended.signal))
  }
  const renewExpired = (): void => {
    if (isRenewing || outdated.untrusted().length === 0) return
    isRenewing = true
    renew()
    void renewing.then(() => (isRenewing = false))
  }
  const publish = (): void => {
    const { role } = credentials.identity()
    if (role === gossip.self().record.role) return gossip.update(certificateRecord(trust))
    // A coordinator without a term claims to lead, so a promoted node must be a standby in its first record.
    gossip.update({
      ...certificateRecord(trust),
      term: role === 'coordinator' ? 0 : undefined,
      programs: [],
      unlistedAccounts: undefined,
    })
    log.info('Role changed', { role })
  }
  const onMember = ({ member }: MemberEvent): void => {
    const channel = peers.get(member.record.nodeId)
    if (channel && hasOtherRole(channel)) renewExpired()
  }

  return {
    name: 'certificate record',
    async start() {
      unsubscribe.push(credentials.onChange(publish), credentials.onChange(renew), revocations.onChange(renew))
      unsubscribe.push(gossip.onChange(onMember))
      const watch = clock.every(EXPIRY_CHECK_MS, renewExpired, { coalesce: true })
      unsubscribe.push(() => watch.cancel())
      publish()
    },
    async stop() {
      for (const stop of unsubscribe.splice(0)) stop()
      ended.abort(new Error('The node is stopping.'))
      await renewing
    },
  }
}
