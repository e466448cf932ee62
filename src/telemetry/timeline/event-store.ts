import { join } from 'node:path'
import type { Component } from '../../base/component.ts'
import { codeOf, messageOf, StorageError } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import { Listeners } from '../../base/async/listeners.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type {
  NewTimelineEvent,
  Timeline,
  TimelineEvent,
  TimelineFilter,
  TimelinePage,
  TimelinePosition,
} from '../contract/timeline.ts'
import type { OpenThread, StoreThread } from '../logs/store-thread.ts'
import type { EventCalls } from './thread/event-table.ts'
import { type KnownProjects, ProjectIndex } from '../../base/services/project-index.ts'
import { excessEvents } from './excess-events.ts'
import { cutText } from '../../base/text/cut-text.ts'

export interface EventStoreNeeds {
  clock: Clock
  files: Files
  log: Logger
  openThread: OpenThread
  projects?: KnownProjects
}

/** Records events without throwing or blocking. An event that cannot be stored immediately is stored later or counted as lost. */
export interface EventRecorder {
  record(event: NewTimelineEvent): void
  /**
   * Reports the current state of something, such as a node. An event is recorded only if the state differs from the last known state, which
   * persists across restarts.
   * @param key identifies what is being observed, such as `member/worker-1`
   * @param eventOf returns the event, or undefined to store only the state. `previous` is undefined for a new key.
   */
  observe(key: string, state: string, eventOf: (previous: string | undefined) => NewTimelineEvent | undefined): void
}

type State = [key: string, state: string]

interface CopiedChange {
  seq: number
  event: NewTimelineEvent | undefined
  states: readonly State[]
}

/** Prefix of the states that hold the position reached in each source of mirrored events. */
const COPIED = 'copied/'

const TITLE_CHARACTERS_MAX = 300
const DETAIL_CHARACTERS_MAX = 2_000
/** Maximum number of events that can be waiting to be written to disk. */
const WAITING_MAX = 5_000
/** Choosing what to drop reads the whole queue, so it is not done for every event. */
const DROPPED_AT_ONCE = 500
const STATES_MAX = 20_000
/** Maximum number of events that can be queued at startup, while the saved states are still being loaded. */
const DEFERRED_MAX = 2_000
const RETRY_MS = 5_000
/** The store releases its thread after this long without a request. */
const IDLE_MS = 20_000
const PENDING_QUERIES_MAX = 64
const GROUP_MAX = 200

interface Change {
  event: NewTimelineEvent | undefined
  state: State | undefined
}

/** A coordinator's timeline, on disk. */
export class EventStore implements Timeline, EventRecorder, Component {
  readonly name = 'timeline'
  readonly #needs: EventStoreNeeds
  readonly #log: Logger
  readonly #directory: string
  readonly #path: string
  readonly #stopped = new AbortController()
  readonly #states = new Map<string, string>()
  readonly #listeners = new Set<() => void>()
  readonly #recorded = new Listeners<[change: Change]>()
  #deferred: (() => void)[] | undefined = []
  #waiting: Change[] = []
  #writing: Promise<void> | undefined
  #retry: Timer | undefined
  #thread: Promise<StoreThread<EventCalls>> | undefined
  #idle: Timer | undefined
  #isFailing = false
  #isDamaged = false
  #latest = 0
  /** Number of events that were dropped before they could be written. Counted since the node started. */
  lost = 0

  constructor(needs: EventStoreNeeds, { directory }: { directory: string }) {
    this.#needs = needs
    this.#log = needs.log.child('Timeline')
    this.#directory = directory
    this.#path = join(directory, 'events.db')
  }

  /** Resolves even if the file cannot be opened, so that the node can start without its timeline. */
  async start(_signal: AbortSignal): Promise<void> {
    await this.#openAgain()
  }

  async stop(): Promise<void> {
    this.#retry?.cancel()
    await this.#writing
    this.#stopped.abort()
    this.#idle?.cancel()
    const thread = await this.#thread?.catch(() => undefined)
    await thread?.end()
  }

  record(event: NewTimelineEvent): void {
    this.#defer(() => this.#addOwn({ event: truncateEvent(event), state: undefined }))
  }

  observe(key: string, state: string, eventOf: (previous: string | undefined) => NewTimelineEvent | undefined): void {
    this.#defer(() => {
      const previous = this.#states.get(key)
      if (previous === state) return
      this.#setState(key, state)
      const event = eventOf(previous)
      this.#addOwn({ event: event && truncateEvent(event), state: [key, state] })
    })
  }

  /** Reports the events and states that are recorded on this node, but not mirrored ones. @returns a function that removes the listener */
  onChange(listener: (change: Change) => void): () => void {
    return this.#recorded.add(listener)
  }

  /** Returns the last known state of everything that is observed. */
  states(): State[] {
    return [...this.#states].filter(([key]) => !key.startsWith(COPIED))
  }

  /**
   * Stores another coordinator's events and states, and waits for the write. A failed write is retried in the background.
   * @param source identifies the sequence; a change is ignored unless its `seq` is higher than all earlier ones from that source
   */
  async addMirrored(source: string, changes: readonly CopiedChange[]): Promise<void> {
    const position = COPIED + source
    for (const { seq, event, states } of changes) {
      this.#defer(() => {
        if (seq <= Number(this.#states.get(position) ?? 0)) return
        for (const [key, state] of states) {
          if (this.#states.get(key) === state) continue
          this.#setState(key, state)
          this.#add({ event: undefined, state: [key, state] })
        }
        this.#setState(position, String(seq))
        this.#add({ event: event && truncateEvent(event), state: [position, String(seq)] })
      })
    }
    await this.#writing
  }

  #setState(key: string, state: string): void {
    this.#states.delete(key)
    this.#states.set(key, state)
    const oldest = this.#states.keys().next()
    if (this.#states.size > STATES_MAX && !oldest.done) this.#states.delete(oldest.value)
  }

  #addOwn(change: Change): void {
    this.#add(change)
    this.#recorded.emit(change)
  }

  async query(
    filter: TimelineFilter,
    { limit, before }: { limit: number; before?: TimelinePosition | undefined },
  ): Promise<TimelinePage> {
    // Fetch one extra event to find out whether there is another page.
    const { events, latest } = await this.#ask('query', { filter, limit: limit + 1, before })
    const page = events.slice(0, limit)
    const last = page.at(-1)
    return {
      events: page,
      next: events.length > limit && last ? { timeMs: last.timeMs, id: last.id } : undefined,
      latest,
    }
  }

  subscribe(
    filter: TimelineFilter,
    { after, signal }: { after?: number | undefined; signal: AbortSignal },
  ): AsyncIterable<readonly TimelineEvent[]> {
    // Determine the start position now, rather than when iteration begins.
    const from = Math.min(after ?? this.#latest, this.#latest)
    return this.#follow(filter, from, AbortSignal.any([signal, this.#stopped.signal]))
  }

  async *#follow(
    filter: TimelineFilter,
    from: number,
    signal: AbortSignal,
  ): AsyncGenerator<readonly TimelineEvent[], void, undefined> {
    let wake = (): void => {}
    const listener = (): void => wake()
    signal.addEventListener('abort', listener, { once: true })
    this.#listeners.add(listener)
    try {
      for (let after = from; !signal.aborted; ) {
        const changed = new Promise<void>((resolve) => (wake = resolve))
        if (after >= this.#latest) {
          await changed
          continue
        }
        const { events, end } = await this.#ask('after', { filter, after, limit: GROUP_MAX })
        after = end
        if (events.length > 0) yield events
      }
    } finally {
      this.#listeners.delete(listener)
      signal.removeEventListener('abort', listener)
    }
  }

  /** Defers work until the saved states have been loaded at startup. Changes cannot be detected without those states. */
  #defer(work: () => void): void {
    if (!this.#deferred) work()
    else if (this.#deferred.length < DEFERRED_MAX) this.#deferred.push(work)
    else this.lost++
  }

  #add(change: Change): void {
    if (this.#waiting.length >= WAITING_MAX) {
      const projects = this.#needs.projects?.() ?? ProjectIndex.EMPTY
      const excess = new Set(
        excessEvents(this.#waiting, DROPPED_AT_ONCE, ({ event }) => event?.service ?? '', projects),
      )
      this.#waiting = this.#waiting.filter((waiting) => !excess.has(waiting))
      this.lost += excess.size
    }
    this.#waiting.push(change)
    this.#write()
  }

  #write(): void {
    if (this.#retry || this.#stopped.signal.aborted) return
    this.#writing ??= this.#writeAll().finally(() => (this.#writing = undefined))
  }

  /** Writes all queued events. Events from the same tick share a transaction, as do events that arrive during a write. Never rejects. */
  async #writeAll(): Promise<void> {
    await Promise.resolve()
    while (this.#waiting.length > 0) {
      const group = this.#waiting.slice(0, GROUP_MAX)
      try {
        const { latest } = await this.#ask('commit', {
          events: group.flatMap(({ event }) => (event ? [event] : [])),
          states: group.flatMap(({ state }) => (state ? [state] : [])),
          projects: this.#needs.projects?.().projects,
        })
        this.#isFailing = false
        // Filter instead of slicing, because some of these changes may have been evicted from the queue during the write.
        this.#waiting = this.#waiting.filter((change) => !group.includes(change))
        this.#latest = latest
        for (const listener of this.#listeners) listener()
      } catch (error) {
        await this.#onFailure(error)
        return
      }
    }
  }

  async #ask<Type extends keyof EventCalls>(
    type: Type,
    request: EventCalls[Type]['request'],
  ): Promise<EventCalls[Type]['answer']> {
    // Cancel the idle timer first, so that the thread is not stopped before the request is sent.
    this.#idle?.cancel()
    const opening = this.#open()
    const thread = await opening
    if (type !== 'commit' && thread.pending >= PENDING_QUERIES_MAX) {
      throw new StorageError('P2P_STORAGE_OVERLOADED', 'Too many pending timeline queries. Try again later')
    }
    try {
      return await thread.ask(type, request)
    } catch (error) {
      if (codeOf(error) === 'P2P_STORAGE_CLOSED' && this.#thread === opening) this.#thread = undefined
      throw error
    } finally {
      this.#armIdle(thread)
    }
  }

  #armIdle(thread: StoreThread<EventCalls>): void {
    if (thread.pending > 0 || this.#stopped.signal.aborted) return
    this.#idle?.cancel()
    this.#idle = this.#needs.clock.after(IDLE_MS, () => void this.#end())
  }

  #open(): Promise<StoreThread<EventCalls>> {
    if (this.#stopped.signal.aborted) {
      return Promise.reject(new StorageError('P2P_STORAGE_CLOSED', 'The timeline is closed'))
    }
    this.#thread ??= this.#openThread().catch((error: unknown) => {
      this.#thread = undefined
      throw error
    })
    return this.#thread
  }

  async #openThread(): Promise<StoreThread<EventCalls>> {
    const { files, openThread } = this.#needs
    await files.makeDirectory(this.#directory)
    if (this.#isDamaged) await this.#quarantine()
    const thread = openThread<EventCalls>('events', this.#directory)
    try {
      const { latest, states } = await thread.ask('open', { path: this.#path })
      this.#latest = Math.max(this.#latest, latest)
      this.#load(states)
      return thread
    } catch (error) {
      this.#isDamaged ||= codeOf(error) === 'P2P_STORAGE_DAMAGED'
      await thread.end()
      throw error
    }
  }

  /** Loads the states saved before the restart (only once), then records the deferred events. */
  #load(states: readonly [key: string, state: string][]): void {
    const deferred = this.#deferred
    if (!deferred) return
    this.#deferred = undefined
    for (const [key, state] of states) this.#states.set(key, state)
    for (const work of deferred) work()
  }

  /** Renames a damaged file so that a new one can be created. */
  async #quarantine(): Promise<void> {
    const { files } = this.#needs
    for (const suffix of ['', '-wal', '-shm']) {
      const path = this.#path + suffix
      if (await files.facts(path)) await files.rename(path, `${this.#path}.damaged${suffix}`)
    }
    this.#isDamaged = false
    this.#log.error('Timeline database is damaged; moved it aside and starting a new one', {
      file: `${this.#path}.damaged`,
    })
  }

  async #onFailure(error: unknown): Promise<void> {
    if (codeOf(error) === 'P2P_STORAGE_DAMAGED' && this.#thread) {
      this.#isDamaged = true
      await this.#end()
    }
    if (this.#stopped.signal.aborted || this.#retry) return
    if (!this.#isFailing) this.#log.error('Failed to write timeline; events are queued', { why: messageOf(error) })
    this.#isFailing = true
    this.#retry = this.#needs.clock.after(RETRY_MS, () => {
      this.#retry = undefined
      if (this.#deferred) void this.#openAgain()
      else this.#write()
    })
  }

  /** Never rejects. */
  async #openAgain(): Promise<void> {
    try {
      await this.#open()
    } catch (error) {
      await this.#onFailure(error)
    }
  }

  async #end(): Promise<void> {
    const ending = this.#thread
    this.#thread = undefined
    const thread = await ending?.catch(() => undefined)
    await thread?.end()
  }
}

function truncateEvent(event: NewTimelineEvent): NewTimelineEvent {
  return {
    ...event,
    title: cutText(event.title, TITLE_CHARACTERS_MAX),
    ...(event.detail !== undefined && { detail: cutText(event.detail, DETAIL_CHARACTERS_MAX) }),
  }
}
