import type { IndexedItem } from '../../base/binary/swap-remove-list.ts'
import type { EndAction } from '../../base/logging/audit.ts'
import { Cancellation, newSpanId, type ReceivedCall, type Reply } from '../../rpc/index.ts'
import type { NodeId, Principal, Subject } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import { boundService } from './bound-service.ts'
import type { CallCause } from './call-context.ts'
import type { LocalMethod } from './dispatch/local-method.ts'
import type { MethodGuard } from './dispatch/method-guard.ts'
import type { PeerShare } from './dispatch/peer-shares.ts'
import type { MethodCall } from '../sdk/method.ts'
import type { ServiceRuntime } from '../sdk/service-runtime.ts'
import type { Task } from '../sdk/task.ts'
import { NO_TASK } from '../tasks/direct-call.ts'

/** A stream that can be aborted when its call is cancelled. */
export interface Abortable {
  abort(reason: Error): void
}

/**
 * An in-flight call to a local method. The method receives this object as its `call` argument. The service, signal and span ID are created lazily,
 * because most methods never read them.
 */
export class Invocation implements MethodCall, IndexedItem, CallCause {
  readonly method: LocalMethod
  readonly caller: Principal
  readonly subject: Subject | undefined
  readonly relayedBy?: NodeId
  readonly traceId: string
  readonly parentSpanId: string | undefined
  readonly isSampled: boolean | undefined
  readonly hops: number
  readonly startedMs: number
  /** The call's deadline. For a stream, the deadline is extended after each item. */
  deadlineMs: number
  /** Idle timeout of a stream. */
  idleMs: number | undefined
  /** Index in the dispatcher's list of open calls. */
  place = -1
  /** Whether the call is reported as a span. If so, nested calls must carry its span ID. */
  isTraced = false
  /** The guard that admitted this call. It must be notified when the call finishes. */
  guard: MethodGuard | undefined
  /** Load counter of the peer that sent the call, if any. */
  share: PeerShare | undefined
  /** Bytes that this call adds to `share`. */
  paramsBytes = 0
  /** Set while the audit log has the call, but not its outcome. */
  endAction: EndAction | undefined
  task: Task = NO_TASK
  /** Set on a node for an attempt of a task. It runs in place of the method, on the instance that was chosen for the attempt. */
  runAttempt: ((invocation: Invocation, reply: Reply) => void) | undefined
  readonly #random: Random
  #spanId: string | undefined
  #service: ServiceRuntime | undefined
  /** Receives the outcome. If undefined, the outcome is available only through `result`. */
  readonly #reply: Reply | undefined
  #result: PromiseWithResolvers<unknown> | undefined
  #outcome: Outcome | undefined
  #controller: AbortController | undefined
  #hasEnded = false
  #abortReason: Error | undefined
  #stream: Abortable | undefined
  #cancellation: Cancellation | undefined
  #onEnd: (() => void) | undefined

  constructor(
    method: LocalMethod,
    origin: ReceivedCall,
    deadlineMs: number,
    startedMs: number,
    random: Random,
    reply?: Reply,
  ) {
    this.method = method
    this.caller = origin.caller
    this.subject = origin.subject ?? ownSubjectOf(origin.caller)
    if (origin.relayedBy !== undefined) this.relayedBy = origin.relayedBy
    this.traceId = origin.traceId
    this.parentSpanId = origin.parentSpanId
    this.isSampled = origin.isSampled
    this.hops = origin.hops ?? 0
    this.deadlineMs = deadlineMs
    this.startedMs = startedMs
    this.#random = random
    this.#spanId = origin.ownSpanId
    this.#reply = reply
  }

  get service(): ServiceRuntime {
    return (this.#service ??= boundService(this.method.runtime, this))
  }

  /** Settles with the call's outcome. The promise is created lazily, because forwarded calls use a `Reply` instead. */
  get result(): Promise<unknown> {
    if (!this.#result) {
      this.#result = Promise.withResolvers()
      if (this.#outcome) settle(this.#result, this.#outcome)
    }
    return this.#result.promise
  }

  get spanId(): string {
    return (this.#spanId ??= newSpanId(this.#random))
  }

  /** Span ID to forward with the call; undefined if the call is not traced. */
  get ownSpanId(): string | undefined {
    return this.isTraced ? this.spanId : undefined
  }

  /**
   * Whether the call has settled or been cancelled, and its stream has closed. Any work that the method does after that point is not part of
   * the call.
   */
  get hasEnded(): boolean {
    return this.#hasEnded
  }

  get signal(): AbortSignal {
    if (!this.#controller) {
      this.#controller = new AbortController()
      if (this.#abortReason !== undefined) this.#controller.abort(this.#abortReason)
    }
    return this.#controller.signal
  }

  /** A cheaper equivalent of `signal` (a tenth of the cost), used for nested calls. */
  get cancellation(): Cancellation {
    if (!this.#cancellation) {
      this.#cancellation = new Cancellation()
      if (this.#abortReason !== undefined) this.#cancellation.cancel(this.#abortReason)
    }
    return this.#cancellation
  }

  /** Calls `listener` when the call finishes for any reason. */
  whenEnded(listener: () => void): void {
    if (this.#hasEnded) {
      listener()
      return
    }
    const before = this.#onEnd
    this.#onEnd = before
      ? () => {
          before()
          listener()
        }
      : listener
  }

  resolve(value: unknown): void {
    this.#settled({ value })
    this.#ended()
  }

  reject(error: unknown): void {
    this.#settled({ error })
    this.#ended()
  }

  /** Responds with a stream. The call stays open until {@link streamEnded}. */
  resolveStream(stream: Abortable): void {
    this.#stream = stream
    this.#settled({ value: stream })
  }

  streamEnded(): void {
    this.#ended()
  }

  /** Rejects the call or aborts its stream, and aborts the method's signal. */
  abort(reason: Error): void {
    this.#abortReason = reason
    this.reject(reason)
    this.#stream?.abort(reason)
    this.interrupt(reason)
  }

  /** Aborts the method's signal and its nested calls, but keeps the call open. */
  interrupt(reason: Error): void {
    this.#abortReason ??= reason
    this.#cancellation?.cancel(reason)
    this.#controller?.abort(reason)
  }

  /** Only the first outcome counts, because an aborted stream has already resolved the call. */
  #settled(outcome: Outcome): void {
    if (this.#outcome) return
    this.#outcome = outcome
    if (this.#reply) settle(this.#reply, outcome)
    if (this.#result) settle(this.#result, outcome)
  }

  #ended(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#onEnd?.()
  }
}

type Outcome = { value: unknown } | { error: unknown }

function settle(reply: Reply, outcome: Outcome): void {
  if ('error' in outcome) reply.reject(outcome.error)
  else reply.resolve(outcome.value)
}

/** Returns the subject (end user) implied by the caller. A user always calls on their own behalf. */
function ownSubjectOf(caller: Principal): Subject | undefined {
  return caller.kind === 'person' ? { user: caller.name } : undefined
}
