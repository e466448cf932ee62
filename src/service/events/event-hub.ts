import { isOnline } from '../../base/cluster/member.ts'
import {
  type EventMethod,
  mayHear,
  type ProjectScope,
  publicScope,
  type ServiceScope,
} from '../../base/services/scope.ts'
import { SCOPE } from '../../base/services/scope-schema.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Peers } from '../../base/cluster/peer.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { acceptsCalls, instanceRank } from '../calls/routing/instance-rank.ts'
import { type PeerRpc, RawJson, readParams, type ReceivedCall, type Reply, type ServedCall } from '../../rpc/index.ts'
import type { SpanListener } from '../calls/call-span.ts'
import { HOPS_MAX } from '../calls/dispatch/method-dispatcher.ts'
import type { DiallableMembership } from '../calls/routing/router.ts'
import { partyIn, serviceOf, type ServiceScopes } from '../calls/scopes/service-scopes.ts'
import { EVENT_METHOD } from './event-methods.ts'
import type { InheritedCause } from './event-cause.ts'
import { eventText } from './event-text.ts'
import { checkTopic, invokedMethods, matchesTopic } from './event-topic.ts'
import { LostEvents } from './lost-events.ts'
import { ALL, type PublishedEvent, Subscribers, type ServiceSubscription, type SubscriptionEnd } from './subscribers.ts'

/** Maximum number of unacknowledged events per node. Additional events are dropped. */
const EVENTS_IN_FLIGHT_MAX = 1_024
/** Rank penalty for an instance that is starting or stopping. */
const WAITING_RANK = 10
const TIMEOUT_MS = 10_000

export interface EventHubNeeds {
  clock: Clock
  random: Random
  log: Logger
  membership: Pick<DiallableMembership, 'members' | 'targetOf'>
  peers: Peers
  remote: PeerRpc
  /** Receives a span for each event that a subscriber handles. */
  spans?: SpanListener | undefined
  /** Absent if no service belongs to a project. */
  scopes?: Pick<ServiceScopes, 'of' | 'tasksOf'> | undefined
  /** Stores an event as one task for each of these methods. Resolves when they are durable. */
  queueEvent?: ((event: PublishedEvent, methods: readonly string[]) => Promise<void>) | undefined
  /** Called with the methods for which a service's event is being queued. */
  onQueue?: ((publisher: string, methods: readonly string[]) => void) | undefined
  /** Called when the subscriptions change, because they are part of this node's gossip record. */
  onChange(): void
}

/** An event, with what decides who gets it. */
interface Publication {
  event: PublishedEvent
  /** That of the publisher. */
  scope: ServiceScope | undefined
  /** The methods that have it as a task already, so that their subscriptions must not queue it again. */
  queued: readonly unknown[]
}

const CONFIRMED = Promise.resolve()

/** Event counts since the node started. */
export interface EventCounts {
  published: number
  /** Number delivered to local subscribers. */
  delivered: number
  /** Number dropped because a queue was full or a node was unreachable. */
  dropped: number
}

/** Delivers the events of this node's services to their subscribers, on this node and on others. */
export class EventHub {
  readonly #needs: EventHubNeeds
  readonly #nodeId: NodeId
  readonly #subscribers: Subscribers
  readonly #lost: LostEvents
  readonly #inFlight = new Map<NodeId, number>()
  #published = 0
  #delivered = 0
  #rotation = 0

  constructor(needs: EventHubNeeds, nodeId: NodeId) {
    this.#needs = needs
    this.#nodeId = nodeId
    this.#lost = new LostEvents(needs)
    this.#subscribers = new Subscribers({ ...needs, lost: this.#lost })
  }

  counts(): EventCounts {
    return { published: this.#published, delivered: this.#delivered, dropped: this.#lost.count }
  }

  /** @see Subscribers.patternsOf */
  patternsOf(service: string, isExpected = false): string[] {
    return this.#subscribers.patternsOf(service, isExpected)
  }

  /** @see Subscribers.eventMethodsOf */
  eventMethodsOf(service: string): EventMethod[] {
    return this.#subscribers.eventMethodsOf(service)
  }

  /** @throws {RpcError} P2P_RPC_INVALID_PARAMS if the pattern is invalid; P2P_RPC_OVERLOADED if there are too many subscriptions */
  subscribe(subscription: ServiceSubscription): SubscriptionEnd {
    return this.#subscribers.subscribe(subscription)
  }

  /** Logs the events that are lost because the node is stopping. */
  stop(): void {
    this.#subscribers.stop()
    this.#lost.report()
  }

  /**
   * @param data JSON, or a {@link RawJson}
   * @returns a promise that resolves when the event's tasks are stored. A failure is logged, so it need not be awaited
   * @throws {RpcError} P2P_RPC_INVALID_PARAMS if the topic is invalid or the data is too large or not JSON; P2P_RPC_TOO_MANY_HOPS
   */
  publish(service: string, topic: string, data: unknown, cause: InheritedCause): Promise<void> {
    checkTopic(topic)
    if (cause.hops > HOPS_MAX) {
      const message = `Cannot publish ${topic}: more than ${HOPS_MAX} chained events and calls. Check for services that trigger each other's events in a loop`
      throw new RpcError('P2P_RPC_TOO_MANY_HOPS', message, { topic })
    }
    const text = eventText(topic, data)
    const from = { nodeId: this.#nodeId, service }
    const event: PublishedEvent = { topic, from, ...cause, data: new RawJson(text) }

    const queued = this.#invokedBy(service, topic)
    this.distribute(event, this.#needs.scopes?.of(service), queued)
    return queued.length === 0 ? CONFIRMED : this.#queue(event, queued)
  }

  /**
   * Checks an event that is published only if its transaction commits, and counts it as a use of its methods.
   * @throws {RpcError} P2P_RPC_INVALID_PARAMS
   */
  announce(service: string, topic: string, data: RawJson): void {
    checkTopic(topic)
    eventText(topic, data)

    const methods = this.#invokedBy(service, topic)
    if (methods.length > 0) this.#needs.onQueue?.(service, methods)
  }

  /** Gives an event to its subscriptions. Its publisher may run on another node. @see Publication */
  distribute(event: PublishedEvent, scope: ProjectScope | undefined, queued: readonly string[]): void {
    const { topic } = event
    const publication: Publication = { event, scope, queued }
    this.#published++

    const balanced = new Set(this.#subscribers.balanced(topic, false))
    const elsewhere = this.#elsewhere(event, scope, balanced)
    const served = new Set([...elsewhere.values()].flat())
    for (const away of this.#subscribers.balanced(topic, true)) if (!served.has(away)) balanced.add(away)
    this.#deliver(publication, balanced)
    for (const [nodeId, services] of elsewhere) this.#send(nodeId, publication, services)
  }

  #invokedBy(service: string, topic: string): string[] {
    return invokedMethods(this.#needs.scopes?.tasksOf(service) ?? {}, service, topic)
  }

  #queue(event: PublishedEvent, methods: readonly string[]): Promise<void> {
    this.#needs.onQueue?.(event.from.service, methods)
    const stored = this.#needs.queueEvent?.(event, methods) ?? CONFIRMED
    stored.catch((error: unknown) => {
      const fields = { topic: event.topic, methods, traceId: event.traceId, reason: messageOf(error) }
      this.#needs.log.child(`Service.${event.from.service}`).error('Failed to store event for its methods', fields)
    })
    return stored
  }

  /** The rule is checked here as well as at the publisher, whose node may have an older plan or release. */
  #deliver({ event, scope, queued }: Publication, balanced: ReadonlySet<unknown>): void {
    this.#delivered += this.#subscribers.deliver(event, balanced, ({ service, method, formerNames = [] }) => {
      const isQueued = (name: string): boolean => queued.includes(`${service}/${name}`)
      if (method !== undefined && (isQueued(method) || formerNames.some(isQueued))) return false

      const own = this.#needs.scopes?.of(service)
      return mayHear(partyIn(own, event.from.service, scope), { service, scope: own })
    })
  }

  /**
   * Handles an event from another node.
   * @returns undefined for any other method
   * @throws {RpcError} P2P_RPC_INVALID_REQUEST
   */
  serve(
    method: string,
    params: RawJson | undefined,
    { caller, subject, traceId, parentSpanId, hops = 0 }: ReceivedCall,
    reply: Reply,
  ): ServedCall | undefined {
    if (method !== EVENT_METHOD || caller.kind !== 'node') return undefined
    this.#take(caller.nodeId, params ?? {}, { traceId, spanId: parentSpanId, subject, hops })
    reply.resolve(null)
    return { cancel: () => {} }
  }

  #take(nodeId: NodeId, params: unknown, cause: InheritedCause): void {
    const received = readParams(EVENT_METHOD, params) as Record<string, unknown>
    const { topic, service, scope, balanced, queued = [], data } = received
    if (
      typeof topic !== 'string' ||
      typeof service !== 'string' ||
      !isServiceName(service) ||
      !Array.isArray(balanced) ||
      !Array.isArray(queued) ||
      (scope !== undefined && !SCOPE.safeParse(scope).success)
    ) {
      throw new RpcError('P2P_RPC_INVALID_REQUEST', `${EVENT_METHOD}: malformed event from ${nodeId}`)
    }
    checkTopic(topic)
    const text = JSON.stringify(data) ?? 'null'
    const event: PublishedEvent = { topic, from: { nodeId, service }, ...cause, data: new RawJson(text) }
    this.#deliver({ event, scope: scope as ServiceScope | undefined, queued }, new Set(balanced as unknown[]))
  }

  /**
   * Returns the other nodes that must receive the event. With balanced delivery, one node is chosen per service, so each node is mapped to the
   * services that it was chosen for.
   */
  #elsewhere(
    { topic, from }: PublishedEvent,
    scope: ProjectScope | undefined,
    served: ReadonlySet<string>,
  ): Map<NodeId, string[]> {
    const publisher = { service: from.service, scope }
    const chosen = new Map<NodeId, string[]>()
    const choices = new Map<string, { quality: number; nodes: NodeId[] }>()
    for (const member of this.#needs.membership.members()) {
      const { nodeId, services } = member.record
      if (nodeId === this.#nodeId || !isOnline(member)) continue
      for (const { name, health, events, scope: stated } of services) {
        if (!events || !mayHear(publisher, partyIn(scope, name, stated))) continue
        const isForAll = events.some((form) => form.startsWith(ALL) && matchesTopic(form.slice(ALL.length), topic))
        if (isForAll && !chosen.has(nodeId)) chosen.set(nodeId, [])
        if (served.has(name) || !events.some((form) => matchesTopic(form, topic))) continue
        // Prefer nodes where the service is running. A node where it is starting or stopping would have to queue the event.
        const found = instanceRank(member, name) + (acceptsCalls(health) ? 0 : WAITING_RANK)
        const best = choices.get(name)
        if (best?.quality === found) best.nodes.push(nodeId)
        else if (!best || found < best.quality) choices.set(name, { quality: found, nodes: [nodeId] })
      }
    }
    for (const [service, { nodes }] of choices) {
      const nodeId = nodes[this.#rotation++ % nodes.length] as NodeId
      chosen.set(nodeId, [...(chosen.get(nodeId) ?? []), service])
    }
    return chosen
  }

  #send(nodeId: NodeId, publication: Publication, balanced: string[]): void {
    const { event, queued } = publication
    // An event is not lost to a service that has it as a task.
    const isKept = (service: string): boolean => queued.some((method) => serviceOf(String(method)) === service)
    const countAsLost = (reason: string): void => {
      if (balanced.length === 0 || !balanced.every(isKept)) this.#lost.add(nodeId, reason, 1)
    }

    const inFlight = this.#inFlight.get(nodeId) ?? 0
    if (inFlight >= EVENTS_IN_FLIGHT_MAX) {
      countAsLost('too many events in flight to the node')
      return
    }
    this.#inFlight.set(nodeId, inFlight + 1)
    this.#sendNow(nodeId, publication, balanced)
      .catch((error: unknown) => {
        countAsLost('node unreachable')
        const fields = { topic: event.topic, node: nodeId, reason: messageOf(error) }
        this.#needs.log.debug('Failed to deliver event to node', fields)
      })
      .finally(() => {
        const left = (this.#inFlight.get(nodeId) ?? 1) - 1
        if (left === 0) this.#inFlight.delete(nodeId)
        else this.#inFlight.set(nodeId, left)
      })
  }

  async #sendNow(nodeId: NodeId, { event, scope, queued }: Publication, balanced: string[]): Promise<void> {
    const { clock, peers, membership, remote } = this.#needs
    const deadlineMs = clock.nowMs() + TIMEOUT_MS
    const channel = peers.get(nodeId) ?? (await peers.open(membership.targetOf(nodeId) ?? { nodeId, addresses: [] }))
    const { topic, from, data, traceId, spanId, subject, hops } = event
    const head = JSON.stringify({
      topic,
      service: from.service,
      scope: scope && publicScope(scope),
      balanced,
      queued: queued.length > 0 ? queued : undefined,
    })
    const params = new RawJson(`${head.slice(0, -1)},"data":${data.text}}`)
    await remote.call(channel, {
      method: EVENT_METHOD,
      params,
      deadlineMs,
      context: { traceId, spanId, subject, hops },
      isOrdered: true,
      waitsForTransfer: true,
    })
  }
}
