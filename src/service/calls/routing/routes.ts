import { didYouMean } from '../../../base/text/did-you-mean.ts'
import { NetworkError, type P2PError, RpcError } from '../../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../../base/cluster/identity.ts'
import {
  currentMethodsOf,
  isOnline,
  type Member,
  type Membership,
  type NodeRecord,
  type ServiceRecord,
} from '../../../base/cluster/member.ts'
import type { Peers } from '../../../base/cluster/peer.ts'
import { type Random, randomInt } from '../../../base/random.ts'
import type { Clock, Timer } from '../../../base/time.ts'
import { firstNames } from '../../../base/text/first-names.ts'
import type { ServiceDescription, ServiceDirectory } from '../../definition/descriptor.ts'
import { type CallRequest, type CallTarget, parseMethodName, type PeerRpc } from '../../../rpc/index.ts'
import { CircuitBreaker } from './circuit-breaker.ts'
import { isCallable, instanceRank } from './instance-rank.ts'
import { malformedMethod, unknownMethod } from '../../definition/missing-method.ts'
import { LATE_RECORD_MS_MAX, RECORD_MS_MAX, RESTART_MS_MAX } from './resilience.ts'
import { RetryBudget } from './retry-budget.ts'

const NODES_SHOWN_MAX = 20
/** Maximum number of services that have a retry budget. */
const BUDGETS_MAX = 1_024

export interface RoutesNeeds {
  clock: Clock
  random: Random
  membership: Membership
  peers: Pick<Peers, 'get'>
  remote: Pick<PeerRpc, 'inFlight'>
  directory: ServiceDirectory
}

/** An instance of a service on another node. */
export interface Candidate {
  readonly nodeId: NodeId
  readonly recordVersion: number
  readonly breaker: CircuitBreaker
}

/** The remote instances that can run a method. There is at least one, and all have the same rank. */
export interface Route {
  readonly candidates: readonly Candidate[]
  readonly isIdempotent: boolean
  /** Whether the candidates advertise the method and the caller did not name a node. */
  readonly isAdvertised: boolean
  readonly budget: RetryBudget
}

/** The parts of a call that decide where it may go. */
interface Attempted {
  readonly method: string
  readonly target: CallTarget
  readonly request: Pick<CallRequest, 'isToSibling'>
  /** Nodes on which the call has failed, each with the version of the gossip record that led there. */
  readonly tried: ReadonlyMap<NodeId, number> | undefined
}

/** Finds the instances that can run a call and picks one, or explains why none is available. */
export class Routes {
  readonly #needs: RoutesNeeds
  readonly #self: NodeIdentity
  /** Cached routes by target and method. Cleared when the membership changes. */
  readonly #known = new Map<CallTarget, Map<string, Route>>()
  /** The same for calls within a project, which also reach methods that are not public. */
  readonly #knownToSiblings = new Map<CallTarget, Map<string, Route>>()
  /**
   * Circuit breakers by node and method, so that one slow method does not block calls to other methods. A node's breakers are removed when it
   * dies or leaves.
   */
  readonly #breakers = new Map<NodeId, Map<string, CircuitBreaker>>()
  readonly #budgets = new Map<string, RetryBudget>()
  /** Services that were recently callable. Each maps to the time at which a membership change invalidated its routes. */
  readonly #recent = new Map<string, number>()
  #rotation = 0

  constructor(needs: RoutesNeeds, self: NodeIdentity) {
    this.#needs = needs
    this.#self = self
  }

  /** @returns a function that unsubscribes from membership changes */
  follow(): () => void {
    return this.#needs.membership.onChange(({ member }) => {
      // If a service moves off a healthy node, it soon appears on another node. If the node dies, its services are rescheduled much later.
      if (member.status === 'alive') this.#noteLost()
      this.#known.clear()
      this.#knownToSiblings.clear()
      if (member.status === 'dead' || member.status === 'left') this.#breakers.delete(member.record.nodeId)
    })
  }

  /** @throws {P2PError} if no instance can run the method */
  of({ method, target, request: { isToSibling = false } }: Attempted): Route {
    const cache = isToSibling ? this.#knownToSiblings : this.#known
    const known = cache.get(target)?.get(method)
    if (known) return known
    const parts = parseMethodName(method)
    if (!parts) throw malformedMethod(method)
    if (target === 'local' || target === this.#self.nodeId) throw this.notHere(method)
    const isChoice = target === undefined || target === 'remote' || target === 'coordinator' || target === 'worker'
    const advertised = isChoice ? this.#bestInstances(parts, target, isToSibling) : [this.#named(target, method)]
    const members = advertised.length > 0 ? advertised : this.#mayHave(parts.service, target)
    if (members.length === 0) throw this.#noRouteError(method, parts.service, target, isToSibling)
    const route: Route = {
      candidates: members.map(({ record }) => this.#candidate(record, parts)),
      isIdempotent: members.every(({ record }) => isIdempotent(record, parts.service, parts.method)),
      isAdvertised:
        isChoice && (advertised.length > 0 || members.every(({ record }) => isAwaited(record, parts.service))),
      budget: this.budgetOf(parts.service),
    }
    // Callers can pass any string as a node name. To bound the cache, store a route only if the method exists and the caller did not name a
    // node.
    if (isChoice && advertised.length > 0) remember(cache, target, method, route)
    return route
  }

  /** @returns undefined when no instance can run the method */
  ifAny(call: Attempted): Route | undefined {
    try {
      return this.of(call)
    } catch {
      return undefined
    }
  }

  #noteLost(): void {
    const nowMs = this.#needs.clock.nowMs()
    for (const [service, atMs] of this.#recent) if (nowMs - atMs >= RECORD_MS_MAX) this.#recent.delete(service)
    for (const routes of [...this.#known.values(), ...this.#knownToSiblings.values()]) {
      for (const method of routes.keys()) this.#recent.set(parseMethodName(method)?.service ?? '', nowMs)
    }
  }

  /** Whether the service was recently callable on other nodes. If so, it may be moving, and another node may be about to advertise it. */
  wasThere({ method }: Attempted): boolean {
    const atMs = this.#recent.get(parseMethodName(method)?.service ?? '')
    return atMs !== undefined && this.#needs.clock.nowMs() - atMs < RECORD_MS_MAX
  }

  /** Whether there is an untried node that can run the call. */
  hasOther(call: Attempted): boolean {
    return this.ifAny(call)?.candidates.some((candidate) => isUntried(candidate, call)) ?? false
  }

  /**
   * Waits for an untried node that can run the call. When a service moves, the old node may stop the service shortly before the new node's
   * gossip record arrives.
   * @param isHere whether this node can run the call now
   * @param hasLeft whether a node has said that it lacks the service. Gossip is late for as long as it contradicts that
   */
  hasOtherSoon(call: Attempted, deadlineMs: number, isHere: () => boolean, hasLeft: boolean): Promise<boolean> {
    const { clock, membership } = this.#needs
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const hasOther = (): boolean => isHere() || this.hasOther(call)
    const giveUpAfter = (waitMs: number): Timer =>
      clock.after(Math.max(0, Math.min(waitMs, deadlineMs - clock.nowMs())), () => resolve(hasOther()))
    let isLate = hasLeft && this.ifAny(call) !== undefined
    let limit = giveUpAfter(isLate ? LATE_RECORD_MS_MAX : RECORD_MS_MAX)
    const look = (): void => {
      if (hasOther()) resolve(true)
      else if (isLate && !this.ifAny(call)) {
        isLate = false
        limit.cancel()
        limit = giveUpAfter(RECORD_MS_MAX)
      }
    }
    const unsubscribe = membership.onChange(look)
    look()
    return promise.finally(() => {
      unsubscribe()
      limit.cancel()
    })
  }

  /** Whether the service accepts calls on another node. */
  isUp(service: string): boolean {
    return this.#instances(service).length > 0
  }

  /** Whether this node has the service, or any member lists it. */
  isKnown(service: string): boolean {
    const { directory, membership } = this.#needs
    if (directory.get(service)) return true
    return membership.members().some(({ record }) => record.services.some(({ name }) => name === service))
  }

  /** Returns how long to wait for the service's node to restart. Returns 0 if no node went down recently or the service is up elsewhere. */
  returnsWithinMs({ method, target }: Attempted): number {
    const { service = '' } = parseMethodName(method) ?? {}
    if (target !== undefined || this.isUp(service)) return 0
    const leftAtMs = Math.max(...this.#absentMembers(service).map(({ sinceMs }) => sinceMs))
    const leftMs = leftAtMs + RESTART_MS_MAX - this.#needs.clock.wallMs()
    return Math.max(0, Math.min(RESTART_MS_MAX, leftMs))
  }

  #candidate(
    { nodeId, recordVersion, services }: NodeRecord,
    { service, method }: { service: string; method: string },
  ): Candidate {
    const advertised = services.find(({ name }) => name === service)
    // Callers can pass any name. To bound memory, store no breaker for an unknown service, and share one breaker among unadvertised methods.
    if (!advertised) return { nodeId, recordVersion, breaker: new CircuitBreaker() }
    const key = methodsOf(advertised, true).includes(method) ? `${service}/${method}` : service
    let breakers = this.#breakers.get(nodeId)
    if (!breakers) this.#breakers.set(nodeId, (breakers = new Map<string, CircuitBreaker>()))
    let breaker = breakers.get(key)
    if (!breaker) breakers.set(key, (breaker = new CircuitBreaker()))
    return { nodeId, recordVersion, breaker }
  }

  /** Returns the retry budget of a service. */
  budgetOf(service: string): RetryBudget {
    const known = this.#budgets.get(service)
    if (known) return known
    if (this.#budgets.size >= BUDGETS_MAX) this.#budgets.clear()
    const budget = new RetryBudget(this.#needs.clock.nowMs())
    this.#budgets.set(service, budget)
    return budget
  }

  /** Picks two instances, one by round-robin and one at random. Returns whichever has fewer in-flight calls from this node. */
  choose({ candidates }: Route, call: Attempted): Candidate {
    const first = this.#rotation++ % candidates.length
    const step = candidates.length > 2 ? 1 + randomInt(this.#needs.random, candidates.length - 1) : 1
    const second = (first + step) % candidates.length
    const better = this.#lessBusy(candidates[first] as Candidate, candidates[second] as Candidate)
    const isNew = isUntried(better, call)
    if (isNew && better.breaker.isClosed) return better
    const nowMs = this.#needs.clock.nowMs()
    if (isNew && better.breaker.admits(nowMs)) return better
    const left = candidates.filter((candidate) => isUntried(candidate, call))
    const found = (left.length > 0 ? left : candidates).find(({ breaker }) => breaker.admits(nowMs))
    if (found) return found
    throw circuitOpen(call.method, candidates, nowMs)
  }

  #lessBusy(first: Candidate, second: Candidate): Candidate {
    if (first === second) return first
    const { remote } = this.#needs
    return remote.inFlight(second.nodeId) < remote.inFlight(first.nodeId) ? second : first
  }

  #bestInstances(
    { service, method }: { service: string; method: string },
    target: CallTarget,
    isToSibling: boolean,
  ): Member[] {
    const hasMethod = (advertised: ServiceRecord): boolean =>
      advertised.name === service && methodsOf(advertised, isToSibling).includes(method)
    const capable = this.#instances(service).filter(
      ({ record }) => isIn(record, target) && record.services.some(hasMethod),
    )
    return bestOf(capable, service)
  }

  /**
   * Returns the members whose gossip records were truncated. Any of these members may have the method, and the only way to find out is to try
   * the call.
   */
  #mayHave(service: string, target: CallTarget): Member[] {
    const capable = this.#liveMembers().filter(({ record }) => {
      const advertised = record.services.find(({ name }) => name === service)
      return (
        isIn(record, target) &&
        (advertised ? isCallable(advertised) && advertised.hasMoreMethods : record.hasMoreServices)
      )
    })
    return bestOf(capable, service)
  }

  /** Returns the other members on which the service accepts calls. */
  #instances(service: string): Member[] {
    return this.#liveMembers().filter(({ record }) =>
      record.services.some((advertised) => advertised.name === service && isCallable(advertised)),
    )
  }

  /** Returns the members that were running the service when they died or left. */
  #absentMembers(service: string): Member[] {
    return this.#needs.membership
      .members()
      .filter(
        ({ record, status }) =>
          (status === 'dead' || status === 'left') &&
          record.services.some((advertised) => advertised.name === service && isCallable(advertised)),
      )
  }

  #liveMembers(): Member[] {
    return this.#needs.membership
      .members()
      .filter((member) => member.record.nodeId !== this.#self.nodeId && isOnline(member))
  }

  #named(nodeId: NodeId, method: string): Member {
    const member = this.#needs.membership.get(nodeId)
    if (!member) {
      const known = this.#needs.membership.members().map(({ record }) => record.nodeId)
      const near = didYouMean(nodeId, known)
      const suggestion = near === undefined ? '' : `. Did you mean ${near}?`
      const message = `Unknown node ${nodeId}${suggestion || '.'} Known nodes: ${shown(known)}`
      throw new NetworkError('P2P_NETWORK_NODE_UNKNOWN', message, {
        node: nodeId,
        known: known.slice(0, NODES_SHOWN_MAX),
      })
    }
    // An open channel shows that the node is reachable, even if gossip reports it as gone.
    const isGone = member.status === 'dead' || member.status === 'left'
    if (isGone && !this.#needs.peers.get(nodeId)) {
      throw noInstance(`Cannot call ${method} on node ${nodeId}: its status is ${member.status}`, method)
    }
    return member
  }

  /** Returns the error that explains why this node cannot run the method. */
  notHere(method: string): P2PError {
    const { nodeId } = this.#self
    const service = this.#needs.directory.get(parseMethodName(method)?.service ?? '')
    if (service && service.status !== 'running') return noInstance(stateOf(service, nodeId), method)
    return unknownMethod(method, this.#localNames(), `node ${nodeId}`)
  }

  /** Returns the error for a service that was expected on this node but has not started. */
  notStarted(method: string): P2PError {
    const { service = '' } = parseMethodName(method) ?? {}
    if (this.#needs.directory.get(service)) return this.notHere(method)
    const message = `Service ${service} has not started on node ${this.#self.nodeId} yet. For details, run: p2p why ${service}`
    return noInstance(message, method)
  }

  #noRouteError(method: string, service: string, target: CallTarget, isToSibling: boolean): P2PError {
    const members = this.#needs.membership.members()
    const local = this.#needs.directory.get(service)
    const isUpSomewhere = this.#instances(service).length > 0 || local?.status === 'running'
    if (target === undefined && (isUpSomewhere || !this.isKnown(service))) {
      const all = [...this.#localNames(), ...members.flatMap(({ record }) => methodNames(record, isToSibling))]
      // A confined caller must not learn the methods of its neighbours.
      const names = isToSibling ? all.filter((name) => name.startsWith(`${service}/`)) : all
      return unknownMethod(method, [...new Set(names)], 'any node in the cluster', !local && !isToSibling)
    }
    const absent = target === undefined && !local ? this.#absentMembers(service) : []
    if (absent.length > 0) {
      const nodes = absent.map(
        ({ record, status }) => `${record.nodeId} ${status === 'left' ? 'was shut down' : 'is not responding'}`,
      )
      return noInstance(`Service ${service} is not running on any node: ${shown(nodes)}`, method)
    }
    const candidates = members.filter(
      ({ record }) => isIn(record, target) && (target !== 'remote' || record.nodeId !== this.#self.nodeId),
    )
    const where = candidates.map(({ record, status }) => `${record.nodeId} (${status})`)
    const targetText = target === undefined ? '' : ` (target ${target})`
    const why = local ? `. ${stateOf(local, this.#self.nodeId)}` : ''
    return noInstance(
      `No instance of service ${service} provides ${method}${targetText}. Nodes checked: ${shown(where)}${why}`,
      method,
    )
  }

  #localNames(): string[] {
    return this.#needs.directory
      .list()
      .filter(({ status }) => status === 'running')
      .flatMap(({ methods }) =>
        methods.filter(({ isPublic }) => isPublic).map(({ service, name }) => `${service}/${name}`),
      )
  }
}

/** A node that has published another record since it failed the call counts as untried, because the service may have returned to it. */
function isUntried({ nodeId, recordVersion }: Candidate, { tried }: Attempted): boolean {
  return tried?.get(nodeId) !== recordVersion
}

function bestOf(members: readonly Member[], service: string): Member[] {
  const best = Math.min(...members.map((member) => instanceRank(member, service)))
  return members.filter((member) => instanceRank(member, service) === best)
}

function isAwaited({ services }: NodeRecord, service: string): boolean {
  return services.some((advertised) => advertised.name === service && advertised.isAwaited === true)
}

function isIdempotent({ services }: NodeRecord, service: string, method: string): boolean {
  return services.some(({ name, idempotent }) => name === service && idempotent?.includes(method))
}

function circuitOpen(method: string, candidates: readonly Candidate[], nowMs: number): RpcError {
  const retryAfterMs = Math.ceil(
    Math.max(0, Math.min(...candidates.map(({ breaker }) => breaker.retryAtMs ?? nowMs)) - nowMs),
  )
  const nodes = shown(candidates.map(({ nodeId }) => nodeId))
  const message = `Circuit breaker open for ${method}: most of the recent calls on ${nodes} failed. Retry in ${retryAfterMs} ms`
  return new RpcError('P2P_RPC_CIRCUIT_OPEN', message, { method, retryAfterMs })
}

function isIn(record: NodeRecord, target: CallTarget): boolean {
  return target === undefined || target === 'remote' || record.role === target
}

/** Returns the methods that a caller on another node can reach. */
function methodsOf({ methods, privateMethods }: ServiceRecord, isToSibling: boolean): readonly string[] {
  return isToSibling && privateMethods ? [...methods, ...privateMethods] : methods
}

function methodNames({ services }: NodeRecord, isToSibling: boolean): string[] {
  return services.flatMap((service) =>
    currentMethodsOf({ ...service, methods: [...methodsOf(service, isToSibling)] }).map(
      (method) => `${service.name}/${method}`,
    ),
  )
}

function remember(cache: Map<CallTarget, Map<string, Route>>, target: CallTarget, method: string, route: Route): void {
  const routes = cache.get(target)
  if (routes) routes.set(method, route)
  else cache.set(target, new Map([[method, route]]))
}

function stateOf({ name, status, failure }: ServiceDescription, nodeId: NodeId): string {
  return `Service ${name} on node ${nodeId} is in state ${status}${failure === undefined ? '' : `: ${failure}`}`
}

function noInstance(message: string, method: string): RpcError {
  return new RpcError('P2P_RPC_NO_INSTANCE', message, { method })
}

function shown(names: readonly string[]): string {
  if (names.length === 0) return 'none'
  return firstNames(names, NODES_SHOWN_MAX)
}
