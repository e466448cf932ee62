import type { Component } from '../../base/component.ts'
import type { Logger } from '../../base/logging/log.ts'
import { ADDRESSES_MAX, SEEDS_MAX } from '../../base/cluster/member.ts'
import type { Clock } from '../../base/time.ts'
import type { Gossip } from '../../network/index.ts'
import type { CredentialRenewer } from '../../pki/index.ts'
import type { ContainerEngine, ServiceManager } from '../../runtime/index.ts'
import { interfaceFacts } from '../../platform/index.ts'
import { formatHostPort } from '../../transport/index.ts'
import { publicAddresses, seedsToReport } from './public-addresses.ts'

export interface RecordPublisherNeeds {
  gossip: Gossip
  services: Pick<ServiceManager, 'records' | 'onChange' | 'paused' | 'updating' | 'acknowledgedPauses'>
  engine?: Pick<ContainerEngine, 'health'> | undefined
  credentials: Pick<CredentialRenewer, 'addressesChanged' | 'certificate' | 'onChange'>
  /** The port that this node listens on. */
  port: number
  publicAddress?: string | undefined
  /** Returns this node's current addresses, best first. */
  addresses: () => string[]
  clock: Clock
  log: Logger
}

/** Node.js has no event for interface changes, so we poll. */
const ADDRESS_POLL_MS = 5_000

/** Keeps the services and addresses in this node's gossip record up to date. Also keeps the node's certificate valid for those addresses. */
export function createRecordPublisher(needs: RecordPublisherNeeds): Component {
  const { gossip, services, credentials, addresses, clock } = needs
  const publishAddresses = addressPublisher(needs)
  const publishSeeds = (): void => {
    const seeds = seedsToReport(gossip.reachedSeeds(), (nodeId) => gossip.get(nodeId)).slice(0, SEEDS_MAX)
    gossip.update({ seeds: seeds.length > 0 ? seeds : undefined })
  }
  const publishServices = (): void =>
    gossip.update({
      services: services.records(),
      paused: services.paused(),
      updating: services.updating(),
      acknowledgedPauses: services.acknowledgedPauses(),
    })
  const unsubscribe: (() => void)[] = []
  return {
    name: 'record',
    async start() {
      if (needs.engine) unsubscribe.push(needs.engine.health.watch((engineOutage) => gossip.update({ engineOutage })))
      unsubscribe.push(
        services.onChange(publishServices),
        watchAddresses(clock, addresses, () => {
          publishAddresses()
          credentials.addressesChanged()
        }),
        credentials.onChange(publishAddresses),
        gossip.onSeedsChange(publishSeeds),
        gossip.onChange(({ member: { record } }) => {
          const self = gossip.self().record
          if (record.nodeId === self.nodeId) return
          if (record.role === 'coordinator') publishSeeds()
          if (self.role === 'coordinator' && (record.seeds || self.publicAddresses)) publishAddresses()
        }),
      )
      publishSeeds()
      publishServices()
      publishAddresses()
      // An interface may have come up since the certificate was requested.
      credentials.addressesChanged()
    },
    async stop() {
      for (const stop of unsubscribe.splice(0)) stop()
    },
  }
}

/** Returns a function that publishes addresses. The function warns once if they do not all fit in the gossip record. */
function addressPublisher({
  gossip,
  credentials,
  addresses: local,
  port,
  publicAddress,
  log,
}: RecordPublisherNeeds): () => void {
  let hasWarned = false
  return () => {
    const addresses = local()
    const certified = credentials.certificate().ipAddresses
    const found = publicAddresses(gossip, {
      local: addresses,
      interfaces: interfaceFacts().map(({ address }) => address),
      certified,
      configured: publicAddress,
      port,
    }).slice(0, Math.max(0, ADDRESSES_MAX - addresses.length))
    const own = [publicAddress ?? [], certified].flat().map((address) => formatHostPort(address, port))
    const reported = found.filter((address) => !own.includes(address))
    const announced = [...addresses, ...found]
    gossip.update({
      addresses: announced,
      gatewayAddress:
        publicAddress && !announced.includes(formatHostPort(publicAddress, port)) ? publicAddress : undefined,
      publicAddresses: found.length > 0 ? found : undefined,
      reportedAddresses: reported.length > 0 ? reported : undefined,
    })
    const left = addresses.slice(ADDRESSES_MAX)
    if (left.length === 0 || hasWarned) return
    hasWarned = true
    const message = `This machine has ${addresses.length} addresses, but only ${ADDRESSES_MAX} are advertised, spread across its networks. If other nodes cannot reach an interface, mark it as ignored in network_interfaces`
    log.warning(message, { left_out: left })
  }
}

/**
 * Calls `onChange` when this machine's addresses change.
 * @returns a function that stops watching
 */
function watchAddresses(clock: Clock, addresses: () => string[], onChange: (now: string[]) => void): () => void {
  let known = addresses().join()
  const poll = (): void => {
    const now = addresses()
    if (now.join() === known) return
    known = now.join()
    onChange(now)
  }
  const timer = clock.every(ADDRESS_POLL_MS, poll, { coalesce: true })
  return () => timer.cancel()
}
