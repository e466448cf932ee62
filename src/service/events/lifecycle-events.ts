import type { ServiceEvent, ServiceEvents, SubscribeOptions } from '../sdk/service-events.ts'

export interface MethodSubscribeOptions<Data> extends SubscribeOptions<Data> {
  /** Set if the subscription queues this method of the service, because of its option `on`. */
  method?: string
  /** Those of that method. */
  formerNames?: readonly string[] | undefined
}

/** The event API as a service's lifecycle uses it. */
export interface LifecycleEvents extends ServiceEvents {
  subscribe<Data = unknown>(
    pattern: string,
    handler: (data: Data, event: ServiceEvent) => void | Promise<void>,
    options?: MethodSubscribeOptions<Data>,
  ): () => void
  /** Called when the service stops receiving calls. */
  close(): void
}
