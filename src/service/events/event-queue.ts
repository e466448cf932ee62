import type { NodeId } from '../../base/cluster/identity.ts'
import { FairQueue } from '../calls/dispatch/fair-queue.ts'

/** Maximum number of queued events per subscriber. Additional events are dropped. */
export const EVENTS_WAITING_MAX = 1_000

/**
 * Handles one event. Never rejects.
 * @returns false if the subscriber accepts no more events and hands this event back unhandled
 */
export type TakeEvent<Event> = (event: Event) => Promise<boolean>

/**
 * Delivers events to one subscriber in order, with limited concurrency. When the queue is full, the node that sent the most queued events
 * loses one of them.
 */
export class EventQueue<Event> {
  readonly #atOnce: number
  readonly #waiting: FairQueue<Event>
  /** Events that the subscriber handed back unhandled. They are redelivered before the queued events. */
  #returned: Event[] = []
  #handlersInFlight = 0
  /** Undefined while delivery is paused. */
  #take: TakeEvent<Event> | undefined
  #idle: (() => void)[] = []

  constructor(atOnce: number, take: TakeEvent<Event>, publisherOf: (event: Event) => NodeId) {
    this.#atOnce = atOnce
    this.#waiting = new FairQueue(EVENTS_WAITING_MAX, publisherOf)
    this.#take = take
  }

  /** @returns the dropped event, which may be the new one; undefined if nothing was dropped */
  push(event: Event): Event | undefined {
    const lost = this.#waiting.push(event)
    this.#next()
    return lost
  }

  /** Pauses delivery until `resume`. Resolves when no event is being handled. */
  pause(): Promise<void> {
    this.#take = undefined
    return this.#handlersInFlight === 0 ? Promise.resolve() : new Promise((resolve) => this.#idle.push(resolve))
  }

  resume(take: TakeEvent<Event>): void {
    this.#take = take
    this.#next()
  }

  /** Removes and returns all queued events. */
  takeOut(): Event[] {
    return [...this.#returned.splice(0), ...this.#waiting.takeOut(() => true)]
  }

  #next(): void {
    while (this.#take && this.#handlersInFlight < this.#atOnce) {
      const event = this.#returned.shift() ?? this.#waiting.shift()
      if (event === undefined) return
      this.#handlersInFlight++
      void this.#deliver(event, this.#take)
    }
  }

  async #deliver(event: Event, take: TakeEvent<Event>): Promise<void> {
    const isTaken = await take(event)
    this.#handlersInFlight--
    if (!isTaken) {
      this.#returned.push(event)
      if (this.#take === take) this.#take = undefined
    }
    if (this.#handlersInFlight === 0) for (const resolve of this.#idle.splice(0)) resolve()
    this.#next()
  }
}
