import { AsyncLocalStorage } from 'node:async_hooks'
import type { Indexed } from '../../base/swap-remove-list.ts'
import { type Call, Cancellation, newSpanId, type ReceivedCall, type Reply } from '../../rpc/index.ts'
import type { NodeId, Principal, Subject } from '../../base/identity.ts'
import type { Random } from '../../base/random.ts'
import type { LocalMethod } from './dispatch/local-method.ts'
import type { MethodGuard } from './dispatch/method-guard.ts'
import type { PeerShare } from './dispatch/peer-shares.ts'
import type { MethodCall } from '../sdk/method.ts'
import type { ServiceRuntime } from '../sdk/service-runtime.ts'

/** A stream that can be broken off when its call is given up. */
export interface Abortable {
  abort(reason: Error): void
}

/**
 * One running call of a method of this node, and at the same time the object that the method gets. Signal and span id are created when
 * they are first read: most methods never do.
 */
export class Invocation implements MethodCall, Indexed, Cause {
  readonly method: LocalMethod
  readonly caller: Principal
  readonly subject: Subject | undefined
  readonly relayedBy?: NodeId
  readonly traceId: string
  readonly parentSpanId: string | undefined
  readonly isSampled: boolean | undefined
  readonly hops: number
  readonly startedMs: number
  /** Moved on by every item of a stream. */
  deadlineMs: number
  /** Longest time in which nothing may move in a stream. */
  idleMs: number | undefined
  /** Index in the dispatcher's list of open calls. */
  place = -1
  /** Its end will be reported as a span, so calls made for it must carry its span id. */
  isTraced = false
  /** Limits of the method that let this call begin; told of its end. */
  guard: MethodGuard | undefined
  /** Count of the node that brought it, if another node did. */
  share: PeerShare | undefined
  /** Bytes that it adds to `share`. */
  paramsBytes = 0
  readonly #random: Random
  #spanId: string | undefined
  /** Takes the outcome; undefined: only `result` does. */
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
    return this.method.runtime
  }

  /** Settles with the call. Created when it is first read: calls that are passed on have a reply and need no promise. */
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

  /** Span id under which the call is passed on; undefined if it is not traced. */
  get ownSpanId(): string | undefined {
    return this.isTraced ? this.spanId : undefined
  }

  /** Whether the call is settled or given up, and its stream has ended. Whatever the method still does belongs to no call. */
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

  /** Same as the signal, at a tenth of its cost: for calls made on behalf of this one. */
  get cancellation(): Cancellation {
    if (!this.#cancellation) {
      this.#cancellation = new Cancellation()
      if (this.#abortReason !== undefined) this.#cancellation.cancel(this.#abortReason)
    }
    return this.#cancellation
  }

  /** Calls `listener` when the call has ended, in whatever way. */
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

  /** Answers with a stream: the call goes on until {@link streamEnded}. */
  resolveStream(stream: Abortable): void {
    this.#stream = stream
    this.#settled({ value: stream })
  }

  streamEnded(): void {
    this.#ended()
  }

  /** Rejects the call or breaks off its stream, and aborts the method's signal. */
  abort(reason: Error): void {
    this.#abortReason = reason
    this.reject(reason)
    this.#stream?.abort(reason)
    this.#cancellation?.cancel(reason)
    this.#controller?.abort(reason)
  }

  /** Only the first outcome counts: a stream that breaks off has already been answered. */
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

/** A person calls for nobody else. */
function ownSubjectOf(caller: Principal): Subject | undefined {
  return caller.kind === 'person' ? { user: caller.name } : undefined
}

/** What code runs for: a call or an event. What it calls and publishes carries on trace, subject, deadline and cancellation. */
export interface Cause extends Pick<Call, 'traceId' | 'isSampled' | 'deadlineMs' | 'subject'> {
  /** Number of calls and events that caused one another before. */
  readonly hops: number
  readonly spanId: string | undefined
  readonly cancellation: Cancellation | undefined
  readonly hasEnded: boolean
}

export const callScope = new AsyncLocalStorage<Cause>()

/** Undefined also for code that goes on in the background after its call was answered: it is no longer part of that call. */
export function currentCause(): Cause | undefined {
  const cause = callScope.getStore()
  return cause?.hasEnded === false ? cause : undefined
}

export function currentTraceId(): string | undefined {
  return currentCause()?.traceId
}
