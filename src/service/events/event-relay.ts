import { codeOf, RpcError } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import {
  type CallHeader,
  isMethodName,
  RawJson,
  readParams,
  type Reply,
  type RpcConnection,
  type ServedCall,
} from '../../rpc/index.ts'
import type { ActiveSubjects } from '../calls/dispatch/active-subjects.ts'
import { FORMER_NAMES_MAX, isNameList } from '../definition/former-names.ts'
import {
  EVENT_METHOD,
  GIVEN_BACK,
  HANDLER_FAILED,
  PUBLISH_METHOD,
  SUBSCRIBE_METHOD,
  UNSUBSCRIBE_METHOD,
} from './event-methods.ts'
import type { EventHub } from './event-hub.ts'
import type { SubscriptionEnd } from './subscribers.ts'

/** Maximum number of in-flight events per subscription of a process. The rest are queued in the node. */
const AT_ONCE = 64
/** Time limit for an event handler. */
export const EVENT_MS_MAX = 30_000

export interface EventRelayNeeds {
  hub: EventHub
  clock: Clock
  link: RpcConnection
  subjects: ActiveSubjects
  /** Notified while the process is handling an event. */
  silence: { followEvent(): { ended(): void } }
}

/** Relays events between the node and the process of one service. */
export class EventRelay {
  readonly #hub: EventHub
  readonly #clock: Clock
  readonly #link: RpcConnection
  readonly #subjects: ActiveSubjects
  readonly #silence: EventRelayNeeds['silence']
  readonly #service: string
  readonly #subscriptions = new Map<number, SubscriptionEnd>()

  constructor(needs: EventRelayNeeds, service: string) {
    this.#hub = needs.hub
    this.#clock = needs.clock
    this.#link = needs.link
    this.#subjects = needs.subjects
    this.#silence = needs.silence
    this.#service = service
  }

  /** @returns undefined if the method is not an event method */
  serve(method: string, params: RawJson | undefined, context: CallHeader, reply: Reply): ServedCall | undefined {
    if (method !== SUBSCRIBE_METHOD && method !== UNSUBSCRIBE_METHOD && method !== PUBLISH_METHOD) return undefined
    const provided = readParams(method, params ?? {}) as Record<string, unknown>
    if (method === PUBLISH_METHOD) return this.#publish(provided, context, reply)

    if (method === SUBSCRIBE_METHOD) this.#subscribe(provided)
    else if (provided.isLeaving) void this.#subscriptions.get(provided.number as number)?.leave()
    else this.#end(provided.number as number)
    reply.resolve(null)
    return { cancel: () => {} }
  }

  /** Stops delivering events to a process that is exiting. Resolves when no event is being handled. */
  async close(): Promise<void> {
    await Promise.all([...this.#subscriptions.values()].map((subscription) => subscription.leave()))
  }

  #publish({ topic, data }: Record<string, unknown>, context: CallHeader, reply: Reply): ServedCall {
    const { traceId, spanId, subject, hops = 0 } = context
    this.#hub.publish(this.#service, text(topic), data ?? null, { traceId, spanId, subject, hops }).then(
      () => reply.resolve(null),
      (error: unknown) => reply.reject(error),
    )
    return { cancel: () => {} }
  }

  #subscribe({ number, pattern, delivery, method, formerNames }: Record<string, unknown>): void {
    if (typeof number !== 'number' || this.#subscriptions.has(number)) {
      throw new RpcError('P2P_RPC_INVALID_PARAMS', `${SUBSCRIBE_METHOD} requires a unique subscription number`)
    }
    let isCutOff = false
    const subscription = this.#hub.subscribe({
      service: this.#service,
      instance: this,
      pattern: text(pattern),
      delivery: delivery === 'all' ? 'all' : 'balanced',
      method: typeof method === 'string' && isMethodName(method) ? method : undefined,
      formerNames: isNameList(formerNames) ? formerNames.slice(0, FORMER_NAMES_MAX) : undefined,
      atOnce: AT_ONCE,
      take: async ({ data, traceId, spanId, subject, hops, ...event }) => {
        const head = JSON.stringify({ number, ...event })
        const params = new RawJson(`${head.slice(0, -1)},"data":${data.text}}`)
        const deadlineMs = this.#clock.nowMs() + EVENT_MS_MAX
        const context = { traceId, spanId, subject, hops }
        const giveBack = this.#subjects.lend(subject)
        const handling = this.#silence.followEvent()
        try {
          const response = await this.#link.call({ method: EVENT_METHOD, params, deadlineMs, context })
          const answer = response instanceof RawJson ? response.text : undefined
          return answer === `"${HANDLER_FAILED}"` ? HANDLER_FAILED : answer !== GIVEN_BACK
        } catch (error) {
          // A process handles events one at a time, so when it exited, it can have started only the first pending event.
          const hasStarted = !isCutOff
          isCutOff ||= codeOf(error) === 'P2P_TRANSPORT_CHANNEL_CLOSED'
          if (hasStarted) throw error
          return false
        } finally {
          handling.ended()
          giveBack?.()
        }
      },
    })
    this.#subscriptions.set(number, subscription)
  }

  #end(number: number): void {
    this.#subscriptions.get(number)?.unsubscribe()
    this.#subscriptions.delete(number)
  }
}

function text(value: unknown): string {
  return typeof value === 'string' ? value : ''
}
