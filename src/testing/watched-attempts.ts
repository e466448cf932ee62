import { AsyncLocalStorage } from 'node:async_hooks'
import { clearTimeout, setImmediate, setTimeout } from 'node:timers'
import { Listeners } from '../base/async/listeners.ts'
import type { Clock } from '../base/time.ts'
import type { Attempt, AttemptEnd, AttemptHost } from '../service/index.ts'
import type { ClockWork } from './simulated-clock.ts'

interface Watched {
  /** The value of the counter when it last began, saved a step, woke or was aborted. */
  movedAt: number
  /** The number of simulated timers and of other tasks' results that it is waiting for. */
  waits: number
  isAborted: boolean
  /** Set if it has done nothing for so long that it must be waiting for the test. */
  isStalled: boolean
}

export interface WatchedAttemptsOptions {
  ioWaitMs: number
  /** A real clock ends an attempt at its timeout. A simulated one cannot while it is waiting for that attempt. */
  isClockSimulated: boolean
}

/** Knows which attempts of a test are working, so that the test and its clock can wait for them. Nobody waits for one that is waiting itself. */
export class WatchedAttempts implements AttemptHost, ClockWork {
  readonly #host: AttemptHost
  readonly #options: WatchedAttemptsOptions
  readonly #running = new Map<string, Watched>()
  readonly #current = new AsyncLocalStorage<string | undefined>()
  readonly #changes = new Listeners()
  #counter = 0

  constructor(host: AttemptHost, options: WatchedAttemptsOptions) {
    this.#host = host
    this.#options = options
  }

  async run(attempt: Attempt): Promise<AttemptEnd> {
    const { task } = attempt.start
    const watched: Watched = { movedAt: ++this.#counter, waits: 0, isAborted: false, isStalled: false }
    const link: Attempt['link'] = {
      progress: (value) => attempt.link.progress(value),
      save: (entry) => {
        this.#moved(watched)
        return attempt.link.save(entry)
      },
      timedOut: () => {
        this.#aborted(watched)
        attempt.link.timedOut()
      },
    }

    this.#running.set(task, watched)
    const end = await this.#current.run(task, () => this.#host.run({ ...attempt, link }))

    // The store is in memory, so an endless chain of tasks would otherwise block the event loop.
    watched.waits = 0
    this.#moved(watched)
    await nextTurn()

    this.#running.delete(task)
    this.#changes.emit()
    return end
  }

  interrupt(...[task, interruption]: Parameters<AttemptHost['interrupt']>): void {
    const watched = this.#running.get(task)
    if (watched) this.#aborted(watched)
    this.#host.interrupt(task, interruption)
  }

  pending(): Promise<void> | undefined {
    return this.#working(0).length > 0 ? this.settled() : undefined
  }

  onTimer(): (() => void) | undefined {
    const watched = this.#own()
    if (!watched) return undefined

    watched.waits++
    this.#changes.emit()
    return () => {
      watched.waits--
      this.#moved(watched)
    }
  }

  /** Returns a clock whose timers do not count as waiting. It is for deadlines, which pass while an attempt works. */
  unwatched(clock: Clock): Clock {
    return {
      nowMs: () => clock.nowMs(),
      wallMs: () => clock.wallMs(),
      after: (...timer) => this.#current.run(undefined, () => clock.after(...timer)),
      every: (...timer) => this.#current.run(undefined, () => clock.every(...timer)),
    }
  }

  /** Runs `wait`. An attempt that calls this does not count as working meanwhile. */
  async whileWaiting<Result>(wait: () => Promise<Result>): Promise<Result> {
    const ended = this.onTimer()
    try {
      return await wait()
    } finally {
      ended?.()
    }
  }

  /** Runs `change`, and waits for the attempts that it has set going. An attempt does not wait, because the others may be waiting for it. */
  async withEffects<Result>(change: () => Promise<Result>): Promise<Result> {
    const since = this.#counter
    const result = await change()
    if (!this.#own()) await this.settled(since)
    return result
  }

  /** Resolves when no attempt is working, apart from those that have not moved since the counter was at `since`. */
  async settled(since = 0): Promise<void> {
    for (;;) {
      await nextTurn()
      const working = this.#working(since)
      if (working.length === 0) return
      if (await this.#changesInTime()) continue

      for (const watched of working) watched.isStalled = this.#options.isClockSimulated || watched.isAborted
    }
  }

  /** Ends all waiting. */
  close(): void {
    this.#running.clear()
    this.#changes.emit()
  }

  #own(): Watched | undefined {
    const task = this.#current.getStore()
    return task === undefined ? undefined : this.#running.get(task)
  }

  #working(since: number): Watched[] {
    return [...this.#running.values()].filter(
      ({ movedAt, waits, isStalled }) => movedAt > since && waits <= 0 && !isStalled,
    )
  }

  #changesInTime(): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (hasChanged: boolean): void => {
        clearTimeout(timer)
        unsubscribe()
        resolve(hasChanged)
      }
      const timer = setTimeout(end, this.#options.ioWaitMs, false)
      const unsubscribe = this.#changes.add(() => end(true))
    })
  }

  #aborted(watched: Watched): void {
    watched.isAborted = true
    this.#moved(watched)
  }

  #moved(watched: Watched): void {
    watched.movedAt = ++this.#counter
    watched.isStalled = false
    this.#changes.emit()
  }
}

/** By then, the queue has done everything that it can do. */
function nextTurn(): Promise<void> {
  return new Promise((resolve) => void setImmediate(resolve))
}
