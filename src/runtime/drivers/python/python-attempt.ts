import { AsyncLocalStorage } from 'node:async_hooks'
import { isErrorCode, messageOf, P2PError } from '../../../base/errors.ts'
import { ServiceError } from '../../../service/sdk/service-error.ts'
import type { TaskStep } from '../../../service/sdk/task.ts'
import type { TaskReplay } from '../../../service/tasks/task-replay.ts'
import { UnstorableValue } from '../../../service/tasks/task-value.ts'
import { describeForPython } from './python-error.ts'
import type { LinkMessage } from './python-link.ts'
import { ATTEMPT_OUTCOME, type ReachedStep, type StepOutcome, type TaskMessage } from './python-messages.ts'

const ABANDONED: StepOutcome = {
  error: { name: 'CancelledError', message: 'the method returned before this step ran' },
}

export interface PythonAttemptNeeds {
  task: TaskReplay
  /** Sends a message about this attempt to the process. */
  notify(message: LinkMessage): void
  /** Returns the time until the attempt's timeout, which each saved step moves. */
  timeoutMs(): number
  errorOf(described: unknown): Error
}

interface OpenStep {
  readonly outcome: PromiseWithResolvers<StepOutcome>
  /** Resolves when the task has taken note of the outcome. */
  answered?: Promise<void>
  /** Runs a function as if the step's own had called it. Set once the step runs. */
  within?: ReturnType<typeof AsyncLocalStorage.snapshot>
}

/** Makes the calls to `task` that the Python method of one attempt asks for. docs/internals/python.md describes the messages. */
export class PythonAttempt {
  readonly #needs: PythonAttemptNeeds
  /** The steps, sleeps and waits that have no answer yet, by their numbers. */
  readonly #open = new Map<number, OpenStep>()
  readonly #errors = new Map<number, unknown>()
  /** What the method was awaiting when it last said that it cannot go on. */
  #blockedOn: ReadonlySet<number> | undefined
  #received: Promise<void> = Promise.resolve()
  #starts: LinkMessage[] = []

  constructor(needs: PythonAttemptNeeds) {
    this.#needs = needs
    void needs.task.suspension().then(() => needs.notify({ isSuspended: true }))
  }

  receive(message: TaskMessage): void {
    // Only a service that writes to its socket itself can make this fail.
    this.#received = this.#received.then(() => this.#handle(message)).catch(() => {})
  }

  /** Returns the method's result, or throws its error. */
  async follow(response: Promise<unknown>): Promise<unknown> {
    const outcome = ATTEMPT_OUTCOME.parse(await response.finally(() => this.#finish()))
    if (outcome.failedStep === undefined) return valueOf(outcome)
    throw this.#errors.get(outcome.failedStep) ?? new Error('A step has failed')
  }

  async #finish(): Promise<void> {
    await this.#received
    for (const { outcome } of this.#open.values()) outcome.resolve(ABANDONED)
  }

  async #handle(message: TaskMessage): Promise<void> {
    if (message.action === 'progress') return this.#needs.task.progress(message.value)
    if (message.action === 'uncaught') return this.#needs.task.uncaught(this.#errors.get(message.number))
    if (message.action === 'item') return this.#extendTimeout()
    if (message.action === 'blocked')
      return this.#block(message.numbers.every((number) => this.#open.has(number)) ? message.numbers : undefined)

    this.#block(undefined)
    if (message.action === 'reach') return message.steps.forEach((step) => this.#reach(step))

    const step = this.#open.get(message.number)
    step?.outcome.resolve(message)
    // The method goes on without an answer to a failure, and its next message may repeat the step.
    if (step?.within && message.error !== undefined) await step.answered
  }

  #extendTimeout(): void {
    this.#needs.task.extendTimeout()
    this.#send([])
  }

  #block(numbers: number[] | undefined): void {
    this.#blockedOn = numbers && new Set(numbers)
    this.#needs.task.keepAwake(numbers === undefined)
  }

  #reach(reached: ReachedStep): void {
    const { number, within } = reached
    const step: OpenStep = { outcome: Promise.withResolvers() }
    const begin = (): Promise<unknown> => this.#begin(reached, step)
    const outer = within === null ? undefined : this.#open.get(within)?.within

    this.#open.set(number, step)
    step.answered = (outer ? outer(begin) : begin()).then(
      (value) => this.#answer(number, { value }),
      (error: unknown) => {
        this.#errors.set(number, error)
        this.#answer(number, { error: describeStepError(error) })
      },
    )
  }

  #begin({ number, kind, name, ms }: ReachedStep, step: OpenStep): Promise<unknown> {
    const { task } = this.#needs
    switch (kind) {
      case 'step':
        return task.step(name, (running) => this.#run(number, step, running))
      case 'sleep':
        return task.sleep(name, ms ?? 0)
      case 'wait':
        return task.waitFor(name, ms === null ? {} : { timeoutMs: ms })
      case 'mistake':
        return Promise.reject(task.refuse(name))
    }
  }

  async #run(number: number, step: OpenStep, { id }: TaskStep): Promise<unknown> {
    step.within = AsyncLocalStorage.snapshot()
    // Steps that start together go in one message, so that none of them fails before the others have started.
    if (this.#starts.push({ number, stepId: id }) === 1) queueMicrotask(() => this.#send(this.#starts.splice(0)))

    const outcome = await step.outcome.promise
    if (outcome.error === undefined) return valueOf(outcome)
    throw this.#needs.errorOf(outcome.error)
  }

  #answer(number: number, answer: LinkMessage): void {
    this.#open.delete(number)
    if (this.#blockedOn?.has(number)) this.#block(undefined)
    this.#send([{ number, ...answer }])
  }

  #send(answers: LinkMessage[]): void {
    this.#needs.notify({ answers, timeoutMs: this.#needs.timeoutMs() })
  }
}

function valueOf({ value, invalid }: StepOutcome): unknown {
  return invalid === undefined ? value : new UnstorableValue(invalid)
}

/** Returns what Python raises as a `ServiceError`, a `CallError` or a `StepError`. */
function describeStepError(error: unknown): object {
  if (error instanceof ServiceError) return { reason: error.reason, message: error.message }
  if (error instanceof P2PError) return describeForPython(error)

  // The error of a saved failure has lost its class.
  const { name = 'Error', code, details } = error as Partial<P2PError>
  return { name, message: messageOf(error), ...(isErrorCode(code) && { code, details }) }
}
