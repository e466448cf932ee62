import { AsyncLocalStorage } from 'node:async_hooks'
import { hash } from 'node:crypto'
import { nextTick } from 'node:process'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock } from '../../base/time.ts'
import type { ReceivedOrAbsent } from '../sdk/json-types.ts'
import type { Task, TaskStep } from '../sdk/task.ts'
import {
  type AttemptEnd,
  type AttemptLink,
  type AttemptStart,
  DELAY_MS_MAX,
  type TaskEntry,
  PROGRESS_BYTES_MAX,
  VALUE_BYTES_MAX,
} from './attempt.ts'
import { type DueWait, nextDue, type PendingWait } from './pending-waits.ts'
import { SavedSteps } from './saved-steps.ts'
import { errorOfStep, misuseError, stepErrorOf } from './task-error.ts'
import { storedText, storedValue } from './task-value.ts'

/** A wait may have lost a `Promise.race`, while the handler goes on. It then suspends the task only after this long without a step. */
const OVERTAKEN_MS = 2_000
const WAITS_MAX = 1_000
const HANDED_OVER = 'Another instance took the task over at its next step'
const LATE_STEP =
  'A task reached a step after it had gone to sleep, so it has not run. While a sleep or waitFor is pending, do all other work inside steps'

/** The step whose function is running. */
const currentStep = new AsyncLocalStorage<{ context: TaskReplay; name: string; hasEnded: boolean }>()

export interface TaskReplayNeeds {
  clock: Clock
  log: Logger
  link: AttemptLink
  /** Called when a step is saved, or has been replayed. */
  onProgress(): void
  /** Replaces the timer of {@link OVERTAKEN_MS}, for a test whose clock stands still while a task runs. */
  whenOvertaken?: ((suspend: () => void) => void) | undefined
}

/** The `task` of one attempt. It replays saved steps, saves new ones, and decides when the handler is suspended. */
export class TaskReplay implements Task {
  readonly id: string
  readonly attempt: number
  readonly #needs: TaskReplayNeeds
  readonly #start: AttemptStart
  readonly #startedMs: number
  #steps: SavedSteps | undefined
  /** Failed steps. They are saved only if the handler goes on to another step, so that a replay takes the same path. */
  readonly #failures = new Map<string, { entry: TaskEntry; error: unknown }>()
  #failuresSaved: Promise<void> | undefined
  /** The errors of steps that would fail in the same way on every attempt, with the steps' names. */
  readonly #savedErrors = new Map<unknown, string>()
  #waits: PendingWait[] = []
  /** The number of steps that are running or being saved. */
  #busy = 0
  #saving = 0
  /** Counts all changes, so that a decision is dropped if another change has come before it. */
  #moves = 0
  /** Counts the steps and waits that have ended. */
  #round = 0
  #isEndingWait = false
  #isKeptAwake = false
  #isHandingOver = false
  #hasStoppedAtStep = false
  #hasEnded = false
  /** Once it is set, every step throws it. */
  #abortReason: Error | undefined
  #misuse: Error | undefined
  #suspendedAs: AttemptEnd | undefined
  #suspension: PromiseWithResolvers<void> | undefined
  #onSuspended: (() => void) | undefined
  #onIdle: (() => void) | undefined
  #progress: { next: string | undefined; sent: Promise<void> } | undefined

  constructor(needs: TaskReplayNeeds, start: AttemptStart) {
    this.id = start.task
    this.attempt = start.attempt
    this.#needs = needs
    this.#start = start
    this.#startedMs = needs.clock.nowMs()
  }

  async step<Value>(
    written: string,
    work: (step: TaskStep) => Value,
    ...more: unknown[]
  ): Promise<ReceivedOrAbsent<Awaited<Value>>> {
    if (this.#hasEnded) return this.#tooLate()

    const { name, saved } = this.#reach('step', written)
    if (typeof work !== 'function') throw this.#misused(misuseError(`Step "${name}" needs a function to run`))
    if (more.length > 0)
      throw this.#misused(misuseError(`Step "${name}" takes no options. Set "retry" and "timeoutMs" on its method`))
    if (saved) return (await this.#replay(saved)) as ReceivedOrAbsent<Awaited<Value>>
    if (this.#isHandingOver) return this.#stopAtStep()

    const text = await this.#whileBusy(async () => {
      const entry = await this.#run(name, work)
      await this.#save(entry)
      return entry.value
    })
    return this.#hasStoppedAtStep ? never() : (storedValue(text) as ReceivedOrAbsent<Awaited<Value>>)
  }

  async sleep(name: string, durationMs: number): Promise<void> {
    await this.#wait('sleep', name, this.#duration(`The duration of sleep "${name}"`, durationMs))
  }

  async waitFor<Data>(name: string, options: { timeoutMs?: number } = {}): Promise<Data | undefined> {
    const { timeoutMs, ...others } = options
    if (typeof options !== 'object' || Object.keys(others).length > 0)
      throw this.#misused(misuseError(`waitFor "${name}" has only one option. Write { timeoutMs: MILLISECONDS }`))

    const limitMs = timeoutMs === undefined ? undefined : this.#duration(`timeoutMs of waitFor "${name}"`, timeoutMs)
    return (await this.#wait('wait', name, limitMs)) as Data | undefined
  }

  progress(value: unknown): void {
    const text = storedText('The progress', value ?? null, PROGRESS_BYTES_MAX)
    if (this.#hasEnded) return

    // One value is on its way at a time, and only the latest of the others follows it.
    if (this.#progress) this.#progress.next = text
    else this.#sendProgress(text)
  }

  /** Whether the handler is waiting for the queue, which must not count towards its timeout. */
  get isOnlySaving(): boolean {
    return this.#saving > 0 && this.#saving >= this.#busy
  }

  /** Resolves when the task is suspended. Whoever asks must then make the method return, because the attempt waits for that. */
  suspension(): Promise<void> {
    return (this.#suspension ??= Promise.withResolvers()).promise
  }

  /** Keeps sleeps and waits from suspending the task, while a handler in another process may still begin further steps. */
  keepAwake(isKeptAwake: boolean): void {
    this.#isKeptAwake = isKeptAwake
    this.#goOnWhenIdle()
  }

  /** Called for each item of a stream in another process. */
  extendTimeout(): void {
    this.#needs.onProgress()
  }

  /** Ends the task for a mistake that a handler in another process has found. @returns the error to throw */
  refuse(message: string): Error {
    return this.#misused(misuseError(message))
  }

  /** Waits until the method has returned or is suspended, and until its steps are saved. @returns how it ended, unless by itself */
  async follow(returned: Promise<unknown>): Promise<AttemptEnd | undefined> {
    await new Promise<unknown>((resolve) => {
      this.#onSuspended = () => this.#suspension ?? resolve(undefined)
      returned.then(resolve, resolve)
    })
    this.#hasEnded = true

    if (this.#busy > 0) await new Promise<void>((resolve) => (this.#onIdle = resolve))
    while (this.#progress) await this.#progress.sent
    return this.#suspendedAs
  }

  /** A mistake ends the task even if the handler catches its error. */
  get misuse(): Error | undefined {
    return this.#misuse
  }

  /** Returns the name of the step that has failed with this error, if that step will not run again. */
  stepOfSavedError(error: unknown): string | undefined {
    return this.#savedErrors.get(error)
  }

  /** Notes that the handler has not caught an error, although `aroundCall` has not returned yet. */
  uncaught(error: unknown): void {
    for (const [name, failure] of this.#failures) if (failure.error === error) this.#failures.delete(name)
  }

  abort(reason: Error): void {
    this.#abortReason ??= reason
  }

  handOver(): void {
    this.#isHandingOver = true
  }

  get #history(): SavedSteps {
    return (this.#steps ??= new SavedSteps(this.#start))
  }

  /** The time on the queue's clock. */
  #nowMs(): number {
    return Math.round(this.#start.nowMs + this.#needs.clock.nowMs() - this.#startedMs)
  }

  #reach(kind: TaskEntry['kind'], written: string): ReturnType<SavedSteps['reach']> {
    if (this.#abortReason) throw this.#abortReason

    return this.#checked(() => {
      const outer = currentStep.getStore()
      if (outer?.context === this && !outer.hasEnded)
        throw misuseError(`"${written}" is inside step "${outer.name}". Steps cannot be nested, so move it out`)
      if (this.#start.isForeign)
        throw misuseError(
          `"${written}" cannot be saved, because another project has queued this task and stores it. Let this method queue a task of its own project, and put the steps there`,
        )

      const reached = this.#history.reach(kind, written)
      if (kind !== 'wait') this.#failures.delete(reached.name)
      this.#goOnWhenIdle()
      return reached
    })
  }

  async #run(name: string, work: (step: TaskStep) => unknown): Promise<TaskEntry> {
    const { id } = this
    const step: TaskStep = {
      get id() {
        return `${id}-${hash('sha256', name).slice(0, 16)}`
      },
    }
    const running = { context: this, name, hasEnded: false }
    const startedMs = this.#nowMs()

    let value: unknown
    try {
      // A function that throws at once must not fail before the steps beside it have begun.
      value = await Promise.try(() => currentStep.run(running, work, step))
    } catch (error) {
      const entry: TaskEntry = { kind: 'step', name, startedMs, endedMs: this.#nowMs(), error: stepErrorOf(error) }
      this.#failures.set(name, { entry, error })
      this.#history.release(name)
      throw error
    } finally {
      running.hasEnded = true
    }

    const text = this.#checked(() => storedText(`The value of step "${name}"`, value, VALUE_BYTES_MAX))
    return { kind: 'step', name, startedMs, endedMs: this.#nowMs(), value: text }
  }

  async #wait(kind: 'sleep' | 'wait', written: string, limitMs: number | undefined): Promise<unknown> {
    if (this.#hasEnded) return this.#tooLate()

    const { name, saved } = this.#reach(kind, written)
    if (saved) return this.#replay(saved)
    if (this.#waits.length >= WAITS_MAX)
      throw this.#misused(misuseError(`A task can have at most ${WAITS_MAX} sleeps and waits at the same time`))

    const signal = kind === 'wait' ? written : undefined
    const sinceMs = this.#nowMs()
    const begun = this.#start.waits.find((wait) => wait.name === name && wait.signal === signal)
    const wait = begun ?? { name, signal, sinceMs, untilMs: limitMs === undefined ? undefined : sinceMs + limitMs }
    if (this.#failures.size > 0) await this.#whileBusy(async () => {})

    const outcome = Promise.withResolvers()
    this.#waits.push({ wait, round: this.#round, outcome })
    this.#goOnWhenIdle()
    return outcome.promise
  }

  /** Waits end one at a time, and the handler reacts to each before the next, so that it can begin a newer wait for a signal. */
  async #endWait({ pending, signal }: DueWait): Promise<void> {
    const { wait, outcome } = pending
    const kind = wait.signal === undefined ? 'sleep' : 'wait'
    const isTimedOut = kind === 'wait' && !signal ? true : undefined
    this.#waits = this.#waits.filter((each) => each !== pending)
    if (signal) this.#history.takeSignal(signal.name)

    this.#isEndingWait = true
    try {
      await this.#whileBusy(() =>
        this.#save({ kind, name: wait.name, startedMs: wait.sinceMs, endedMs: this.#nowMs(), isTimedOut }),
      )
      if (!this.#hasStoppedAtStep) outcome.resolve(storedValue(signal?.value))
    } catch (error) {
      outcome.reject(error)
    }
    this.#isEndingWait = false
  }

  async #replay(saved: TaskEntry): Promise<unknown> {
    const { name, error } = saved
    await this.#history.replay(saved)
    this.#moved()
    this.#needs.onProgress()
    if (!error) return storedValue(this.#history.valueOf(saved))

    const thrown = errorOfStep(error)
    this.#savedErrors.set(thrown, name)
    throw thrown
  }

  /** Runs `work` after the failures that the handler has caught are saved. */
  async #whileBusy<Result>(work: () => Promise<Result>): Promise<Result | undefined> {
    this.#busy++
    try {
      if (this.#failures.size > 0) this.#failuresSaved = this.#saveFailures(this.#failuresSaved)
      if (this.#failuresSaved) await this.#failuresSaved
      return this.#hasStoppedAtStep ? undefined : await work()
    } finally {
      this.#busy--
      this.#moved()
    }
  }

  async #saveFailures(earlier: Promise<void> | undefined): Promise<void> {
    const failures = [...this.#failures.values()]
    await earlier

    // A step beside the failed one may have gone on, while the error is still on its way out of the handler.
    await new Promise<void>(afterCallbacks)

    for (const failure of failures) {
      const { entry, error } = failure
      if (this.#hasEnded || this.#failures.get(entry.name) !== failure) continue

      this.#failures.delete(entry.name)
      this.#history.reach('step', entry.name)
      this.#savedErrors.set(error, entry.name)
      await this.#save(entry)
    }
  }

  async #save(entry: TaskEntry): Promise<void> {
    this.#checked(() => this.#history.count(entry))
    this.#saving++
    try {
      await this.#needs.link.save(entry)
      this.#needs.onProgress()
    } catch {
      // The handler must not take this for a failure of its step.
      this.#isHandingOver = this.#hasStoppedAtStep = true
    } finally {
      this.#saving--
    }
  }

  #moved(): void {
    this.#round++
    if (this.#busy === 0) this.#onIdle?.()
    this.#goOnWhenIdle()
  }

  #stopAtStep(): Promise<never> {
    this.#hasStoppedAtStep = true
    this.#goOnWhenIdle()
    return never()
  }

  /** Once the handler can begin nothing more, ends a wait that is over, or else suspends the task. */
  #goOnWhenIdle(): void {
    const moves = ++this.#moves
    const isWaiting = this.#waits.length > 0 && !this.#isKeptAwake
    if (!isWaiting && !this.#hasStoppedAtStep) return

    const unlessMoved = (act: () => void) => (): void => {
      if (moves === this.#moves && !this.#hasEnded) act()
    }
    afterCallbacks(unlessMoved(() => this.#goOn(unlessMoved(() => this.#suspend()))))
  }

  #goOn(suspend: () => void): void {
    const { clock, whenOvertaken } = this.#needs
    const due = this.#hasStoppedAtStep ? undefined : nextDue(this.#waits, this.#history.signals, this.#start.nowMs)

    // A running step may be followed by a newer wait for the signal.
    if (due && !this.#isEndingWait && (!due.signal || this.#busy === 0)) void this.#endWait(due)
    else if (this.#busy > 0) return
    else if (this.#hasStoppedAtStep || this.#waits.every(({ round }) => round === this.#round)) suspend()
    else if (whenOvertaken) whenOvertaken(suspend)
    else clock.after(OVERTAKEN_MS, suspend)
  }

  #suspend(): void {
    this.#hasEnded = true
    this.#suspendedAs = this.#hasStoppedAtStep
      ? { type: 'interrupted', reason: HANDED_OVER }
      : { type: 'suspended', waits: this.#waits.map(({ wait }) => wait) }
    this.#suspension?.resolve()
    this.#onSuspended?.()
  }

  #tooLate(): Promise<never> {
    if (this.#suspendedAs?.type === 'suspended') this.#needs.log.error(LATE_STEP, { task: this.id })
    return never()
  }

  #duration(what: string, value: unknown): number {
    if (typeof value === 'number' && value <= DELAY_MS_MAX) return Math.max(0, Math.ceil(value))
    throw this.#misused(misuseError(`${what} must be a number of milliseconds, up to 366 days`))
  }

  #checked<Result>(check: () => Result): Result {
    try {
      return check()
    } catch (error) {
      throw this.#misused(error as Error)
    }
  }

  #misused(error: Error): Error {
    this.#misuse ??= error
    this.abort(error)
    return error
  }

  #sendProgress(text: string | undefined): void {
    const sendNext = (): void => this.#sendProgress(this.#progress?.next)
    this.#progress =
      text === undefined
        ? undefined
        : { next: undefined, sent: this.#needs.link.progress(text).then(sendNext, sendNext) }
  }
}

/** A tick that a promise callback schedules comes after all other promise callbacks, which may begin further steps. */
function afterCallbacks(callback: () => void): void {
  void Promise.resolve().then(() => nextTick(callback))
}

/** A suspended handler is abandoned. An error would run its `catch` blocks, which would take the pause for a failure. */
function never(): Promise<never> {
  return new Promise(() => {})
}

/** Returns what a handler returns, or undefined once its task is suspended. This lets `aroundCall` release what it holds. */
export function untilSuspended(task: Task, returned: Promise<unknown>): Promise<unknown> {
  if (!(task instanceof TaskReplay)) return returned

  returned.catch((error: unknown) => task.uncaught(error))
  return Promise.race([returned, task.suspension()])
}
