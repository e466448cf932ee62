import { Listeners } from '../../base/async/listeners.ts'
import type { SecretMask } from '../../base/secrets/secret-mask.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { Attempt, AttemptEnd, AttemptHost, TaskEntry, AttemptInterruption } from './attempt.ts'

/** How long a handler may go on after its timeout has aborted its signal. After that, only the end of its process can end the attempt. */
export const STUCK_AFTER_MS = 5 * 60_000

export interface InstanceTasksNeeds {
  clock: Clock
  host: AttemptHost
  /** Applied to errors, which are stored and shown. */
  mask?: SecretMask | undefined
  /** Resolves when the instance's event loop has had a turn. Absent if it shares the node's. */
  ping?: (() => Promise<void>) | undefined
  /** Called when an attempt has ignored its timeout for too long. */
  onStuck?: ((reason: string) => void) | undefined
}

interface Running extends PromiseWithResolvers<AttemptEnd> {
  stuckTimer?: Timer
  isStuck?: boolean
}

/** The attempts that one run of an instance has, as its node sees them. */
export class InstanceTasks {
  readonly ping: InstanceTasksNeeds['ping']
  readonly #needs: InstanceTasksNeeds
  readonly #running = new Map<string, Running>()
  readonly #listeners = new Listeners()
  #isClosed = false
  #pauses = 0
  #isAbandoned = false

  constructor(needs: InstanceTasksNeeds) {
    this.ping = needs.ping
    this.#needs = needs
  }

  /** Whether it takes new attempts. */
  get isOpen(): boolean {
    return !this.#isClosed && this.#pauses === 0
  }

  /** The number of running attempts that can still be expected to end. */
  get count(): number {
    return [...this.#running.values()].filter(({ isStuck }) => !isStuck).length
  }

  /** @see AttemptHost.run */
  run(attempt: Attempt): Promise<AttemptEnd> {
    if (!this.isOpen) return Promise.resolve({ type: 'returned' })

    const { task } = attempt.start
    const running: Running = Promise.withResolvers<AttemptEnd>()
    const { mask } = this.#needs
    const { progress } = attempt.link
    const save = (entry: TaskEntry): Promise<void> =>
      attempt.link.save(entry.error && mask ? { ...entry, error: mask.fields({ ...entry.error }) } : entry)
    const timedOut = (): void => {
      running.stuckTimer ??= this.#needs.clock.after(STUCK_AFTER_MS, () => this.#giveUp(attempt, running))
      attempt.link.timedOut()
    }

    this.#running.set(task, running)
    void this.#needs.host.run({ ...attempt, link: { save, progress, timedOut } }).then((end) => this.#end(task, end))
    return running.promise
  }

  interrupt(task: string, interruption: AttemptInterruption): void {
    this.#needs.host.interrupt(task, interruption)
  }

  /**
   * Takes no more attempts for now, and lets other instances take each task over at its next step.
   * @returns a function that ends the pause
   */
  pause(): () => void {
    this.#handOver()
    this.#pauses++
    return () => {
      this.#pauses--
      this.#isAbandoned &&= !this.isOpen
    }
  }

  /** Like {@link pause}, but for good. Resolves as {@link idle} does. */
  finish(): Promise<void> {
    this.#handOver()
    this.#isClosed = true
    return this.idle()
  }

  /** Stops waiting for the attempts of a paused instance, because it is about to be stopped. @returns their number */
  abandon(): number {
    this.#isAbandoned = true
    this.#listeners.emit()
    return this.count
  }

  /** Resolves when an instance that is not open has no attempt left to wait for. */
  idle(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const check = (): void => {
      if (this.count > 0 && !this.#isAbandoned) return
      unsubscribe()
      resolve()
    }
    const unsubscribe = this.#listeners.add(check)
    check()
    return promise
  }

  /** Ends the attempts that are left when the process has exited. */
  exited(reason: string, isCrash: boolean): void {
    const taskCount = this.#running.size
    this.#isClosed = true

    for (const [task, { isStuck }] of this.#running) {
      if (isStuck) this.#end(task, STUCK)
      else this.#end(task, isCrash ? { type: 'crashed', reason, taskCount } : STOPPED)
    }
  }

  #handOver(): void {
    if (this.isOpen) for (const task of this.#running.keys()) this.interrupt(task, 'hand-over')
  }

  #masked(end: AttemptEnd): AttemptEnd {
    const { mask } = this.#needs
    if (!mask) return end

    if (end.type === 'crashed') return { ...end, reason: mask.text(end.reason) }
    if (end.type === 'succeeded' && end.resultError) return { ...end, resultError: mask.text(end.resultError) }
    if (end.type !== 'failed') return end
    return { ...end, error: mask.fields({ ...end.error }), callerMessage: mask.text(end.callerMessage) }
  }

  #giveUp({ method, start }: Attempt, running: Running): void {
    running.isStuck = true
    this.#needs.onStuck?.(`task ${start.task} of ${method} is still running long after its timeout`)
    this.#listeners.emit()
  }

  #end(task: string, end: AttemptEnd): void {
    const running = this.#running.get(task)
    this.#running.delete(task)
    running?.stuckTimer?.cancel()
    running?.resolve(this.#masked(end))
    if (!this.isOpen) this.#listeners.emit()
  }
}

const STOPPED: AttemptEnd = { type: 'interrupted', reason: 'Its instance was stopped' }

const STUCK_MESSAGE =
  "The handler was still running 5 minutes after its timeout, so its instance was replaced. Pass the call's signal to whatever it waits for, or raise timeoutMs"
const STUCK: AttemptEnd = {
  type: 'failed',
  error: { name: 'RpcError', code: 'P2P_RPC_DEADLINE_EXCEEDED', message: STUCK_MESSAGE },
  callerMessage: STUCK_MESSAGE,
}
