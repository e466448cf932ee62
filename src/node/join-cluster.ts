import type { NodeSigner, NodeVerifier } from '../base/secrets/credentials.ts'
import { PUBLISHED_FEATURES } from '../base/cluster/member.ts'
import type { NodeIdentity } from '../base/cluster/identity.ts'
import { VERSION } from '../base/version.ts'
import { createStartingHandler } from '../api/index.ts'
import { type Cache, createCache } from '../cache/index.ts'
import { createRecordSigner, createRecordVerifier, Gossip, type MethodPriority } from '../network/index.ts'
import {
  createMachineFacts,
  systemClock as clock,
  systemRandom as random,
  type MachineFacts,
} from '../platform/index.ts'
import { installedNodejs } from '../platform/os/index.ts'
import { ChannelRegistry, formatHostPort, Transport } from '../transport/index.ts'
import { losesLargePackets } from './probe-mtu.ts'
import { advertisedAddresses, interfacesOf } from './membership/advertised-addresses.ts'
import { awaitAdmission } from './trust/await-admission.ts'
import { certificateRecord } from './trust/certificate-publisher.ts'
import { Control } from './control/control.ts'
import { LazyCoordination } from './control/lazy-coordination.ts'
import type { ComponentStack } from './lifecycle.ts'
import type { NodeStorage } from './open-storage.ts'
import { nodeLabels, startEngine } from './services/engine.ts'
import { type ContainerEngine, installedRuntimes, lacksPip, systemTools, WriteWatch } from '../runtime/index.ts'
import { installedServers } from '../databases/agent/installed-servers.ts'
import type { NodeOptions } from './options.ts'
import { plainRevocationList } from './trust/plain-revocation-list.ts'
import { establishTrust, type Trust } from './trust/trust.ts'
import { installedGarage } from '../buckets/agent/installed-garage.ts'

/** The node's identity and its connections to other nodes. */
export interface ClusterAccess extends NodeStorage {
  /** Its `role` changes when the node is promoted or demoted. */
  identity: NodeIdentity
  control: Control
  coordination: LazyCoordination
  trust: Trust
  transport: Transport
  peers: ChannelRegistry
  cache: Cache
  /** Created but not yet started: the node joins once its services are running. */
  gossip: Gossip
  signer: NodeSigner
  verifier: NodeVerifier
  host: MachineFacts
  /** Undefined if `container_engine` is not set. */
  engine: ContainerEngine | undefined
  writes: WriteWatch
  /** Returns the current `HOST:PORT` addresses of this node, best first. */
  addresses: () => string[]
  /** Returns the URL of this node's HTTP API. */
  url: () => string
  /** Returns that URL for links that people follow. */
  publicUrl: () => string
  /** Sets which methods take priority when they do not all fit in the node's gossip record. By default, all methods have equal priority. */
  rankMethods: (priority: MethodPriority) => void
}

/** Phase 2: establishes the node's identity, opens its port and creates the gossip component. */
export async function joinCluster(
  stack: ComponentStack,
  storage: NodeStorage,
  options: NodeOptions,
): Promise<ClusterAccess> {
  const { config, log } = options
  // This comes first, so that a node which cannot join still stops the containers that its previous process left.
  const engine = await startEngine(stack, options)
  const writes = await stack.start(
    new WriteWatch({ clock, random, log, engine, shim: options.shim }, config.stateDirectory),
  )
  const control = new Control(storage, options)
  await stack.start({ name: 'control', start: async () => {}, stop: () => control.stop() })
  const coordination = await stack.start(new LazyCoordination(storage, control, options))
  if (storage.role === 'coordinator' && !storage.hasEtcdMembership) await control.leadAsSoleCoordinator()
  const trust = await establishTrust(stack, storage, control, options)
  const { credentials, revocations } = trust
  const { nodeId, cluster } = credentials.identity()
  const identity: NodeIdentity = {
    nodeId,
    cluster,
    get role() {
      return credentials.identity().role
    },
  }
  const channelNeeds = { clock, random, log, credentials, revocations }

  const transport = await stack.start(
    new Transport(channelNeeds, { bindAddress: config.bindAddress, port: config.port, cluster }),
  )
  transport.fallback(createStartingHandler(random, () => credentials.refusal()?.reason))
  const crl = async (issuer?: string) =>
    control.authority?.ca.crl(issuer) ?? coordination.loaded?.revocationList(issuer)
  let servesCrl = false
  const followRole = (): void => {
    coordination.certified(credentials)
    if (identity.role !== 'coordinator' || servesCrl) return
    servesCrl = true
    transport.plainRoute('/internal/crl', plainRevocationList({ crl }))
  }
  followRole()
  credentials.onChange(() => {
    followRole()
    control.followRole().catch((error: unknown) => log.error('Failed to take on the new role', { error }))
  })
  let termOf = (_nodeId: string): number | undefined => undefined
  let timeoutFactor = (_nodeId: string): number => 1
  const verifier = createRecordVerifier({ credentials, revocations, clock })
  /**
   * Whether a revocation means that the cluster went on without this coordinator. After a recovery, two former coordinators can form a quorum
   * and elect a leader, whose CA has not heard of the revocation and must not replace their certificates.
   */
  const wasReplaced = (reason: string): boolean => {
    const { serial } = credentials.certificate()
    const isOneOfSeveral = identity.role === 'coordinator' && (!control.term || control.term.group !== undefined)
    return isOneOfSeveral && reason.includes(serial) && !control.authority?.ca.revocations.isRevoked(serial)
  }
  const peers = await stack.start(
    new ChannelRegistry(
      {
        ...channelNeeds,
        transport,
        certifiedUntil: (peerId) => verifier.certifiedUntil(peerId),
        timeoutFactor: (peerId) => timeoutFactor(peerId),
        onNotAccepted(peer, { revokedBy, ...refusal }) {
          if (peer.role !== 'coordinator') return
          const renewFrom = wasReplaced(refusal.reason) ? revokedBy : undefined
          // A standby may refuse a valid certificate, for example if its clock is wrong.
          if (renewFrom === undefined && (control.authority || termOf(peer.nodeId) === 0)) return
          credentials.notAccepted({ ...refusal, renewFrom })
          coordination.certified(credentials)
        },
      },
      { nodeId, cluster, limits: { dialTimeoutMs: config.connectTimeoutMs } },
    ),
  )
  if (!control.authority) await awaitAdmission({ clock, peers, credentials }, trust.coordinators(), options.signal)
  const cache = await stack.start(
    createCache({ clock, log }, { ...(config.redisUrl && { redisUrl: config.redisUrl }) }),
  )

  const host = createMachineFacts()
  const addresses = (): string[] => advertisedAddresses(config, transport.address().port)
  const signer = createRecordSigner(credentials)
  const [runtimes, hasNoPip, databases, garage, { bwrap }] = await Promise.all([
    installedRuntimes(),
    lacksPip(),
    installedServers(),
    installedGarage(),
    systemTools(),
  ])
  const servers = [...databases, ...garage]
  let methodPriority: MethodPriority = () => 0
  const gossip = new Gossip(
    {
      peers,
      clock,
      random,
      log,
      signer,
      verifier,
      revocations,
      losesLargePackets,
      refuseProcess: (channel, reason) => peers.refuseProcess(channel, reason),
      interfaces: () => interfacesOf(config),
      methodPriority: (service, method) => methodPriority(service, method),
    },
    {
      ...identity,
      softwareVersion: VERSION,
      record: {
        addresses: addresses(),
        labels: nodeLabels(config),
        features: PUBLISHED_FEATURES,
        ...certificateRecord(trust),
        // A coordinator without a term claims to lead.
        ...(identity.role === 'coordinator' && (!control.term || control.term.group) && { term: 0 }),
        capacity: { cpus: host.cpuCount, memoryBytes: host.memory().totalBytes },
        platform: `${process.platform}-${process.arch}`,
        nodejs: process.versions.node,
        ...(!installedNodejs().isRunning && { installedNodejs: installedNodejs().version }),
        runtimes,
        ...(hasNoPip && { lacksPip: true }),
        ...(bwrap === undefined && { lacksSandbox: true }),
        servers,
      },
      seeds: trust.coordinators,
      intervalMsMin: config.gossipIntervalMsMin,
      intervalMsMax: config.gossipIntervalMsMax,
      compressionEnabled: config.gossipCompressionBytesMin !== undefined,
      compressionThresholdBytes: config.gossipCompressionBytesMin ?? 0,
    },
  )
  termOf = (peerId) => gossip.get(peerId)?.record.term
  timeoutFactor = (peerId) => gossip.timeoutFactor(peerId)
  const url = (): string => `https://${addresses()[0] ?? formatHostPort('127.0.0.1', transport.address().port)}`
  return {
    ...storage,
    identity,
    control,
    coordination,
    trust,
    transport,
    peers,
    cache,
    gossip,
    signer,
    verifier,
    host,
    engine,
    writes,
    addresses,
    url,
    publicUrl: () =>
      config.publicAddress === undefined
        ? url()
        : `https://${formatHostPort(config.publicAddress, transport.address().port)}`,
    rankMethods: (priority) => {
      methodPriority = priority
    },
  }
}
