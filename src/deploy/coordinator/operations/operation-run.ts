import { codeOf, DeployError, messageOf } from '../../../base/errors.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { spanText } from '../../../base/text/relative-time.ts'
import { SerialQueue } from '../../../base/async/serial-queue.ts'
import { type Clock, delay } from '../../../base/time.ts'
import type { OperationCancellation, OperationTarget } from '../../contract/operation.ts'
import type { Holds } from './holds.ts'
import type { OperationStore } from './operation-store.ts'
import { actorOf } from './operation-text.ts'
import {
  type StepAction,
  hasEnded,
  type OperationRules,
  type Step,
  type StepContext,
  type StepResult,
  type StepRunner,
  type StepRunners,
  type StoredOperation,
  WAIT_MS_MAX,
} from './operation.ts'
import { stepsAfterFailure } from '../undo/revert-steps.ts'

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
  /** Runs work while no change of the target is being planned. */
  inTurn: <T>(target: OperationTarget, work: () => Promise<T>) => Promise<T>
  /** Describes what runs after a cancellation. */
  describe: (operation: StoredOperation) => string | undefined
}

/** Takes one stored operation to its end, for as long as this node leads. */
export class OperationRun {
  readonly #needs: OperationRunNeeds
  readonly #id: number
  /** Aborted when this node stops leading. */
  readonly #leading = new AbortController()
  /** Also aborted when the operation ends without being undone. */
  readonly #continuing = new AbortController()
  /** Also aborted when the operation is cancelled. The steps that undo it get a new one. */
  #stepping = new AbortController()
  readonly #checks = new Set<() => void>()
  readonly #writes = new SerialQueue()
  /** Why something else has taken over from the operation. */
  #abandonment: string | undefined
  /** Set once the result is decided. */
  #isEnding = false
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

  /** Resolves once the operation meets a condition, has ended, or is left to the next leader. */
  async reaches(isMet: (operation: StoredOperation) => boolean): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const check = (): void => void (isMet(this.#operation) && resolve())
    this.#checks.add(check)
    check()
    await Promise.race([promise, this.done])
    this.#checks.delete(check)
  }

  /** Interrupts the steps, and undoes them. Resolves once that decision is durable. */
  async cancel(cancellation: OperationCancellation): Promise<void> {
    const operation = this.#operation
    const isUndoing = operation.isUndoing ?? operation.cancellation !== undefined
    if (this.#isEnding || this.#abandonment !== undefined || (isUndoing && !cancellation.isForced)) return
    this.#needs.store.remember({ ...operation, cancellation })
    const written = this.#write()
    this.#interrupt(new Error('The operation was cancelled'), cancellation.isForced)
    await written
  }

  /** Ends the operation without undoing it, because something else takes over. */
  abandon(reason: string): Promise<void> {
    if (this.#isEnding) return this.done
    this.#abandonment ??= reason
    this.#interrupt(new Error(reason), true)
    return this.done
  }

  /** Leaves the operation to the next leader. */
  async stop(): Promise<void> {
    this.#leading.abort(new Error('The coordinator stopped leading'))
    this.#interrupt(this.#leading.signal.reason, true)
    await this.done
    await this.#writes.settled
  }

  #interrupt(reason: unknown, isFinal: boolean): void {
    if (isFinal) this.#continuing.abort(reason)
    this.#stepping.abort(reason)
    this.wake()
  }

  get #operation(): StoredOperation {
    return this.#needs.store.get(this.#id) as StoredOperation
  }

  async #run(mayBegin: () => boolean): Promise<void> {
    const { message, cancellation, isUndoing } = this.#operation
    // A message before the end means that an earlier leader was abandoning the operation.
    this.#abandonment = message
    if (!cancellation || (isUndoing && !cancellation.isForced)) await this.#runSteps(mayBegin)
    if (this.#beginUndo()) await this.#runSteps(mayBegin)
    this.#closeSteps()
    this.#isEnding = true
    await this.#end()
  }

  /** Adds the steps that undo a failed or cancelled operation. @returns whether there is anything to undo */
  #beginUndo(): boolean {
    const { store, rules } = this.#needs
    this.#closeSteps()
    const operation = this.#operation
    const { cancellation, isUndoing, steps } = operation
    if (isUndoing || cancellation?.isForced || this.#abandonment !== undefined || !this.#hasFailed()) return false
    const planned =
      (cancellation && rules.cancel?.(operation)) ?? rules.undo?.(operation) ?? stepsAfterFailure(operation)
    if (!planned) return false
    const added = planned.map((step): Step => ({ ...step, state: 'waiting', isUndo: true }))
    store.remember({ ...operation, isUndoing: true, steps: [...steps, ...added] })
    this.#stepping = new AbortController()
    return true
  }

  /** Gives the steps that were interrupted, or never began, their final state. */
  #closeSteps(): void {
    this.#leading.signal.throwIfAborted()
    const { steps, cancellation } = this.#operation
    const first = steps.findIndex((step) => !hasEnded(step))
    const closed = steps.map((step, index): Step => {
      if (hasEnded(step)) return step
      if (this.#abandonment !== undefined) return { ...step, state: 'skipped', message: this.#abandonment }
      const isInterrupted = step.state === 'running' || (index === first && !steps.some(isRunning))
      return isInterrupted ? { ...step, state: 'failed', message: 'it was cancelled' } : { ...step, state: 'skipped' }
    })
    // A cancellation may come too late to interrupt anything.
    const isTooLate = !closed.some(({ state }) => state === 'failed')
    this.#needs.store.remember({
      ...this.#operation,
      steps: closed,
      cancellation: isTooLate ? undefined : cancellation,
    })
  }

  async #end(): Promise<void> {
    const { clock, log, store, holds, rules, describe, onChange } = this.#needs
    const reason = this.#abandonment
    const state = reason === undefined && !this.#hasFailed() ? 'succeeded' : 'failed'
    await this.#persistently(this.#leading.signal, async () => {
      // The next leader must come to the same result.
      await this.#writes.run(() => store.write({ ...this.#operation, message: reason }))
      const ended: StoredOperation = { ...this.#operation, state, message: reason, endedAtMs: clock.wallMs() }
      const result = await rules.finish(ended)
      await holds.release(({ operation }) => operation === this.#id)
      const { cancellation } = ended
      const sentences = cancellation ? [`Cancelled by ${actorOf(cancellation.by)}`, result, describe(ended)] : [result]
      const message = reason ?? sentences.filter(Boolean).join('. ')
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
    const pending = this.#operation.steps.flatMap((step, index) => (hasEnded(step) ? [] : index))
    this.#busy += pending.length
    await Promise.allSettled(pending.map((index) => this.#runStep(index, mayBegin).finally(() => this.#pause())))
  }

  async #runStep(index: number, mayBegin: () => boolean): Promise<void> {
    const current = (): Step => this.#operation.steps[index] as Step
    const runner = this.#needs.runners[current().action] as StepRunner<StepAction['action']>
    const context = this.#contextOf(index)
    await this.#until(mayBegin)
    if (current().state === 'waiting') {
      const turn = await this.#until(() => this.#turnOf(current(), runner))
      await context.save(turn)
      if (hasEnded(turn)) return
    }
    let attempts = 0
    let busyAttempts = 0
    const result = await this.#persistently(context.signal, () =>
      runner.run(current(), context).catch((error: unknown): StepResult => {
        const busyMessage = codeOf(error) === 'P2P_DEPLOY_BUSY' ? runner.busyMessage : undefined
        if (busyMessage) context.report(busyMessage)
        const isFinal = busyMessage
          ? ++busyAttempts * RETRY_MS > WAIT_MS_MAX
          : isRefusal(error) || (!codeOf(error)?.startsWith('P2P_STORAGE_') && ++attempts >= ATTEMPTS_MAX)
        if (context.signal.aborted || !isFinal) throw error
        return { state: 'failed', message: messageOf(error) }
      }),
    )
    await context.save({ message: undefined, ...result })
  }

  /** Returns the next state of a waiting step, or undefined if it has to wait. */
  #turnOf(step: Step, runner: StepRunner<StepAction['action']>): Pick<Step, 'state' | 'message'> | undefined {
    const { steps, isUndoing } = this.#operation
    const isAtomic = this.#needs.rules.undo !== undefined || this.#operation.isAtomic
    if (isAtomic && !isUndoing && this.#hasFailed()) return { state: 'skipped' }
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
    const { clock, store, onChange, isIdle, inTurn } = this.#needs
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
    const waitFor = async <T>(work: Promise<T>, interruption = signal): Promise<T> => {
      let hasSettled = false
      void Promise.allSettled([work]).then(() => {
        hasSettled = true
        this.wake()
      })
      await this.#until(() => hasSettled, interruption)
      return work
    }
    const until: StepContext['until'] = (check, limit = WAIT_MS_MAX) => {
      let last = { message: this.#operation.steps[index]?.message, atMs: clock.nowMs() }
      return this.#until(() => {
        const result = check()
        if (result !== undefined && result !== false) return result
        const { message } = this.#operation.steps[index] as Step
        if (message !== last.message) last = { message, atMs: clock.nowMs() }
        const limitMs = typeof limit === 'number' ? limit : limit()
        if (clock.nowMs() - last.atMs < limitMs) return undefined
        const cause = message === undefined ? '' : `. ${message}`
        throw new DeployError('P2P_DEPLOY_REFUSED', `it made no progress for ${spanText(limitMs)}${cause}`)
      })
    }
    return {
      signal,
      operation: () => this.#operation,
      until,
      waitFor: (work) => waitFor(work),
      complete: (work) => waitFor(work, this.#continuing.signal),
      save,
      assignRevision: (revision, effects) => {
        store.remember({ ...this.#operation, revision, effects })
        return save({})
      },
      report: (message, log) => {
        const shown = this.#operation.steps[index]
        if (shown?.message === message && shown.log === log) return
        change({ message, ...(log && { log }) })
        // The caller may be a check of `until`, which `onChange` would run again.
        queueMicrotask(onChange)
      },
      claim: async (target) => {
        const take = async (): Promise<boolean> => {
          if (signal.aborted || !isIdle(target)) return false
          change({ claimed: target })
          return true
        }
        // Unlike `waitFor`, this delays the response, so the client sees a step begin if its target is idle.
        const interrupted = new Promise<false>((resolve) => signal.addEventListener('abort', () => resolve(false)))
        do await this.#until(() => isIdle(target))
        while (!(await Promise.race([inTurn(target, take), interrupted])))
        await save({})
      },
    }
  }

  /** Stores the operation. Steps that change at the same time share one write. */
  #write(): Promise<void> {
    return this.#writes.runMerged(() => this.#needs.store.write(this.#operation))
  }

  #until<T>(check: () => T | undefined | false, signal = this.#stepping.signal): Promise<T> {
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

function isRunning({ state }: Step): boolean {
  return state === 'running'
}

/** Whether a retry would not fix the error. A node may be busy only for a moment. */
function isRefusal(error: unknown): boolean {
  const code = codeOf(error) ?? ''
  return error instanceof DeployError || (/^P2P_(?:DEPLOY|GATEWAY|ARTIFACT)_/.test(code) && code !== 'P2P_DEPLOY_BUSY')
}
