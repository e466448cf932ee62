import { AssertionError } from '../base/assert.ts'
import { silentLogger } from '../base/logging/log.ts'
import type { NodeId, NodeRole } from '../base/cluster/identity.ts'
import type { MemberEvent, MemberStatus, NodeRecord } from '../base/cluster/member.ts'
import type { Random } from '../base/random.ts'
import { VERSION } from '../base/version.ts'
import { Gossip } from '../network/index.ts'
import type { ServiceProxy } from '../service/sdk/index.ts'
import { SimulatedClock } from './simulated-clock.ts'
import { LAN_CONDITIONS, type NetworkConditions, SimulatedNetwork } from './simulated-network.ts'
import { SimulatedRandom } from './simulated-random.ts'
import { type ServicesOf, type SimulatedServices, startServices } from './simulated-services.ts'
import { shareRecords, simulatedSigner, simulatedVerifier } from './simulated-signature.ts'

export interface SimulatedClusterOptions {
  /** Number of nodes. `n0` is the coordinator; the rest are workers configured with its address. */
  nodes: number
  /** Number of coordinators, starting with `n0`. If there are several, they start as standbys, and the test publishes the terms. @default 1 */
  coordinators?: number
  /** Seed of the random source. The same seed reproduces the same simulation. */
  seed: number
  conditions?: Partial<NetworkConditions>
  /** Nodes start at random moments within this time. */
  startWithinMs?: number
  /** Services of each node. */
  services?: ServicesOf
  /** Number of dummy services listed in each node record to give it a realistic size. They do not run. */
  exampleServices?: number
  /** Starts all nodes at once with full membership, because joining thousands of nodes would be slow. */
  isEstablished?: boolean
}

/** A change in a node's status, as observed by another node. */
export interface ObservedChange {
  atMs: number
  observer: NodeId
  target: NodeId
  status: MemberStatus
  previous: MemberStatus | undefined
}

/** Default limit on the members that a node tracks. It is raised for larger clusters. */
const MEMBERS_MAX = 4_096

const NAMES_SHOWN = 8
/** Maximum duration of a graceful shutdown: one second for gossip and ten for services. */
const STOP_MS_MAX = 15_000
/** Default time limit for waiting on a promise. It is longer than the call timeout. */
const SETTLED_MS_MAX = 60_000

/** How long a node may still be declared dead after a fault has been cleared. */
const RECOVERY_MS = 30_000

interface SimulatedNode {
  nodeId: NodeId
  role: NodeRole
  address: string
  gossip: Gossip | undefined
  servicesOf: ServicesOf | undefined
  services: SimulatedServices | undefined
  random: SimulatedRandom
  /** The last time that a fault on this node or its links started or was cleared. */
  disturbedMs: number
  isStarved: boolean
  incarnations: Map<NodeId, number>
}

/** Many nodes running the production gossip in one process, in virtual time, over a simulated network. */
export function createSimulatedCluster(options: SimulatedClusterOptions): SimulatedCluster {
  return new SimulatedCluster(options)
}

/**
 * A simulated cluster that continuously checks two invariants: a majority never considers a reachable node dead, and incarnations never
 * decrease. Violations and timeouts are reported with the seed that reproduces them.
 */
export class SimulatedCluster {
  readonly seed: number
  readonly clock = new SimulatedClock()
  readonly network: SimulatedNetwork
  /** A random source for the test itself, so that its choices are reproducible from the seed. */
  readonly random: Random
  /** Every status change that any node saw. */
  readonly changes: ObservedChange[] = []
  readonly #options: SimulatedClusterOptions
  readonly #nodes = new Map<NodeId, SimulatedNode>()
  readonly #broken: string[] = []
  readonly #shared = shareRecords()

  constructor(options: SimulatedClusterOptions) {
    this.#options = options
    this.seed = options.seed
    const random = new SimulatedRandom(options.seed)
    this.random = random.fork()
    this.network = new SimulatedNetwork(this.clock, random.fork(), { ...LAN_CONDITIONS, ...options.conditions })
    for (let i = 0; i < options.nodes; i++) {
      const nodeId = `n${i}`
      const role = i < (options.coordinators ?? 1) ? 'coordinator' : 'worker'
      const address = `10.0.${i >> 8}.${i & 255}:8001`
      this.network.add({ cluster: 'sim', role, nodeId }, [address])
      this.#nodes.set(nodeId, {
        nodeId,
        role,
        address,
        gossip: undefined,
        servicesOf: options.services,
        services: undefined,
        random: random.fork(),
        disturbedMs: 0,
        isStarved: false,
        incarnations: new Map(),
      })
    }
  }

  get nodeIds(): NodeId[] {
    return [...this.#nodes.keys()]
  }

  /** The running nodes, excluding suspended ones. */
  get running(): NodeId[] {
    return this.nodeIds.filter((nodeId) => this.network.nodeOf(nodeId).host.state === 'running')
  }

  gossip(nodeId: NodeId): Gossip {
    const { gossip } = this.#node(nodeId)
    if (!gossip) throw new Error(`Node ${nodeId} is not running.`)
    return gossip
  }

  /** Starts all nodes. */
  async start(): Promise<void> {
    if (this.#options.isEstablished) {
      for (const nodeId of this.#nodes.keys()) this.boot(nodeId)
      const gossips = [...this.#nodes.values()].flatMap(({ gossip }) => gossip ?? [])
      const all = gossips.map((gossip) => gossip.acquaintance())
      for (const gossip of gossips) gossip.introduce(all)
      return
    }
    for (const nodeId of this.#nodes.keys()) {
      const withinMs = this.#options.startWithinMs ?? 1_000
      this.clock.after(this.random.float() * withinMs, () => this.boot(nodeId))
    }
    await this.run(this.#options.startWithinMs ?? 1_000)
  }

  /** Starts or restarts a node's process. */
  boot(nodeId: NodeId): void {
    const node = this.#node(nodeId)
    const peers = this.network.boot(nodeId)
    const { identity, host } = this.network.nodeOf(nodeId)
    const clock = host.clock()
    this.#disturb(nodeId)
    node.isStarved = false
    node.incarnations = new Map()
    const gossip = new Gossip(
      {
        peers,
        clock,
        random: node.random.fork(),
        log: silentLogger,
        signer: simulatedSigner(identity),
        verifier: simulatedVerifier,
        interfaces: () => [],
        shared: this.#shared,
      },
      {
        nodeId,
        role: node.role,
        cluster: identity.cluster,
        softwareVersion: VERSION,
        record: {
          addresses: [node.address],
          capacity: { cpus: 8, memoryBytes: 16 * 2 ** 30 },
          services: exampleRecords(this.#options.exampleServices ?? 0),
          ...(node.role === 'coordinator' && (this.#options.coordinators ?? 1) > 1 && { term: 0 }),
        },
        seeds: nodeId === 'n0' ? [] : [this.#node('n0').address],
        intervalMsMin: 5_000,
        intervalMsMax: 30_000,
        compressionEnabled: true,
        compressionThresholdBytes: 1_024,
        membersMax: Math.max(MEMBERS_MAX, 2 * this.#options.nodes),
      },
    )
    node.gossip = gossip
    gossip.onChange((event) => this.#onChange(node, gossip, event))
    // Startup does not block. A failure here is a bug and fails the test as an unhandled rejection.
    void gossip.start(new AbortController().signal)
    node.services =
      node.servicesOf && startServices({ gossip, peers, clock, random: node.random.fork() }, identity, node.servicesOf)
  }

  /** Stops a node gracefully and restarts it with different services, like one step of a rollout. */
  async deploy(nodeId: NodeId, services: ServicesOf): Promise<void> {
    this.#node(nodeId).servicesOf = services
    await this.leave(nodeId)
    this.boot(nodeId)
  }

  /** Returns a proxy that calls services from this node. Calls complete only as time advances; see {@link settled}. */
  proxy(nodeId: NodeId): ServiceProxy {
    const { services } = this.#node(nodeId)
    if (!services) throw new Error(`No services are running on node ${nodeId}.`)
    return services.proxy
  }

  /** Simulates SIGKILL. The node's connections are reset. */
  kill(nodeId: NodeId): void {
    this.#end(nodeId, 'killed')
  }

  /** Simulates a power loss. Peers are not notified. */
  crash(nodeId: NodeId): void {
    this.#end(nodeId, 'silent')
  }

  /** Stops the node gracefully: it announces its departure, finishes its calls and exits. */
  async leave(nodeId: NodeId): Promise<void> {
    const { gossip, services } = this.#node(nodeId)
    if (!gossip) return
    const stop = async (): Promise<void> => {
      await gossip.leave()
      await services?.stop()
      await gossip.stop()
    }
    await this.settled(stop(), STOP_MS_MAX)
    for (const channel of this.network.nodeOf(nodeId).peers.list()) channel.close('the node is stopping')
    this.kill(nodeId)
  }

  /** Simulates SIGSTOP, which suspends the node's process. */
  stop(nodeId: NodeId): void {
    this.network.stop(nodeId)
    this.#disturb(nodeId)
  }

  /** Simulates SIGCONT, which resumes the node's process. Also cancels {@link starve}. */
  resume(nodeId: NodeId): void {
    this.#disturb(nodeId)
    this.#node(nodeId).isStarved = false
    this.network.resume(nodeId)
  }

  /** Simulates CPU starvation: the process alternates between running for `runMs` and hanging for `hangMs`. */
  starve(nodeId: NodeId, { runMs, hangMs }: { runMs: number; hangMs: number }): void {
    const node = this.#node(nodeId)
    const { host } = this.network.nodeOf(nodeId)
    const { life } = host
    const inTurns = (isHanging: boolean): void => {
      if (!node.isStarved || host.life !== life) return
      this.#disturb(nodeId)
      if (isHanging) host.stop()
      else host.resume()
      this.clock.after(isHanging ? hangMs : runMs, () => inTurns(!isHanging))
    }
    node.isStarved = true
    inTurns(true)
  }

  partition(groups: readonly (readonly NodeId[])[]): void {
    for (const nodeId of groups.flat()) this.#disturb(nodeId)
    this.network.partition(groups)
  }

  /** Blocks one direction only. */
  block(from: NodeId, to: NodeId): void {
    for (const nodeId of [from, to]) this.#disturb(nodeId)
    this.network.block(from, to)
  }

  /** Puts the node behind NAT: it can dial but cannot be dialled. Two such nodes communicate through a relay. */
  hide(nodeId: NodeId): void {
    this.network.hide(nodeId)
  }

  /** Limits the bandwidth of the node's link in each direction. `Infinity` removes the limit. */
  limit(nodeId: NodeId, bitsPerSecond: number): void {
    this.network.limit(nodeId, bitsPerSecond)
  }

  heal(): void {
    this.network.heal()
    for (const nodeId of this.running) this.#disturb(nodeId)
  }

  async run(durationMs: number): Promise<void> {
    await this.clock.run(durationMs)
    this.#assertUnbroken()
  }

  /**
   * Advances time until the condition is true. @returns the elapsed time
   * @throws {AssertionError} with the seed, on timeout or if an invariant is violated
   */
  async runUntil(what: string, condition: () => boolean, withinMs: number): Promise<number> {
    const startMs = this.clock.nowMs()
    const holds = await this.clock.runUntil(() => this.#broken.length > 0 || condition(), withinMs)
    this.#assertUnbroken()
    if (!holds) this.fail(`timed out after ${withinMs} ms waiting for: ${what}`)
    return this.clock.nowMs() - startMs
  }

  /**
   * Advances time until the promise settles. @returns its value
   * @throws {AssertionError} with the seed, on timeout or if an invariant is violated
   */
  async settled<Settling extends Promise<unknown>>(
    promise: Settling,
    withinMs = SETTLED_MS_MAX,
  ): Promise<Awaited<Settling>> {
    let isSettled = false
    const settle = (): void => {
      isSettled = true
    }
    promise.then(settle, settle)
    await this.runUntil('a promise settled', () => isSettled, withinMs)
    return await promise
  }

  /** Returns the status of `target` as seen by `observer`. */
  statusOf(observer: NodeId, target: NodeId): MemberStatus | undefined {
    return this.gossip(observer).get(target)?.status
  }

  /** Whether every other running node sees `target` in one of these states. */
  allSee(target: NodeId, ...statuses: MemberStatus[]): boolean {
    return this.running
      .filter((observer) => observer !== target)
      .every((observer) => statuses.includes(this.statusOf(observer, target) as MemberStatus))
  }

  /** Whether all running nodes have the same view, and that view lists exactly the running nodes as alive. */
  isConverged(): boolean {
    const { running } = this
    const gossips = running.map((nodeId) => this.gossip(nodeId))
    const [first] = gossips
    if (!first) return true
    const hash = first.viewHash()
    if (gossips.some((gossip) => gossip.viewHash() !== hash || gossip.stats().suspects > 0)) return false
    const alive = first.members().flatMap(({ record, status }) => (status === 'alive' ? [record.nodeId] : []))
    return alive.toSorted().join() === running.toSorted().join()
  }

  /** Describes the nodes' views for a failure message, with one line per distinct view. */
  describe(): string {
    const observers = new Map<string, NodeId[]>()
    for (const observer of this.running) {
      const members = this.gossip(observer).members()
      const others = members.filter(({ record, status }) => status !== 'alive' || !this.#isNewest(record))
      const alive = members.length - others.length
      const text = others.map((m) => `${m.record.nodeId}=${m.status}@${m.incarnation}/${m.record.recordVersion}`)
      const view = [`${alive} alive`, ...text].join(' ')
      observers.set(view, [...(observers.get(view) ?? []), observer])
    }
    return [...observers].map(([view, nodeIds]) => `${formatList(nodeIds)}: ${view}`).join('\n')
  }

  fail(message: string): never {
    const atS = (this.clock.nowMs() / 1_000).toFixed(1)
    throw new AssertionError(`Simulation with seed ${this.seed}, at ${atS} s: ${message}\n${this.describe()}`)
  }

  #onChange(node: SimulatedNode, gossip: Gossip, { member, previous }: MemberEvent): void {
    // Ignore events from an earlier process of this node.
    if (node.gossip !== gossip) return
    const target = member.record.nodeId
    const known = node.incarnations.get(target) ?? 0
    if (member.incarnation < known) this.#broken.push(`${node.nodeId} lowered the incarnation of ${target}`)
    node.incarnations.set(target, member.incarnation)
    if (member.status === previous) return
    const { nodeId: observer } = node
    this.changes.push({ atMs: this.clock.nowMs(), observer, target, status: member.status, previous })
    // Ignore a member that was already dead when this node first learnt of it, because this node did not declare it dead.
    if (member.status === 'dead' && previous !== undefined) this.#checkDeath(target)
  }

  #checkDeath(target: NodeId): void {
    const quietMs = this.clock.nowMs() - this.#node(target).disturbedMs
    const isRunning = this.network.nodeOf(target).host.state === 'running'
    if (!isRunning || quietMs < RECOVERY_MS || this.network.isCutOff(target)) return
    // Without a node that others can dial, nodes behind NAT cannot reach each other.
    if (this.running.every((nodeId) => this.network.isHidden(nodeId))) return
    const observers = this.running.filter((observer) => observer !== target)
    const accusers = observers.filter((observer) => this.statusOf(observer, target) === 'dead')
    if (accusers.length * 2 > observers.length) {
      this.#broken.push(`${target} is running and reachable, but is considered dead by ${accusers.join(', ')}`)
    }
  }

  #isNewest({ nodeId, recordVersion }: NodeRecord): boolean {
    return this.#node(nodeId).gossip?.self().record.recordVersion === recordVersion
  }

  #end(nodeId: NodeId, state: 'killed' | 'silent'): void {
    const node = this.#node(nodeId)
    this.network.kill(nodeId, state)
    node.gossip = undefined
    node.services = undefined
  }

  #disturb(nodeId: NodeId): void {
    this.#node(nodeId).disturbedMs = this.clock.nowMs()
  }

  #assertUnbroken(): void {
    if (this.#broken.length > 0) this.fail(this.#broken.join('; '))
  }

  #node(nodeId: NodeId): SimulatedNode {
    const node = this.#nodes.get(nodeId)
    if (!node) throw new Error(`The simulated cluster has no node ${nodeId}.`)
    return node
  }
}

/** Lists the first few node IDs, followed by the total number. */
function formatList(nodeIds: readonly NodeId[]): string {
  const shown = nodeIds.slice(0, NAMES_SHOWN).join(' ')
  return nodeIds.length > NAMES_SHOWN ? `${shown} … (${nodeIds.length})` : shown
}

function exampleRecords(count: number) {
  return Array.from({ length: count }, (_, i) => ({
    name: `service_${i}`,
    version: '1.2.3',
    description: 'Watches a folder and reports what changed in it.',
    health: 'healthy' as const,
    methods: ['list', 'report', 'watch', 'unwatch'],
  }))
}
