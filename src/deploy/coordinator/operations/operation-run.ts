import { codeOf, DeployError, messageOf, P2PError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/log.ts'
import { SerialQueue } from '../../../base/serial-queue.ts'
import { type Clock, delay } from '../../../base/time.ts'
import type { OperationTarget } from '../../contract/operation.ts'
import type { Holds } from './holds.ts'
import type { OperationStore } from './operation-store.ts'
import {
  type Action,
  hasEnded,
  type OperationRules,
  type Step,
  type StepContext,
  type StepResult,
  type StepRunner,
  type StepRunners,
  type StoredOperation,
} from './operation.ts'

const RETRY_MS = 2_000
/** A step fails after this many unexpected errors. Those of the store do not count, because the failure could not be stored either. */
const ATTEMPTS_MAX = 15

export interface OperationRunNeeds {
  clock: Clock
  log: Logger
  store: OperationStore
  holds: Holds
  runners: StepRunners
  rules: OperationRules
  /** Called whenever the operation has changed. */
  onChange: () => void
  /** Whether no other operation works on a target. */
  isIdle: (target: OperationTarget) => boolean
  /** Runs work while no operation is being planned. */
  exclusively: <T>(work: () => Promise<T>) => Promise<T>
}

/** Takes one stored operation to its end, for as long as this node leads. */
export class OperationRun {
  readonly #needs: OperationRunNeeds
  readonly #id: number
  /** Aborted when this node stops leading. */
  readonly #leading = new AbortController()
  /** Also aborted when the operation is cancelled. */
  readonly #stepping = new AbortController()
  readonly #checks = new Set<() => void>()
  readonly #writes = new SerialQueue()
  #nextWrite: Promise<void> | undefined
  #cancellation: string | undefined
  /** The number of steps that are doing something other than waiting. */
  #busy = 0
  readonly #waiting = Promise.withResolvers<void>()
  /** Settles when the operation has ended or this node stops leading. Never rejects. */
  readonly done: Promise<void>

  /** @param mayBegin holds back all steps until it returns true */
  constructor(needs: OperationRunNeeds, id: number, mayBegin: () => boolean) {
    this.#needs = needs
    this.#id = id
    this.done = this.#run(mayBegin)
      .catch(() => {})
      .finally(() => this.#waiting.resolve())
  }

  /** Resolves once every step has first had to wait, or has ended. */
  get waiting(): Promise<void> {
    return this.#waiting.promise
  }

  /** Re-evaluates what the steps are waiting for. */
  wake(): void {
    for (const check of this.#checks) check()
  }

  /** Ends the operation without undoing it. */
  cancel(reason: string): Promise<void> {
    this.#cancellation ??= reason
    this.#stepping.abort(new Error(reason))
    this.wake()
    return this.done
  }

  /** Leaves the operation to the next leader. */
  async stop(): Promise<void> {
    this.#leading.abort(new Error('The coordinator stopped leading'))
    this.#stepping.abort(this.#leading.signal.reason)
    this.wake()
    await this.done
    await this.#writes.settled
  }

  get #operation(): StoredOperation {
    return this.#needs.store.get(this.#id) as StoredOperation
  }

  async #run(mayBegin: () => boolean): Promise<void> {
    const { clock, log, store, holds, rules, onChange } = this.#needs
    const { signal } = this.#leading
    await this.#runSteps(mayBegin)
    signal.throwIfAborted()
    if (rules.undo && this.#cancellation === undefined && this.#hasFailed() && !this.#operation.isUndoing) {
      const added = rules.undo(this.#operation).map((step): Step => ({ ...step, state: 'waiting' }))
      store.remember({ ...this.#operation, isUndoing: true, steps: [...this.#operation.steps, ...added] })
      await this.#runSteps(mayBegin)
    }
    const reason = this.#cancellation
    const steps = this.#operation.steps.map(
      (step): Step => (hasEnded(step) ? step : { ...step, state: 'skipped', message: reason }),
    )
    const state = reason === undefined && !this.#hasFailed() ? 'succeeded' : 'failed'
    await this.#persistently(signal, async () => {
      // The next leader must come to the same result.
      await this.#writes.run(() => store.write({ ...this.#operation, steps, message: reason }))
      const ended: StoredOperation = { ...this.#operation, steps, state, message: reason, endedAtMs: clock.wallMs() }
      const result = await rules.finish(ended)
      await holds.release(({ operation }) => operation === this.#id)
      const message = reason ?? result
      await store.write({ ...ended, message })
      store.remember({ ...ended, message })
    })
    const { kind, subject, message } = this.#operation
    log.info('An operation has ended', { operation: this.#id, kind, subject, state, result: message })
    onChange()
  }

  #hasFailed(): boolean {
    return this.#operation.steps.some(({ state }) => state === 'failed')
  }

  async #runSteps(mayBegin: () => boolean): Promise<void> {
    // A message before the end is that of a cancellation.
    this.#cancellation ??= this.#operation.message
    const pending = this.#operation.steps.flatMap((step, index) => (hasEnded(step) ? [] : index))
    this.#busy += pending.length
    await Promise.allSettled(pending.map((index) => this.#runStep(index, mayBegin).finally(() => this.#pause())))
  }

  async #runStep(index: number, mayBegin: () => boolean): Promise<void> {
    const current = (): Step => this.#operation.steps[index] as Step
    const runner = this.#needs.runners[current().action] as StepRunner<Action['action']>
    const context = this.#contextOf(index)
    await this.#until(mayBegin)
    if (current().state === 'waiting') {
      const turn = await this.#until(() => this.#turnOf(current(), runner))
      await context.save(turn)
      if (hasEnded(turn)) return
    }
    let attempts = 0
    const result = await this.#persistently(context.signal, () =>
      runner.run(current(), context).catch((error: unknown): StepResult => {
        const isFinal = isRefusal(error) || (!codeOf(error)?.startsWith('P2P_STORAGE_') && ++attempts >= ATTEMPTS_MAX)
        if (context.signal.aborted || !isFinal) throw error
        return { state: 'failed', message: messageOf(error) }
      }),
    )
    await context.save({ message: undefined, ...result })
  }

  /** Returns the next state of a waiting step, or undefined if it has to wait. */
  #turnOf(step: Step, runner: StepRunner<Action['action']>): Pick<Step, 'state' | 'message'> | undefined {
    const { steps, isUndoing } = this.#operation
    if (this.#needs.rules.undo && !isUndoing && this.#hasFailed()) return { state: 'skipped' }
    const [after = [], needs = []] = [step.after, step.needs].map((indexes) => indexes?.map((at) => steps[at] as Step))
    const unmet = needs.find(({ state }) => state === 'failed' || state === 'skipped')
    if (unmet) {
      const cause =
        unmet.action === 'deploy' ? `${unmet.service}, which was not deployed` : `the step "${unmet.title}" to succeed`
      return { state: 'skipped', message: `it needs ${cause}` }
    }
    const isMet = (needed: Step): boolean => runner.isMet?.(step, needed) ?? needed.state === 'succeeded'
    return after.every(hasEnded) && needs.every(isMet) ? { state: 'running' } : undefined
  }

  #contextOf(index: number): StepContext {
    const { store, onChange, isIdle, exclusively } = this.#needs
    const { signal } = this.#stepping
    const change = (changes: Partial<Step>): void => {
      const { steps } = this.#operation
      store.remember({ ...this.#operation, steps: steps.with(index, { ...steps[index], ...changes } as Step) })
    }
    const save = async (changes: Partial<Step>): Promise<void> => {
      this.#leading.signal.throwIfAborted()
      change(changes)
      await this.#persistently(signal, () => this.#write())
      onChange()
      signal.throwIfAborted()
    }
    const waitFor = async <T>(work: Promise<T>): Promise<T> => {
      let hasSettled = false
      void Promise.allSettled([work]).then(() => {
        hasSettled = true
        this.wake()
      })
      await this.#until(() => hasSettled)
      return work
    }
    return {
      signal,
      operation: () => this.#operation,
      until: (check) => this.#until(check),
      waitFor,
      save,
      report: (message) => {
        if (this.#operation.steps[index]?.message === message) return
        change({ message })
        // The caller may be a check of `until`, which `onChange` would run again.
        queueMicrotask(onChange)
      },
      claim: async (target) => {
        const take = async (): Promise<boolean> => {
          if (signal.aborted || !isIdle(target)) return false
          change({ claimed: target })
          return true
        }
        do await this.#until(() => isIdle(target))
        while (!(await waitFor(exclusively(take))))
        await save({})
      },
    }
  }

  /** Stores the operation. Steps that change at the same time share one write. */
  #write(): Promise<void> {
    this.#nextWrite ??= this.#writes.run(() => {
      this.#nextWrite = undefined
      return this.#needs.store.write(this.#operation)
    })
    return this.#nextWrite
  }

  #until<T>(check: () => T | undefined | false): Promise<T> {
    const { signal } = this.#stepping
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    const attempt = (): boolean => {
      try {
        signal.throwIfAborted()
        const result = check()
        if (result === undefined || result === false) return false
        resolve(result)
      } catch (error) {
        reject(error)
      }
      return true
    }
    if (attempt()) return promise
    const recheck = (): void => {
      if (!attempt()) return
      this.#checks.delete(recheck)
      this.#busy++
    }
    this.#checks.add(recheck)
    this.#pause()
    return promise
  }

  #pause(): void {
    if (--this.#busy === 0) this.#waiting.resolve()
  }

  /** Repeats work until it succeeds. */
  async #persistently<T>(signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    const { clock, log } = this.#needs
    for (;;) {
      signal.throwIfAborted()
      try {
        return await work()
      } catch (error) {
        signal.throwIfAborted()
        const { kind, subject } = this.#operation
        log.warning('Failed to continue an operation; will retry', { kind, subject, reason: messageOf(error) })
      }
      this.#waiting.resolve()
      await delay(clock, RETRY_MS, signal)
    }
  }
}

/** Whether a retry would not fix the error. */
function isRefusal(error: unknown): boolean {
  return error instanceof DeployError || (error instanceof P2PError && /^P2P_(?:GATEWAY|ARTIFACT)_/.test(error.code))
}
