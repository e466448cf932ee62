import { serveAcme } from '../../api/index.ts'
import { assert } from '../../base/assert.ts'
import { toBase64Url } from '../../base/binary/bytes.ts'
import { getJson } from '../../base/store/control-store.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { Timer } from '../../base/time.ts'
import { checkExternalEtcd, findEtcd, holdPeerPort, peerPortProblem } from '../../storage/etcd/index.ts'
import { readStoredTargets } from '../../telemetry/coordinator/index.ts'
import { parseHostPort } from '../../transport/index.ts'
import { readOperatorFile, removeCoordinatorFiles, writeOperatorFile } from '../trust/state-files.ts'
import type { Actions, Handlers, CandidateReadiness } from './actions.ts'
import { type Group, requireControl } from './group.ts'
import { canLead, entryOf, type PeerAddress, type Roster, ROSTER_KEY, type SharedStoreKind } from './roster.ts'
import { settingDigests } from './shared-settings.ts'
import { ownStatus } from './status.ts'
import { connectToEtcd } from './stored-etcd-membership.ts'

/** The default peer port is the node's port plus this. */
const PEER_PORT_OFFSET = 100
const PEER_ADDRESSES_MAX = 4
/** The peer port is freed after this long, even if the leader that asked for it has failed. */
const HOLD_MS = 180_000

/** Performs the actions that other coordinators ask of this node, and keeps this node in line with the leader's roster. */
export class MemberActions {
  readonly #group: Group
  /** A roster that was requested before a `join` must not be applied after it. */
  readonly #queue = new SerialQueue()
  #held: { release: () => Promise<void>; timer: Timer } | undefined
  /** The roots and the URL for which the operator credential file was last written. */
  #operatorFileFor = ''

  constructor(group: Group) {
    this.#group = group
  }

  readonly handlers: Handlers = {
    inspect: ({ store }) => this.#queue.run(() => this.#inspect(store)),
    reach: ({ peers }) =>
      Promise.all(peers.map(async ({ host, port }) => (await peerPortProblem(this.#group, host, port)) ?? null)),
    release: () => this.#queue.run(() => this.#releasePort()).then(() => null),
    join: (params) => this.#queue.run(() => this.#join(params)).then(() => null),
    sync: async ({ bundles }, leader) => {
      await this.sync(leader)
      if (bundles) await this.#group.node.deployments.mirror.settled
      return null
    },
    status: () => ownStatus(this.#group),
    fetch: ({ digest }) => this.#group.node.deployments.fetchBundle(digest, this.#group.signal).then(() => null),
    roster: () => this.#roster(),
    operator: async ({ current }, caller) => {
      const { ca, tokenIssuer } = requireControl(this.#group).authority
      if (!canLead(entryOf(this.#group.leadership?.roster ?? [], caller))) {
        throw new RpcError('P2P_RPC_ACCESS_DENIED', `${caller} is not a standby`)
      }
      const { cluster, ca_certificate } = ca.trust
      return { cluster, ca_certificate, credential: await tokenIssuer.ensureOperatorCredential(current, caller) }
    },
    crl: async ({ issuer }) => toBase64Url(await requireControl(this.#group).authority.ca.crl(issuer)),
    acme: (call) => {
      const { node, signal } = this.#group
      const { acme } = requireControl(this.#group).authority.api
      assert(acme, 'the leader must run the ACME server')
      return serveAcme({ acme, audit: node.audit }, call, signal)
    },
  }

  /** Fetches the leader's roster. A node that is no longer in it gives up its membership record and its coordinator's certificate. */
  sync(leader: NodeId): Promise<void> {
    const { participant, config, node, ask, log, files, leaderAlert } = this.#group
    return this.#queue.run(async () => {
      const response = participant.stored && !node.control.term ? await ask(leader, 'roster', {}) : null
      if (!response) return
      const entry = entryOf(response.roster, config.nodeId)
      if (response.alertTargets) await leaderAlert.noteTargets(entry ? response.alertTargets : [])
      if (!entry) {
        // The membership record goes last: while it exists, a node that is interrupted here repeats these steps.
        this.#operatorFileFor = ''
        await removeCoordinatorFiles(files, config.stateDirectory)
        await participant.discard()
        await participant.release('worker')
        log.info('Removed from the coordinators; continuing as a worker')
        if (node.identity.role === 'coordinator') node.trust.credentials.renewNow()
        return
      }
      await participant.noteRoster(response.roster)
      await participant.noteTokenKeys(node.gossip.get(leader)?.record.tokenKeys)
      await participant.updateCandidacy()
      if (node.identity.role !== 'coordinator') return
      node.deployments.mirror.want(response.bundles)
      if (canLead(entry)) await this.#writeOperatorFile(leader)
    })
  }

  async stop(): Promise<void> {
    await this.#queue.run(() => this.#releasePort())
  }

  async #roster(): Promise<Actions['roster'][1]> {
    const { plane, authority } = requireControl(this.#group)
    const { leadership } = this.#group
    // Members delete their etcd data in response, and that data may be newer than a restored state.
    if (authority.recovery.pendingSinceMs !== undefined && !leadership) return null
    // Read from etcd rather than from memory, so that a deposed leader cannot answer.
    const roster = leadership ? await getJson<Roster>(leadership.term.store, ROSTER_KEY) : []
    const alertTargets = leadership ? await readStoredTargets(leadership.term.store) : []
    return roster ? { roster, bundles: await plane.deployments.bundles(), alertTargets } : null
  }

  async #inspect(store: SharedStoreKind): Promise<CandidateReadiness> {
    const { config, clock } = this.#group
    const problems: string[] = []
    const attempt = <T>(check: () => Promise<T>): Promise<T | undefined> =>
      check().catch((error: unknown) => void problems.push(messageOf(error)))
    const etcdVersion = await attempt(() => this.#etcdVersion(store))
    const peers = store === 'etcd' ? await attempt(() => this.#openPeerPort()) : undefined
    return {
      settings: settingDigests(config),
      wallMs: clock.wallMs(),
      ...(etcdVersion !== undefined && { etcdVersion }),
      peers: peers ?? [],
      problems,
    }
  }

  async #etcdVersion(store: SharedStoreKind): Promise<string | undefined> {
    const { config } = this.#group
    if (store === 'etcd') return (await findEtcd(config.etcd.path)).version
    // The leader reports missing endpoints as a difference in the configuration.
    if (config.etcd.endpoints.length === 0) return undefined
    const client = connectToEtcd(this.#group, store, config)
    return checkExternalEtcd(client).finally(() => client.close())
  }

  async #openPeerPort(): Promise<PeerAddress[]> {
    const { config, node, participant, clock, leadership } = this.#group
    await this.#releasePort()
    // After an interrupted `add`, the member is already listening, and etcd has recorded its address.
    const own = entryOf(leadership?.roster ?? participant.stored?.roster ?? [], config.nodeId)?.peer
    if (own && participant.member) return [own]
    const port = config.etcd.peerPort ?? node.transport.address().port + PEER_PORT_OFFSET
    const release = await holdPeerPort(port, config.bindAddress)
    this.#held = { release, timer: clock.after(HOLD_MS, () => void this.#releasePort()) }
    const hosts = new Set(node.gossip.self().record.addresses.flatMap((one) => parseHostPort(one)?.host ?? []))
    return [...hosts].slice(0, PEER_ADDRESSES_MAX).map((host) => ({ host, port }))
  }

  async #releasePort(): Promise<void> {
    const held = this.#held
    this.#held = undefined
    held?.timer.cancel()
    await held?.release()
  }

  async #join({ seat: offered, member }: Actions['join'][0]): Promise<void> {
    const { participant, node } = this.#group
    if (node.control.term) throw new RpcError('P2P_CLUSTER_REFUSED', 'It is leading a cluster of its own')
    await this.#releasePort()
    // The membership record is stored first, so that a member that has a vote in etcd always starts again after a crash.
    await participant.take(offered)
    await participant.updateCandidacy()
    await participant.connect(offered.store, member)
  }

  async #writeOperatorFile(leader: NodeId): Promise<void> {
    const { node, config, files, ask } = this.#group
    const url = node.url()
    const desired = `${node.trust.credentials.trust().roots.join()} ${url}`
    if (desired === this.#operatorFileFor) return
    const current = (await readOperatorFile(files, config.stateDirectory))?.credential
    const content = await ask(leader, 'operator', current === undefined ? {} : { current })
    await writeOperatorFile(files, config.stateDirectory, { url, ...content })
    this.#operatorFileFor = desired
  }
}
