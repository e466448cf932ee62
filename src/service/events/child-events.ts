import { codeOf, messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import {
  type CallHeader,
  RawJson,
  readParams,
  type Reply,
  type RpcConnection,
  type ServedCall,
} from '../../rpc/index.ts'
import type { ServiceEvent } from '../sdk/service-events.ts'
import { checkedHandler, type EventHandler } from './event-handler.ts'
import { EVENT_METHOD, HANDLER_FAILED, PUBLISH_METHOD, SUBSCRIBE_METHOD, UNSUBSCRIBE_METHOD } from './event-methods.ts'
import { EventQueue } from './event-queue.ts'
import { causeOf, handleFor } from './event-cause.ts'
import { eventText } from './event-text.ts'
import { checkPattern, checkTopic } from './event-topic.ts'
import type { LifecycleEvents, MethodSubscribeOptions } from './lifecycle-events.ts'

const TIMEOUT_MS = 30_000

interface HandledEvent {
  readonly data: unknown
  readonly event: ServiceEvent
  readonly hops: number
  readonly spanId: string | undefined
  /** @param isTaken false to hand the event back to the node unhandled */
  readonly answer: (isTaken: boolean | typeof HANDLER_FAILED) => void
}

/** The event API of a service in its own process. The node does the actual publishing and delivery. */
export class ChildEvents implements LifecycleEvents {
  readonly #needs: { link: RpcConnection; clock: Clock; random: Random; log: Logger }
  readonly #queues = new Map<number, EventQueue<HandledEvent>>()
  #lastNumber = 0

  constructor(needs: { link: RpcConnection; clock: Clock; random: Random; log: Logger }) {
    this.#needs = needs
  }

  publish(topic: string, data?: unknown): Promise<void> {
    checkTopic(topic)
    // Validate here, so that the error's stack trace points to the publisher.
    const text = `{"topic":${JSON.stringify(topic)},"data":${eventText(topic, data)}}`
    return this.#send(PUBLISH_METHOD, new RawJson(text), causeOf(this.#needs.random))
  }

  subscribe<Data>(
    pattern: string,
    handler: (data: Data, event: ServiceEvent) => void | Promise<void>,
    { delivery = 'balanced', data, method, formerNames }: MethodSubscribeOptions<Data> = {},
  ): () => void {
    checkPattern(pattern)
    const number = ++this.#lastNumber
    const handle = checkedHandler(handler, data)
    const take = (handled: HandledEvent): Promise<boolean> => this.#handle(handled, handle)
    this.#queues.set(number, new EventQueue(1, take, ({ event }) => event.from.nodeId))
    void this.#send(SUBSCRIBE_METHOD, { number, pattern, delivery, method, formerNames }, causeOf(this.#needs.random))
    return () => {
      const queue = this.#queues.get(number)
      if (!queue) return
      void queue.pause()
      for (const { answer } of queue.takeOut()) answer(true)
      this.#queues.delete(number)
      void this.#send(UNSUBSCRIBE_METHOD, { number }, causeOf(this.#needs.random))
    }
  }

  /**
   * Handles an event for a subscription of this process.
   * @returns undefined for any other method
   */
  serve(method: string, params: RawJson | undefined, context: CallHeader, reply: Reply): ServedCall | undefined {
    if (method !== EVENT_METHOD) return undefined
    const { number, topic, from, data } = readParams(method, params ?? {}) as Record<string, unknown>
    const { traceId, spanId, subject, hops = 0 } = context
    const event = { topic, from, traceId, ...(subject && { subject }) } as ServiceEvent
    const answer: HandledEvent['answer'] = (isTaken) => reply.resolve(isTaken === true ? null : isTaken)
    const queue = this.#queues.get(number as number)
    // If the queue is full, an event is dropped. Delivery is at most once.
    if (queue) queue.push({ data, event, hops, spanId, answer })?.answer(true)
    else answer(false)
    return { cancel: () => {} }
  }

  /** Called when the service stops. Returns unhandled events to the node. */
  close(): void {
    for (const [number, queue] of this.#queues) {
      void this.#send(UNSUBSCRIBE_METHOD, { number, isLeaving: true }, causeOf(this.#needs.random))
      void queue.pause()
      for (const { answer } of queue.takeOut()) answer(false)
    }
    this.#queues.clear()
  }

  /** Never rejects. */
  async #handle({ data, event, hops, spanId, answer }: HandledEvent, handler: EventHandler): Promise<boolean> {
    try {
      await handleFor({ ...event, hops, spanId }, () => handler(data, event))
      answer(true)
    } catch (error) {
      const { topic, traceId } = event
      this.#needs.log.warning('Event handler failed', { topic, traceId, ...(spanId && { spanId }), error })
      answer(HANDLER_FAILED)
    }
    return true
  }

  /** A failure is logged, so the result need not be awaited. */
  #send(method: string, params: object, context: { traceId: string; hops: number }): Promise<void> {
    const deadlineMs = this.#needs.clock.nowMs() + TIMEOUT_MS
    const confirmed = this.#needs.link.call({ method, params, deadlineMs, context }).then(() => {})
    confirmed.catch((error: unknown) => {
      if (codeOf(error) === 'P2P_TRANSPORT_CHANNEL_CLOSED') return
      this.#needs.log.warning('Failed to send event request to node', { method, reason: messageOf(error) })
    })
    return confirmed
  }
}
