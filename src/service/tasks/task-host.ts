import { codeOf, type ErrorCode, messageOf, RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { DeadlineTimer, isStream, RawJson, readParams } from '../../rpc/index.ts'
import { callContext } from '../calls/call-context.ts'
import { CallerErrorMapper } from '../calls/dispatch/caller-error-mapper.ts'
import type { LocalMethod, OwnMethod } from '../calls/dispatch/local-method.ts'
import { Invocation } from '../calls/invocation.ts'
import { namedParams, parsedParams, parsedResult, validated } from '../definition/schema-check.ts'
import {
  type Attempt,
  type AttemptEnd,
  type AttemptHost,
  type AttemptInterruption,
  VALUE_BYTES_MAX,
} from './attempt.ts'
import { TaskReplay, type TaskReplayNeeds } from './task-replay.ts'
import { savedFailureOf, taskErrorOf } from './task-error.ts'
import { storedText, UnstorableValue } from './task-value.ts'

/** The errors of the task's own call that a retry cannot fix. Those of a nested call have another code by then. */
const PERMANENT: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'P2P_RPC_INVALID_PARAMS',
  'P2P_RPC_INVALID_REQUEST',
  'P2P_RPC_PARSE_ERROR',
])

const SUSPENDED = new RpcError('P2P_RPC_CANCELLED', 'The task has gone to sleep')

export interface TaskHostNeeds extends Pick<TaskReplayNeeds, 'whenOvertaken'> {
  clock: Clock
  random: Random
  log: Logger
  /** @param name as `service/method` */
  find: (name: string) => LocalMethod | undefined
}

interface Running {
  invocation: Invocation
  context: TaskReplay
  attempt: Attempt
  isTimedOut: boolean
}

/** Runs the attempts of one service's tasks, in the process that has its code. */
export class TaskHost implements AttemptHost {
  readonly #needs: TaskHostNeeds
  readonly #errors: CallerErrorMapper
  readonly #running = new Map<string, Running>()
  readonly #timer: DeadlineTimer
  #isStopping = false

  constructor(needs: TaskHostNeeds, nodeId: NodeId) {
    this.#needs = needs
    this.#errors = new CallerErrorMapper(needs.log, nodeId)
    this.#timer = new DeadlineTimer(needs.clock, (nowMs) => this.#abortOverdue(nowMs))
  }

  async run(attempt: Attempt): Promise<AttemptEnd> {
    const { clock, random, log, find, whenOvertaken } = this.#needs
    const { start, call, link } = attempt
    const method = find(attempt.method)
    if (!method?.invoke || this.#isStopping) return { type: 'returned' }

    const nowMs = clock.nowMs()
    const { timeoutMs } = method.descriptor
    const invocation = new Invocation(method, call, nowMs + timeoutMs, nowMs, random)
    const onProgress = (): void => {
      if (!running.isTimedOut) invocation.deadlineMs = clock.nowMs() + timeoutMs
    }
    const context = new TaskReplay({ clock, log, link, onProgress, whenOvertaken }, start)
    const running: Running = { invocation, context, attempt, isTimedOut: false }
    invocation.task = context

    this.#running.set(start.task, running)
    this.#timer.note(invocation.deadlineMs)
    const end = await this.#endOf(running, this.#invoke(method, invocation, start.params, onProgress))
    this.#running.delete(start.task)

    if (end.type === 'succeeded' || end.type === 'failed') invocation.resolve(undefined)
    else invocation.abort(SUSPENDED)
    return end
  }

  interrupt(task: string, interruption: AttemptInterruption): void {
    const running = this.#running.get(task)
    if (!running) return

    if (interruption === 'hand-over') running.context.handOver()
    else abort(running, new RpcError('P2P_RPC_CANCELLED', 'The task was cancelled', { task }))
  }

  /** Aborts the attempts, because the service is stopping. Those that fail from now on count as interrupted. */
  stop(reason: Error): void {
    this.#isStopping = true
    this.#timer.stop()
    for (const running of this.#running.values()) abort(running, reason)
  }

  /** @throws {InvalidParams} or whatever the method throws */
  async #invoke(method: OwnMethod, invocation: Invocation, text: string, onProgress: () => void): Promise<unknown> {
    let params: unknown
    try {
      params = namedParams(method.name, readParams(method.name, new RawJson(text)), method.parameterNames)
      if (method.params) params = parsedParams(method.name, await validated(method.params, params))
    } catch (error) {
      throw PERMANENT.has(codeOf(error) as ErrorCode) ? new InvalidParams(error as RpcError) : error
    }

    return callContext.run(invocation, async () => {
      const value = await method.invoke(params, invocation)
      if (!isStream(value)) return value

      for await (const _item of value) {
        invocation.signal.throwIfAborted()
        onProgress()
      }
      return undefined
    })
  }

  async #endOf({ invocation, context }: Running, returned: Promise<unknown>): Promise<AttemptEnd> {
    const suspended = await context.follow(returned)
    if (suspended && !context.misuse) return suspended

    let value: unknown
    try {
      if (context.misuse) throw context.misuse
      value = await returned
    } catch (error) {
      return this.#failed(invocation, context, error)
    }
    return this.#succeeded(invocation.method, context.id, value)
  }

  /** The work is done, so a result that cannot be stored must not make it run again. */
  async #succeeded({ name, result: schema }: LocalMethod, task: string, value: unknown): Promise<AttemptEnd> {
    try {
      const isChecked = schema && !(value instanceof UnstorableValue)
      const checked = isChecked ? parsedResult(name, await validated(schema, value)) : value
      return { type: 'succeeded', result: storedText('The result', checked, VALUE_BYTES_MAX) }
    } catch (error) {
      const resultError = taskErrorOf(error).message
      this.#needs.log.warning('Task succeeded, but its result was not kept', {
        task,
        method: name,
        reason: resultError,
      })
      return { type: 'succeeded', resultError }
    }
  }

  #failed(invocation: Invocation, context: TaskReplay, thrown: unknown): AttemptEnd {
    if (this.#isStopping) return { type: 'interrupted', reason: 'Its instance was stopped' }
    if (thrown instanceof InvalidParams)
      return { type: 'failed', error: refusalOf(thrown.error), callerMessage: thrown.error.message, isPermanent: true }

    const forCaller = this.#errors.of(thrown, invocation)
    const step = context.stepOfSavedError(thrown)
    const isPermanent = thrown === context.misuse || step !== undefined || PERMANENT.has(forCaller.code)
    const error = step === undefined ? taskErrorOf(thrown) : savedFailureOf(step, thrown)
    return { type: 'failed', error, callerMessage: messageOf(forCaller), isPermanent }
  }

  /** The attempt goes on until its handler returns, because the next one must not overlap it. */
  #abortOverdue(nowMs: number): number {
    let nextMs = Infinity
    for (const running of this.#running.values()) {
      const { invocation, context, attempt, isTimedOut } = running
      const { name, descriptor } = invocation.method
      if (isTimedOut) continue

      if (context.isOnlySaving) invocation.deadlineMs = nowMs + descriptor.timeoutMs
      if (invocation.deadlineMs > nowMs) {
        nextMs = Math.min(nextMs, invocation.deadlineMs)
        continue
      }

      const message = `${name} did not finish or save a step within ${descriptor.timeoutMs} ms. Raise its timeoutMs (in Python, timeout), or split its work into steps`
      running.isTimedOut = true
      attempt.link.timedOut()
      abort(running, new RpcError('P2P_RPC_DEADLINE_EXCEEDED', message, { method: name }))
    }
    return nextMs
  }
}

/** Tells an error in the task's own parameters from the same error of a nested call. */
class InvalidParams extends Error {
  readonly error: RpcError

  constructor(error: RpcError) {
    super(error.message)
    this.error = error
  }
}

function refusalOf(error: RpcError): ReturnType<typeof taskErrorOf> {
  return { ...taskErrorOf(error), stack: undefined }
}

function abort({ invocation, context }: Running, reason: Error): void {
  context.abort(reason)
  invocation.interrupt(reason)
}
