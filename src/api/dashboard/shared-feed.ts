import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Logger } from '../../base/logging/log.ts'
import { codeOf, messageOf } from '../../base/errors.ts'
import { type Clock, delay } from '../../base/time.ts'
import type { TextMessage } from './text-message.ts'

/** A message of log lines or events, ready to broadcast. */
export interface FeedMessage {
  message: TextMessage
  /** Number of lines or events in the message. */
  count: number
  /** Cursor of the last entry that the message covers. */
  cursor: number
}

/** A reader of the feed. */
export interface FeedTarget {
  deliver(message: FeedMessage): void
  /** Resolves when the reader can accept more messages. Used while the reader is catching up. */
  drained(): Promise<void>
  /** Called when the source can no longer be read. */
  failed(): void
}

/** An ordered store, such as the log or the timeline, whose entries are forwarded unchanged. */
export interface FeedSource<Item, Filter> {
  /** What the entries are called in log messages, such as "log lines". */
  name: string
  /** Yields each matching entry after the cursor exactly once, in order, until the signal aborts. */
  subscribe(filter: Filter, options: { after: number; signal: AbortSignal }): AsyncIterable<readonly Item[]>
  cursorOf(item: Item): number
  /** @param before the cursor up to which all entries have already been sent */
  messagesOf(group: readonly Item[], before: number): FeedMessage[]
}

interface SharedFeedNeeds<Item, Filter> {
  clock: Clock
  log: Logger
  source: FeedSource<Item, Filter>
}

/**
 * How long entries are collected before they are sent in one message. Users do not notice the delay, and it greatly reduces the number of
 * messages. Each message has a fixed cost per socket, so the delay is shorter when there are few sockets.
 */
const BATCH_MS = { min: 2, perTarget: 0.15, max: 15 } as const
/** The store limits concurrent queries. A rejected query is retried after this delay. */
const RETRY_MS = 250
/** If a read returns this many entries, more are assumed to be waiting. */
const GROUP_FULL = 500
/** Number of sockets to write to in one turn of the event loop. Each write takes about 50 µs, and the limit lets other work run in between. */
const TARGETS_PER_TURN = 16

/**
 * Broadcasts the entries of a source to any number of sockets. Sockets with the same filter share one reader and receive the same messages. A
 * socket that is behind uses its own reader until it has caught up.
 */
export class SharedFeed<Item, Filter> {
  readonly #needs: SharedFeedNeeds<Item, Filter>
  readonly #channels = new Map<string, Channel<Item, Filter>>()

  constructor(needs: SharedFeedNeeds<Item, Filter>) {
    this.#needs = needs
  }

  /** Delivers each matching entry after the cursor exactly once, in order, until the signal aborts. */
  follow(filter: Filter, target: FeedTarget, { after, signal }: { after: number; signal: AbortSignal }): void {
    if (signal.aborted) return
    const key = JSON.stringify(filter)
    const channel = this.#channels.get(key) ?? this.#open(key, filter, after)
    if (after >= channel.head) channel.add(target, after, signal)
    else void this.#catchUp(key, filter, target, { after, signal })
  }

  #open(key: string, filter: Filter, after: number): Channel<Item, Filter> {
    const channel = new Channel(this.#needs, { filter, after }, () => {
      if (this.#channels.get(key) === channel) this.#channels.delete(key)
    })
    this.#channels.set(key, channel)
    return channel
  }

  /** Never rejects. */
  async #catchUp(
    key: string,
    filter: Filter,
    target: FeedTarget,
    { after, signal }: { after: number; signal: AbortSignal },
  ): Promise<void> {
    const own = new AbortController()
    let at = after
    let shouldContinue = false
    const { source, clock, log } = this.#needs
    try {
      const groups = source.subscribe(filter, { after, signal: AbortSignal.any([signal, own.signal]) })
      for await (const group of groups) {
        for (const message of source.messagesOf(group, at)) target.deliver(message)
        at = endOf(source, group, at)
        await target.drained()
        shouldContinue = at >= (this.#channels.get(key)?.head ?? 0)
        if (signal.aborted || shouldContinue) break
      }
    } catch (error) {
      shouldContinue = await backOffIfOverloaded(error, clock, signal)
      if (!shouldContinue && !signal.aborted) {
        log.warning(`Failed to read the ${source.name} for a dashboard`, { error: messageOf(error) })
        target.failed()
      }
    }
    own.abort()
    if (shouldContinue) this.follow(filter, target, { after: at, signal })
  }
}

class Channel<Item, Filter> {
  readonly #needs: SharedFeedNeeds<Item, Filter>
  readonly #targets = new Map<FeedTarget, { after: number }>()
  readonly #ended = new AbortController()
  readonly #onEmpty: () => void
  /** Cursor of the last entry delivered. */
  head: number

  constructor(needs: SharedFeedNeeds<Item, Filter>, from: { filter: Filter; after: number }, onEmpty: () => void) {
    this.#needs = needs
    this.#onEmpty = onEmpty
    this.head = from.after
    void this.#run(from.filter)
  }

  /** @param after the target already has all entries up to this cursor */
  add(target: FeedTarget, after: number, signal: AbortSignal): void {
    this.#targets.set(target, { after })
    const remove = (): void => {
      this.#targets.delete(target)
      if (this.#targets.size > 0) return
      this.#ended.abort()
      this.#onEmpty()
    }
    signal.addEventListener('abort', remove, { once: true })
  }

  /** Never rejects. If the store cannot be read, the next socket to subscribe tries again. */
  async #run(filter: Filter): Promise<void> {
    const { clock, log, source } = this.#needs
    const { signal } = this.#ended
    let shouldContinue = true
    while (shouldContinue) {
      try {
        await this.#read(filter)
        shouldContinue = false
      } catch (error) {
        shouldContinue = await backOffIfOverloaded(error, clock, signal)
        if (shouldContinue || signal.aborted) continue
        log.warning(`Failed to read the ${source.name} for all dashboards`, { error: messageOf(error) })
        for (const target of this.#targets.keys()) target.failed()
      }
    }
    this.#onEmpty()
  }

  async #read(filter: Filter): Promise<void> {
    const { source, clock } = this.#needs
    const { signal } = this.#ended
    for await (const group of source.subscribe(filter, { after: this.head, signal })) {
      await this.#broadcast(group)
      const gatherMs = Math.min(BATCH_MS.max, BATCH_MS.min + BATCH_MS.perTarget * this.#targets.size)
      if (group.length < GROUP_FULL) await delay(clock, gatherMs, signal)
      else await nextTurn()
    }
  }

  async #broadcast(group: readonly Item[]): Promise<void> {
    const { source } = this.#needs
    const [first] = group
    if (first === undefined) return
    const before = this.head
    const messages = source.messagesOf(group, before)
    this.head = endOf(source, group, before)
    let provided = 0
    // Targets added during the loop are already up to date, and removed ones are skipped.
    for (const [target, state] of this.#targets) {
      if (state.after >= this.head) continue
      const isAhead = state.after >= source.cursorOf(first)
      const own = isAhead ? this.#laterThan(state.after, group) : messages
      state.after = this.head
      for (const message of own) target.deliver(message)
      if (++provided % TARGETS_PER_TURN === 0) await nextTurn()
    }
  }

  #laterThan(after: number, group: readonly Item[]): FeedMessage[] {
    const { source } = this.#needs
    const later = group.filter((item) => source.cursorOf(item) > after)
    return source.messagesOf(later, after)
  }
}

function endOf<Item>(source: Pick<FeedSource<Item, unknown>, 'cursorOf'>, group: readonly Item[], at: number): number {
  const last = group.at(-1)
  return last === undefined ? at : source.cursorOf(last)
}

/** Waits before a retry if the store was overloaded. @returns whether to retry */
async function backOffIfOverloaded(failure: unknown, clock: Clock, signal: AbortSignal): Promise<boolean> {
  const code = codeOf(failure)
  if (code !== 'P2P_RPC_OVERLOADED' && code !== 'P2P_STORAGE_OVERLOADED') return false
  await delay(clock, RETRY_MS, signal).catch(() => {})
  return !signal.aborted
}
