import { messageOf, RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { EventMethod } from '../../base/services/scope.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { RawJson } from '../../rpc/index.ts'
import { openSpan, type SpanListener } from '../calls/call-span.ts'
import type { ServiceEvent, SubscribeOptions } from '../sdk/service-events.ts'
import { HANDLER_FAILED } from './event-methods.ts'
import { EventQueue } from './event-queue.ts'
import { checkPattern, matchesTopic } from './event-topic.ts'
import type { LostEvents } from './lost-events.ts'

/** Maximum number of patterns per service. The number is limited because patterns are sent in the node's gossip record. */
const PATTERNS_MAX = 32
/** Maximum number of subscriptions of all services on this node. */
const SUBSCRIPTIONS_MAX = 4_096
/** How long events are queued for a service that is restarting or being updated. */
const ABSENCE_MS_MAX = 5 * 60_000

const HANDLER_ERROR = new RpcError('P2P_RPC_SERVICE_FAILED', 'The event handler failed')

/** An event in transit. Its data stays serialised until a subscriber parses it. */
export interface PublishedEvent extends ServiceEvent {
  readonly data: RawJson
  /** Number of calls and events in the chain that led to this event. */
  readonly hops: number
  /** The publisher's span or, once the event is delivered, that of its handler. */
  readonly spanId?: string | undefined
}

export interface ServiceSubscription {
  readonly service: string
  /** Identifies the instance. Each instance of a service has its own subscriptions. */
  readonly instance: object
  readonly pattern: string
  readonly delivery: NonNullable<SubscribeOptions['delivery']>
  /** Set if the subscription queues this method of the service, because of its option `on`. */
  readonly method?: string | undefined
  /** Those of that method. */
  readonly formerNames?: readonly string[] | undefined
  /** Maximum number of events handled concurrently. Events are delivered in order. */
  readonly atOnce: number
  /**
   * Handles one event. Errors are only logged.
   * @returns false if the instance is exiting and has not started on the event, and `failed` if it has logged the handler's error
   */
  take(event: PublishedEvent): Promise<boolean | typeof HANDLER_FAILED>
}

/** The two ways to close a subscription. */
export interface SubscriptionEnd {
  /** Cancels the subscription and drops its queued events. */
  unsubscribe(): void
  /** Called when the instance exits. Queued events go to the next instance. Resolves when no event is being handled. */
  leave(): Promise<void>
}

interface Waiting {
  readonly event: PublishedEvent
  /** Sequence number among all events on this node. */
  readonly number: number
}

interface Subscriber {
  subscription: ServiceSubscription
  /** The same for the subscribers that run the same handler in different instances. */
  readonly handler: string
  readonly queue: EventQueue<Waiting>
  /** Sequence number of the first event that the subscriber could receive. */
  readonly since: number
  /** Timer that runs while a replacement instance is expected. If the timer fires, the queued events are dropped. */
  absence: Timer | undefined
}

export interface SubscribersNeeds {
  clock: Clock
  random: Random
  log: Logger
  spans?: SpanListener | undefined
  lost: LostEvents
  /** Called when the subscriptions change, because they are part of this node's gossip record. */
  onChange(): void
}

/** The subscriptions of local services, and their queued events. */
export class Subscribers {
  readonly #needs: SubscribersNeeds
  readonly #all = new Set<Subscriber>()
  #events = 0
  #rotation = 0

  constructor(needs: SubscribersNeeds) {
    this.#needs = needs
  }

  /**
   * Returns a service's patterns for the node's gossip record. A pattern has the prefix `all:` if its events go to every instance.
   * @param isExpected whether to include patterns whose events are being queued during a restart
   */
  patternsOf(service: string, isExpected = false): string[] {
    const own = [...this.#all].filter(({ subscription }) => subscription.service === service)
    const current = own.filter(({ absence }) => !absence)
    const absent = own.filter(({ absence }) => absence)
    const recipients = isExpected ? [...current, ...absent] : current
    const forms = new Set(recipients.map(({ subscription }) => recordForm(subscription)))
    return [...forms].slice(0, PATTERNS_MAX).sort()
  }

  /** Returns the methods with `on` that a service's running instances have. */
  eventMethodsOf(service: string): EventMethod[] {
    const found = new Map<string, EventMethod>()
    for (const { subscription, absence } of this.#all) {
      const { pattern, method, formerNames } = subscription
      if (subscription.service === service && method !== undefined && !absence)
        found.set(`${method} ${pattern}`, {
          pattern,
          method: `${service}/${method}`,
          ...(formerNames && { formerNames }),
        })
    }
    return [...found.values()]
  }

  /** @throws {RpcError} P2P_RPC_INVALID_PARAMS if the pattern is invalid; P2P_RPC_OVERLOADED if there are too many subscriptions */
  subscribe(subscription: ServiceSubscription): SubscriptionEnd {
    const { service, pattern } = subscription
    checkPattern(pattern)
    const patterns = this.patternsOf(service)
    const isTooMuch = patterns.length >= PATTERNS_MAX && !patterns.includes(recordForm(subscription))
    if (isTooMuch || this.#all.size >= SUBSCRIPTIONS_MAX) throw tooMany(service)
    const handler = this.#handlerOf(subscription)
    const subscriber = this.#takenOver(subscription, handler) ?? this.#added(subscription, handler)
    this.#needs.onChange()
    return {
      unsubscribe: () => {
        if (!this.#all.delete(subscriber)) return
        void subscriber.queue.pause()
        subscriber.queue.takeOut()
        this.#needs.onChange()
      },
      leave: () => (subscriber.subscription === subscription ? this.#leave(subscriber) : Promise.resolve()),
    }
  }

  /**
   * Returns the services with a balanced subscription to this topic.
   * @param isAway true to select restarting services, false to select running services
   */
  balanced(topic: string, isAway: boolean): string[] {
    return [...this.#all]
      .filter(({ subscription, absence }) => (absence !== undefined) === isAway && subscription.delivery === 'balanced')
      .filter(({ subscription }) => matchesTopic(subscription.pattern, topic))
      .map(({ subscription }) => subscription.service)
  }

  /**
   * @param balanced services whose matching handlers should each receive the event in one local instance
   * @param admits whether a subscription may have the event
   * @returns the number of subscribers that receive it
   */
  deliver(
    event: PublishedEvent,
    balanced: ReadonlySet<unknown>,
    admits: (subscription: ServiceSubscription) => boolean,
  ): number {
    const waiting = { event, number: this.#events++ }
    const turns = new Map<string, Subscriber[]>()
    let delivered = 0
    for (const subscriber of this.#all) {
      const { service, pattern, delivery, method } = subscriber.subscription
      if (!matchesTopic(pattern, event.topic) || !admits(subscriber.subscription)) continue

      // A method has one subscription for each of its patterns, and gets an event through only one of them.
      const turn = method === undefined ? subscriber.handler : `${service}/${method}`
      if (delivery === 'all') delivered += this.#push(subscriber, waiting)
      else if (balanced.has(service)) turns.set(turn, [...(turns.get(turn) ?? []), subscriber])
    }

    // During an update that renames a method, only the new instances get its events.
    for (const { subscription } of [...turns.values()].flat())
      for (const name of subscription.formerNames ?? []) turns.delete(`${subscription.service}/${name}`)
    for (const instances of turns.values()) delivered += this.#push(this.#pick(instances, this.#rotation), waiting)
    if (turns.size > 0) this.#rotation++
    return delivered
  }

  /** Called when the node stops. Drops the events that are waiting for a replacement instance. */
  stop(): void {
    for (const subscriber of this.#all) if (subscriber.absence) this.#giveUp(subscriber, 'node is stopping')
  }

  /** An instance's handlers for one pattern are told apart by the order in which they subscribe. */
  #handlerOf({ service, instance, pattern, delivery }: ServiceSubscription): string {
    const own = [...this.#all].filter(({ subscription, absence }) => subscription.instance === instance && !absence)
    const taken = new Set(own.map(({ handler }) => handler))
    for (let position = 0; ; position++) {
      const handler = `${service} ${delivery} ${pattern} ${position}`
      if (!taken.has(handler)) return handler
    }
  }

  #added(subscription: ServiceSubscription, handler: string): Subscriber {
    const publisherOf = ({ event }: Waiting): string => event.from.nodeId
    const queue = new EventQueue<Waiting>(subscription.atOnce, this.#handTo(subscription), publisherOf)
    const subscriber: Subscriber = { subscription, handler, queue, since: this.#events, absence: undefined }
    this.#all.add(subscriber)
    return subscriber
  }

  /** Transfers the subscription and queued events of an exited instance to its replacement. */
  #takenOver(subscription: ServiceSubscription, handler: string): Subscriber | undefined {
    const subscriber = this.#subscribersOf(handler).find(({ absence }) => absence !== undefined)
    if (!subscriber) return undefined
    subscriber.absence?.cancel()
    subscriber.absence = undefined
    subscriber.subscription = subscription
    subscriber.queue.resume(this.#handTo(subscription))
    return subscriber
  }

  #subscribersOf(handler: string): Subscriber[] {
    return [...this.#all].filter((subscriber) => subscriber.handler === handler)
  }

  async #leave(subscriber: Subscriber): Promise<void> {
    const { handler, queue } = subscriber
    if (!this.#all.has(subscriber) || subscriber.absence) return
    const hasOthers = this.#subscribersOf(handler).length > 1
    if (hasOthers) this.#all.delete(subscriber)
    else {
      const reason = `service did not restart within ${ABSENCE_MS_MAX / 60_000} minutes`
      subscriber.absence = this.#needs.clock.after(ABSENCE_MS_MAX, () => this.#giveUp(subscriber, reason))
    }
    const idle = queue.pause()
    this.#needs.onChange()
    await idle
    if (hasOthers) for (const waiting of queue.takeOut()) this.#handOn(subscriber, waiting)
  }

  #handOn({ subscription, handler }: Subscriber, waiting: Waiting): void {
    const others = this.#subscribersOf(handler)
    if (subscription.delivery === 'balanced' && others.length > 0)
      this.#push(this.#pick(others, this.#rotation++), waiting)
    // The other instances already received the event, unless they subscribed after it was published.
    else for (const other of others.filter(({ since }) => since > waiting.number)) this.#push(other, waiting)
  }

  #giveUp(subscriber: Subscriber, reason: string): void {
    subscriber.absence?.cancel()
    this.#all.delete(subscriber)
    this.#needs.lost.add(subscriber.subscription.service, reason, subscriber.queue.takeOut().length)
  }

  /** Picks an instance round-robin. An exited instance is chosen only if no instance is running. */
  #pick(instances: readonly Subscriber[], turn: number): Subscriber {
    const current = instances.filter(({ absence }) => absence === undefined)
    const choice = current.length > 0 ? current : instances
    return choice[turn % choice.length] as Subscriber
  }

  /** @returns 1 if no event was dropped, otherwise 0 */
  #push({ subscription, queue }: Subscriber, waiting: Waiting): number {
    if (!queue.push(waiting)) return 1
    this.#needs.lost.add(subscription.service, 'subscriber queue is full', 1)
    return 0
  }

  #handTo(subscription: ServiceSubscription): (waiting: Waiting) => Promise<boolean> {
    return async ({ event }) => {
      const { service } = subscription
      const { topic, from, traceId, spanId: parentSpanId } = event
      const caller = { kind: 'publisher', service: from.service } as const
      const span = openSpan(this.#needs, { kind: 'event', service, method: topic, caller, traceId, parentSpanId })

      try {
        const outcome = await subscription.take(span ? { ...event, spanId: span.spanId } : event)
        if (outcome === false) return false

        span?.end(outcome === HANDLER_FAILED ? HANDLER_ERROR : undefined)
        return true
      } catch (error) {
        span?.end(error)
        const fields = { service, topic, traceId, reason: messageOf(error), error }
        this.#needs.log.warning('Event handler failed', fields)
        return true
      }
    }
  }
}

/** In a node's gossip record, this prefix marks the patterns whose events go to every instance. */
export const ALL = 'all:'

function recordForm({ pattern, delivery }: ServiceSubscription): string {
  return delivery === 'all' ? `${ALL}${pattern}` : pattern
}

function tooMany(service: string): RpcError {
  const message = `Service ${service} has too many subscriptions (the limit is ${PATTERNS_MAX} patterns). Use a wildcard pattern, such as orders.*, to cover several topics`
  return new RpcError('P2P_RPC_OVERLOADED', message, { service })
}

/** Returns the pattern of a subscription as a gossip record lists it, without the mark for its delivery. */
export function topicPatternOf(form: string): string {
  return form.startsWith(ALL) ? form.slice(ALL.length) : form
}
