import type { Subject } from '../../base/cluster/identity.ts'
import type {
  ProjectTypes,
  PublishedData,
  RefusedFields,
  SubscribedData,
  Topic,
  TopicPattern,
} from './project-types.ts'
import type { Schema } from './schema.ts'

/** Metadata of an event, passed to its subscribers. */
export interface ServiceEvent {
  /** Topic of the event, such as `orders.created`. */
  readonly topic: string
  /** The service and node that published the event. */
  readonly from: { readonly nodeId: string; readonly service: string }
  /** Trace ID (32 hex digits) of the call that published the event, or a new ID if it was published outside a call. */
  readonly traceId: string
  /** The subject (end user) on whose behalf the event was published. */
  readonly subject?: Subject | undefined
}

export interface SubscribeOptions<Data = unknown> {
  /** Schema that validates the data. The handler receives the parsed value. Events with invalid data are logged and skipped. */
  data?: Schema<unknown, Data>
  /** With `balanced` (the default), each event goes to one instance of this service in the cluster. With `all`, it goes to every instance. */
  delivery?: 'balanced' | 'all'
}

export interface PublishOptions {
  /** An open transaction in the project's PostgreSQL, as for `later`. The event is published only if that commits. Await the call before you commit. */
  transaction?: object | undefined
}

/**
 * Publishes and subscribes to events within the service's environment. A subscription gets each event at most once: it is lost if the subscriber
 * exits, is unreachable or falls too far behind. If you cannot afford that, use a method with `on`.
 */
export interface ServiceEvents<Event extends ServiceEvent = ServiceEvent> extends EventMethods<Event> {}

type EventMethods<Event> = 'topics' extends keyof ProjectTypes ? ProjectEvents<Event> : AnyEvents<Event>

type EventHandler<Data, Event> = (data: Data, event: Event) => void | Promise<void>

/** With the file from `p2p types`. */
interface ProjectEvents<Event> {
  /** Publishes an event. If its topic is refused here, run `p2p types` again, or declare the topic in `Topics`. */
  publish<Name extends Topic>(
    topic: Name,
    ...rest: object extends PublishedData<Name>
      ? [data?: PublishedData<Name>, options?: PublishOptions]
      : [data: PublishedData<Name>, options?: PublishOptions]
  ): Promise<void>
  /** Calls `handler` for each matching event that passes the schema. @returns a function that unsubscribes */
  subscribe<Data, Input = unknown, Pattern extends TopicPattern = TopicPattern>(
    pattern: Pattern,
    handler: EventHandler<Data, Event>,
    options: Omit<SubscribeOptions, 'data'> & {
      data: Schema<Input, Data> & Record<RefusedFields<SubscribedData<Pattern>, Input>, 'has another type in the event'>
    },
  ): () => void
  /** Calls `handler` for each matching event. @returns a function that unsubscribes */
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters
  subscribe<Data = unknown, Pattern extends TopicPattern = TopicPattern>(
    pattern: Pattern,
    handler: EventHandler<unknown extends SubscribedData<Pattern> ? Data : SubscribedData<Pattern>, Event>,
    options?: Omit<SubscribeOptions, 'data'> & { data?: never },
  ): () => void
}

interface AnyEvents<Event> {
  /**
   * Publishes an event without waiting for its delivery.
   * @param topic dot-separated words of letters, digits, `_` and `-`; at most 128 characters
   * @param data any JSON value of at most 1 MiB
   * @returns a promise that confirms the publication. Every method with `on` then has the event as a task. If you do
   * not await it, a failure is only logged
   * @throws {RpcError} P2P_RPC_INVALID_PARAMS if the topic or the data is invalid
   */
  publish(topic: string, data?: unknown, options?: PublishOptions): Promise<void>
  /**
   * Calls `handler` for each matching event, one at a time. Errors thrown by the handler are logged.
   * @param pattern a topic, a topic prefix such as `orders.*`, or `*` for all topics
   * @returns a function that unsubscribes; subscriptions are removed automatically when the service stops
   * @throws {RpcError} P2P_RPC_INVALID_PARAMS if the pattern is invalid; P2P_RPC_OVERLOADED if there are too many subscriptions
   */
  subscribe<Data = unknown>(
    pattern: string,
    handler: EventHandler<Data, Event>,
    options?: SubscribeOptions<Data>,
  ): () => void
}
