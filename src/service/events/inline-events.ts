import type { Random } from '../../base/random.ts'
import type { SecretMask } from '../../base/secrets/secret-mask.ts'
import { readResult } from '../../rpc/index.ts'
import type { ServiceEvent } from '../sdk/service-events.ts'
import { checkedHandler } from './event-handler.ts'
import type { EventHub } from './event-hub.ts'
import { causeOf, handleFor } from './event-cause.ts'
import type { LifecycleEvents, MethodSubscribeOptions } from './lifecycle-events.ts'
import type { SubscriptionEnd } from './subscribers.ts'

/** The event API of a service that runs in the node's process. */
export class InlineEvents implements LifecycleEvents {
  readonly #hub: EventHub
  readonly #random: Random
  readonly #service: string
  readonly #mask: SecretMask | undefined
  readonly #subscriptions = new Set<SubscriptionEnd>()

  /** @param mask applied to the errors of handlers, which the node logs */
  constructor(hub: EventHub, random: Random, service: string, mask?: SecretMask) {
    this.#hub = hub
    this.#random = random
    this.#service = service
    this.#mask = mask
  }

  publish(topic: string, data?: unknown): Promise<void> {
    return this.#hub.publish(this.#service, topic, data, causeOf(this.#random))
  }

  subscribe<Data>(
    pattern: string,
    handler: (data: Data, event: ServiceEvent) => void | Promise<void>,
    { delivery = 'balanced', data: schema, method, formerNames }: MethodSubscribeOptions<Data> = {},
  ): () => void {
    const handle = checkedHandler(handler, schema)
    const subscription = this.#hub.subscribe({
      service: this.#service,
      instance: this,
      pattern,
      delivery,
      method,
      formerNames,
      atOnce: 1,
      take: async ({ data, hops, spanId, ...event }) => {
        const value = readResult(event.topic, data)
        try {
          await handleFor({ ...event, hops, spanId }, () => handle(value, event))
        } catch (error) {
          throw this.#mask?.error(error) ?? error
        }
        return true
      },
    })
    this.#subscriptions.add(subscription)
    return () => {
      subscription.unsubscribe()
      this.#subscriptions.delete(subscription)
    }
  }

  /** Called when the service stops. Queued events are kept for the next instance. */
  close(): void {
    for (const subscription of this.#subscriptions) void subscription.leave()
    this.#subscriptions.clear()
  }
}
