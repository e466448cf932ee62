import { assert } from '../../../src/base/assert.ts'
import type { ControlStore } from '../../../src/base/store/control-store.ts'
import type { NodeId } from '../../../src/base/cluster/identity.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { REVOKED_SERIALS_MAX } from '../../../src/base/cluster/member.ts'
import type { ReleasablePeers } from '../../../src/base/cluster/peer.ts'
import type { Recovery } from '../../../src/base/cluster/recovery.ts'
import type { Clock } from '../../../src/base/time.ts'
import type { Enrolment, TrustAdmin } from '../../../src/pki/contract/enrolment.ts'
import { createMemberRevocations, createVerifiedChains } from '../../../src/network/index.ts'
import { awaitAdmission } from '../../../src/node/trust/await-admission.ts'
import { createCaFollower } from '../../../src/node/trust/ca-follower.ts'
import { createCertificateReissuer } from '../../../src/node/trust/certificate-reissuer.ts'
import { loadKnownCoordinators } from '../../../src/node/membership/known-coordinators.ts'
import { createSavedMembers } from '../../../src/node/membership/saved-members.ts'
import { createKnownPeers } from '../../../src/node/membership/known-peers.ts'
import { recallRevocations } from '../../../src/node/trust/recall-revocations.ts'
import { type AskCoordinator, createRevocationSource } from '../../../src/node/trust/revocation-source.ts'
import { createRevocationSaver, loadRevocations } from '../../../src/node/trust/saved-revocations.ts'
import { Bans, CertificateAuthority, CoordinatorEnrolment, RevocationLog } from '../../../src/pki/coordinator/index.ts'
import { createWorkerCredentials, type EnrolmentDial } from '../../../src/pki/index.ts'
import { createRecovery } from '../../../src/storage/index.ts'
import { SimulatedClock, SimulatedNetwork, SimulatedRandom } from '../../../src/testing/index.ts'
import { openSession } from '../../unit/pki/coordinator.ts'
import { trackBackgroundWork } from './background-work.ts'
import { Deployments } from './deployments.ts'
import { Machine } from './machine.ts'
import { createCoordinatorCredentials } from '../../support/coordinator-credentials.ts'

const COORDINATOR = 'c'
const TOKEN_MS = 3_600_000

/** The components that only a coordinator has. */
interface Authority {
  ca: CertificateAuthority
  bans: Bans
  enrolment: Enrolment & TrustAdmin
  log: RevocationLog
  recovery: Recovery
}

interface Place {
  clock: Clock
  peers: ReleasablePeers
}

/**
 * Machines that join, renew, gossip and revoke using the production code, on a simulated network and disks, in virtual time. Only TLS is
 * omitted: peers are verified with the checks applied to member records.
 */
export class TrustedCluster implements Disposable {
  readonly random: SimulatedRandom
  readonly clock: SimulatedClock
  readonly network: SimulatedNetwork
  readonly machines = new Map<string, Machine>()
  readonly coordinator: Machine
  readonly deployments = new Deployments((from, to) => this.#reached(from, to))
  authority: Authority | undefined
  /** The reasons why machines exited on their own. */
  readonly ends: string[] = []
  readonly #work = trackBackgroundWork()
  /** Each chain is verified once for all machines. */
  readonly #chains = createVerifiedChains()
  /** Challenge responses, by machine address. */
  readonly #challenges = new Map<string, { challenge: string; answer: string }>()
  #addresses = 0

  constructor(seed: number) {
    this.random = new SimulatedRandom(seed)
    this.clock = new SimulatedClock(this.#work.settled)
    this.network = new SimulatedNetwork(this.clock, this.random.fork())
    this.network.admits = (node, peer) => this.#admits(this.machine(node), this.machine(peer))
    this.network.onCopyRefused = (copy, by) => {
      // As in a real node, only a coordinator decides on membership.
      const { credentials } = this.machine(copy).identity ?? {}
      if (by === COORDINATOR) credentials?.notAccepted({ reason: 'two machines are this node', isClone: true })
    }
    this.coordinator = this.add(COORDINATOR)
  }

  [Symbol.dispose](): void {
    this.#work[Symbol.dispose]()
  }

  machine(name: string): Machine {
    const machine = this.machines.get(name)
    assert(machine, 'it was added')
    return machine
  }

  /** @param name the machine name, if another machine has the same node ID */
  add(nodeId: NodeId, name: string = nodeId): Machine {
    const role = nodeId === COORDINATOR ? 'coordinator' : 'worker'
    const machine = new Machine(nodeId, role, this.#newAddress(), Math.floor(this.random.float() * 2 ** 31), name)
    this.machines.set(name, machine)
    this.network.add({ cluster: '', role, nodeId }, [machine.address], name)
    return machine
  }

  /** Creates an unauthorised clone with a copy of the disk. */
  async clone(original: Machine, name: string): Promise<Machine> {
    const copy = this.add(original.nodeId, name)
    copy.belongs = false
    copy.useCopy(await original.backUp())
    return copy
  }

  isOn({ name }: Machine): boolean {
    return this.network.nodeOf(name).host.state === 'running'
  }

  /** Starts the machine. A worker may wait weeks for approval, and exits if it is refused. */
  async boot(machine: Machine): Promise<void> {
    this.cutPower(machine)
    machine.power = new AbortController()
    const { signal } = machine.power
    const place = { peers: this.network.boot(machine.name), clock: this.network.nodeOf(machine.name).host.clock() }
    const store = await machine.openStore(place.clock)
    if (machine === this.coordinator) return this.#startCoordinator(store, place, signal)
    this.#startWorker(machine, store, place, signal).catch((error: unknown) => {
      if (signal.aborted) return
      this.ends.push(`${machine.name}: ${String(error)}`)
      this.cutPower(machine)
    })
  }

  cutPower(machine: Machine): void {
    machine.power.abort(new Error('no power'))
    this.network.kill(machine.name, 'silent')
    machine.identity = undefined
    machine.gossip = undefined
    this.deployments.stop(machine)
    if (machine === this.coordinator) this.authority = undefined
  }

  /** Gives the machine a new name, keeping its disk, and removes the old name. */
  async rename(former: Machine, nodeId: NodeId): Promise<void> {
    const machine = this.add(nodeId)
    machine.useCopy(await former.backUp())
    machine.token = await this.createToken()
    former.belongs = false
    this.cutPower(former)
    await this.revoke(former, true)
    await this.boot(machine)
  }

  /** @param address an address previously used by another machine; defaults to a new one */
  move(machine: Machine, address = this.#newAddress()): void {
    machine.address = address
    this.network.move(machine.name, machine.address)
    machine.gossip?.update({ addresses: [machine.address] })
    machine.identity?.credentials.addressesChanged()
  }

  /** Compares fingerprints as an operator would: approves legitimate machines and rejects the rest. */
  async decide(): Promise<void> {
    await this.deployments.confirm()
    const { enrolment } = this.authority ?? {}
    for (const { request_id: id, node_id: nodeId, fingerprint } of enrolment?.pending() ?? []) {
      const { belongs, shown } = this.machine(nodeId)
      if (belongs && shown === fingerprint) await enrolment?.approve(id, fingerprint)
      else await enrolment?.reject(id)
    }
  }

  /** Equivalent to `p2p nodes revoke` or `p2p nodes remove`. */
  async revoke({ nodeId }: Machine, isRemoved = false): Promise<void> {
    const serialInUse = this.coordinator.gossip?.get(nodeId)?.record.certificateSerial
    await this.authority?.enrolment.revokeNode(nodeId, { isRemoved, ...(serialInUse !== undefined && { serialInUse }) })
  }

  async createToken(uses = 1): Promise<string> {
    assert(this.authority, 'the coordinator runs')
    return (await this.authority.enrolment.createToken({ role: 'worker', uses, ttlMs: TOKEN_MS })).token
  }

  async #startCoordinator(store: ControlStore, place: Place, signal: AbortSignal): Promise<void> {
    const { coordinator: machine } = this
    const { clock } = place
    const needs = { store, clock, random: machine.random.fork(), log: silentLogger }
    const ca = new CertificateAuthority(needs)
    await ca.start(signal)
    const names = { dnsNames: () => [], ipAddresses: () => [hostOf(machine.address)] }
    const credentials = createCoordinatorCredentials({ ...needs, ca }, { nodeId: machine.nodeId, ...names })
    await credentials.start(signal)
    const recovery = createRecovery(needs)
    await recovery.start(signal)
    if (machine.isRestored) await recovery.begin()
    machine.isRestored = false
    const bans = new Bans({ store, ca })
    await bans.start()
    const enrolment = new CoordinatorEnrolment({
      ...needs,
      ca,
      bans,
      recovery,
      fetchChallenge: async ({ address, challenge }) => {
        const known = this.#challenges.get(address)
        if (known?.challenge !== challenge) throw new Error('no response')
        return known.answer
      },
    })
    await enrolment.start()
    const log = new RevocationLog({ ca, bans })
    const identity = machine.identify(credentials, ca.revocations, { clock, chains: this.#chains })
    const gossip = await machine.joinGossip(place, identity, [], (peer) => this.#serialOf(machine, peer))
    await createSavedMembers({ store, gossip, clock, log: silentLogger }).start(signal)
    await createKnownPeers({ store, membership: gossip, peers: place.peers, log: silentLogger }).start(signal)
    const publish = (): void => {
      const revokedSerials = log.update().slice(0, REVOKED_SERIALS_MAX)
      gossip.update({ revokedSerials, revokedCount: log.count, issuerId: ca.issuingId })
    }
    publish()
    ca.revocations.onChange(publish)
    bans.onChange(publish)
    this.authority = { ca, bans, enrolment, log, recovery }
    const renew = async (nodeId: NodeId): Promise<void> => this.machine(nodeId).identity?.credentials.renewNow()
    await createCertificateReissuer({ membership: gossip, ca, log: silentLogger, recovery, renew }).start(signal)
    await this.deployments.startCoordinator({ machine, store, clock, gossip, identity }, recovery)
  }

  async #startWorker(machine: Machine, store: ControlStore, place: Place, signal: AbortSignal): Promise<void> {
    const { clock, peers } = place
    const log = silentLogger
    const revocations = createMemberRevocations(await loadRevocations(store))
    await createRevocationSaver({ store, clock, revocations, log }).start(signal)
    const coordinators = await loadKnownCoordinators(store, log)
    const configured = [this.coordinator.address]
    const listenChallenge = async () => this.#challengeServer(machine)
    const credentials = createWorkerCredentials(
      { store, clock, random: machine.random.fork(), log, dial: this.#dialFrom(machine), listenChallenge },
      {
        nodeId: machine.nodeId,
        role: 'worker',
        dnsNames: () => [],
        ipAddresses: () => [hostOf(machine.address)],
        coordinatorAddresses: configured,
        knownCoordinators: () => coordinators.addresses(),
        ...(machine.token !== undefined && { join: { token: machine.token } }),
        onWaiting: (waiting) => {
          if (waiting.type === 'pending') machine.shown = waiting.fingerprint
        },
      },
    )
    await credentials.start(signal)
    const identity = machine.identify(credentials, revocations, { clock, chains: this.#chains })
    const seeds = [...configured, ...coordinators.addresses()]
    await awaitAdmission({ clock, peers, credentials }, seeds, signal)
    const gossip = await machine.joinGossip(place, identity, seeds, (peer) => this.#serialOf(machine, peer))
    const ask: AskCoordinator = async (method, params) => {
      if (!this.authority || !peers.get(COORDINATOR)) throw new Error('the coordinator is unreachable')
      const { ca, bans, log: revocationLog, recovery } = this.authority
      if (method === 'recall_revocations') {
        return recallRevocations({ ca, bans, recovery, log }, (params as { records: string[] }).records)
      }
      return revocationLog.after((params as { known: number }).known, 1_000)
    }
    for (const component of [
      createKnownPeers({ store, membership: gossip, peers, log }),
      revocations.follow(gossip, createRevocationSource({ store, clock, log, ask })),
      coordinators.follow(gossip),
      createCaFollower({ membership: gossip, credentials }),
    ]) {
      await component.start(signal)
    }
    await this.deployments.startAgent({ machine, store, clock, gossip, identity })
  }

  /** Whether both sides of a handshake accept each other. A coordinator notifies a worker that it rejects. */
  #admits(a: Machine, b: Machine): boolean {
    for (const [node, peer] of [
      [a, b],
      [b, a],
    ] as const) {
      if (node.accepts(peer)) continue
      if (node === this.coordinator)
        peer.identity?.credentials.notAccepted({ reason: 'the certificate is not accepted' })
      return false
    }
    return true
  }

  /** Returns the serial of the peer certificate on a machine's channel to a node. */
  #serialOf({ name }: Machine, peer: NodeId): string | undefined {
    return this.machines.get(this.#reached(name, peer) ?? '')?.identity?.credentials.certificate().serial
  }

  /** Returns the name of the machine at the other end of a channel to a node. */
  #reached(from: string, to: NodeId): string | undefined {
    return this.machine(from).nodeId === to ? from : this.network.nodeOf(from).peers.get(to)?.peerNode.name
  }

  #dialFrom(machine: Machine): EnrolmentDial {
    return async (address, options) => {
      const { coordinator, authority, network } = this
      const isThrough = coordinator.address === address && network.carries(machine.name, COORDINATOR)
      if (!isThrough || !authority || !coordinator.identity) throw new Error(`${address} does not respond`)
      const { enrolment } = authority
      const remote = { isUp: true, remoteAddress: hostOf(machine.address) }
      const identity = coordinator.identity.credentials
      return openSession({ enrolment, identity, network: remote, requests: [], underWay: 0 }, address, options)
    }
  }

  #challengeServer(machine: Machine) {
    return {
      port: 8802,
      answer: (challenge: string, answer: string) =>
        void this.#challenges.set(hostOf(machine.address), { challenge, answer }),
      close: async () => {},
    }
  }

  #newAddress(): string {
    const number = ++this.#addresses
    return `10.1.${number >> 8}.${number & 255}:8001`
  }
}

function hostOf(address: string): string {
  return address.slice(0, address.indexOf(':'))
}
