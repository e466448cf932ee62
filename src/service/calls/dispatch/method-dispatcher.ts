import type { AuditTrail } from '../../../base/logging/audit.ts'
import { P2PError, RpcError } from '../../../base/errors.ts'
import { type NodeId, principalLabel } from '../../../base/cluster/identity.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { METHOD_FAILED } from '../../../base/logging/log-error.ts'
import type { Random } from '../../../base/random.ts'
import { type Clock, delay } from '../../../base/time.ts'
import { RECORD_MS_MAX } from '../routing/resilience.ts'
import { builtInRefusalOf, type KnownScopes, refusalOf } from './access.ts'
import { OWN_TASK } from './caller-tracker.ts'
import { CallerErrorMapper } from './caller-error-mapper.ts'
import { SwapRemoveList } from '../../../base/binary/swap-remove-list.ts'
import {
  DeadlineTimer,
  idleTimeoutError,
  isStream,
  ITEM,
  RawJson,
  readParams,
  readResult,
  type ReceivedCall,
  type Reply,
  RESULT,
  sendable,
  type ValueRules,
} from '../../../rpc/index.ts'
import { callContext } from '../call-context.ts'
import { Invocation } from '../invocation.ts'
import type { LocalMethod } from './local-method.ts'
import { LocalStream } from './local-stream.ts'
import { isGuarded, MethodGuard } from './method-guard.ts'
import { isPrivileged, PrivilegedCalls, recordOutcome } from './privileged-calls.ts'
import { PARAMS_BYTES_MAX, peerOf, PeerShares } from './peer-shares.ts'
import { EVERYONE, RESULT_NAMESPACE, type ResultCache, type ResultOwner, resultKey } from './result-cache.ts'
import { namedParams, parsedParams, parsedResult, validated } from '../../definition/schema-check.ts'
import type { Schema } from '../../sdk/schema.ts'
import { type SpanListener, spanError } from '../call-span.ts'
import { removedStackOf } from '../thrown-at.ts'

/** Maximum number of concurrent calls on this node, including cancelled calls whose methods are still running. */
export const INVOCATIONS_MAX = 16_384

const CANCELLED = new RpcError('P2P_RPC_CANCELLED', 'The call was cancelled')

/** Maximum depth of nested calls. The limit is far higher than any design needs, but low enough to break a cycle quickly. */
export const HOPS_MAX = 32

export interface MethodDispatcherNeeds {
  clock: Clock
  random: Random
  log: Logger
  cache?: ResultCache | undefined
  /** Records the privileged calls that users make. Undefined in a service's process, because the node has already recorded those calls. */
  audit?: AuditTrail | undefined
  /** Receives a span for each call. Absent in a service's process, because the node reports the spans. */
  spans?: SpanListener | undefined
  /** Absent if no service belongs to a project. */
  scopes?: KnownScopes | undefined
  /** Set in a service's process. Its node has already checked the caller, and only the node knows the service's project. */
  isAccessChecked?: true
  /** Set if the methods return what was just parsed from JSON, which needs no check before it is sent on. */
  returnsJson?: true | undefined
}

/** The call that a task makes. `name` may be a former name of its method. */
interface AttemptedCall {
  name: string
  method: LocalMethod
  origin: ReceivedCall
}

/** A call to a method with `rate` or `concurrency`. */
interface Guarded {
  guard: MethodGuard
  callerDeadlineMs: number
}

/**
 * Runs the methods of this node's services. Checks access, validates the parameters, enforces the deadline, and validates the result or each
 * stream item.
 */
export class MethodDispatcher {
  readonly #needs: MethodDispatcherNeeds
  readonly #nodeId: NodeId
  readonly #methods = new Map<string, LocalMethod>()
  /** Maps the name of each recently removed method to the time of its removal. */
  readonly #removed = new Map<string, number>()
  /** Guards for methods that set a rate or concurrency limit. */
  readonly #guards = new Map<LocalMethod, MethodGuard>()
  /** Calls that have a waiting caller or an open stream. */
  readonly #open = new SwapRemoveList<Invocation>()
  readonly #timer: DeadlineTimer
  readonly #shares = new PeerShares()
  readonly #errors: CallerErrorMapper
  readonly #privilegedCalls: PrivilegedCalls | undefined
  /** Number of calls whose methods have not returned, including cancelled calls. */
  #unfinished = 0

  constructor(needs: MethodDispatcherNeeds, nodeId: NodeId) {
    this.#needs = needs
    this.#nodeId = nodeId
    this.#errors = new CallerErrorMapper(needs.log, nodeId, needs.isAccessChecked)
    this.#privilegedCalls = needs.audit && new PrivilegedCalls(needs.audit, needs.clock)
    this.#timer = new DeadlineTimer(needs.clock, (nowMs) => this.#cancelExpired(nowMs))
  }

  tableSizes(): { running: number; unfinished: number } {
    return { running: this.#open.size, unfinished: this.#unfinished }
  }

  /** Adds methods, replacing any with the same name. In-flight calls to the replaced methods continue. */
  add(methods: Iterable<LocalMethod>): void {
    for (const method of methods) {
      for (const name of fullNamesOf(method)) this.#methods.set(name, method)
      if (isGuarded(method.descriptor)) this.#guards.set(method, new MethodGuard(this.#needs.clock, method.descriptor))
    }
  }

  /** Removes methods, unless they have already been replaced. */
  remove(methods: Iterable<LocalMethod>): void {
    const nowMs = this.#needs.clock.nowMs()
    for (const [name, atMs] of this.#removed) if (nowMs - atMs >= RECORD_MS_MAX) this.#removed.delete(name)
    for (const method of methods) {
      for (const name of fullNamesOf(method)) {
        if (this.#methods.get(name) !== method) continue
        this.#methods.delete(name)
        if (!method.isBuiltin) this.#removed.set(name, nowMs)
      }
      this.#guards.delete(method)
    }
  }

  /** Whether the method was recently removed from this node. If so, another node may be about to advertise the method. */
  wasHere(name: string): boolean {
    const atMs = this.#removed.get(name)
    return atMs !== undefined && this.#needs.clock.nowMs() - atMs < RECORD_MS_MAX
  }

  /** Also finds a method by a former name. */
  find(name: string): LocalMethod | undefined {
    return this.#methods.get(name)
  }

  /** Starts a call. The outcome, including any rejection, goes to `reply` and to the invocation's result. */
  start(method: LocalMethod, params: unknown, origin: ReceivedCall, reply?: Reply): Invocation {
    const nowMs = this.#needs.clock.nowMs()
    const deadlineMs = Math.min(origin.deadlineMs, nowMs + method.descriptor.timeoutMs)
    return this.#admit(new Invocation(method, origin, deadlineMs, nowMs, this.#needs.random, reply), params, origin)
  }

  /** Starts an attempt of a task as a call, with the same access rules, limits, metrics and span. It has no deadline here, and no cache. */
  startAttempt({ name, method, origin }: AttemptedCall, run: Invocation['runAttempt'], reply: Reply): void {
    const { clock, random } = this.#needs
    const isOwn = origin.caller.kind === 'node' && origin.caller.service === method.descriptor.service
    if (isOwn) method.callers?.noteName(name.slice(name.indexOf('/') + 1), OWN_TASK)
    if (name !== method.name) this.noteFormerName(name, method, origin)

    const invocation = new Invocation(method, origin, Infinity, clock.nowMs(), random, reply)
    invocation.runAttempt = run
    this.#admit(invocation, undefined, origin)
  }

  #admit(invocation: Invocation, params: unknown, origin: ReceivedCall): Invocation {
    const { method } = invocation
    if (this.#needs.spans?.wants(origin.traceId, origin.isSampled, method.descriptor.service))
      invocation.isTraced = true
    const peer = peerOf(origin, this.#nodeId)
    if (peer !== undefined) invocation.share = this.#shares.of(peer)
    const guard = this.#guards.size > 0 ? this.#guards.get(method) : undefined
    const refusal =
      this.#accessError(method, origin) ??
      builtInRefusalOf(method, origin) ??
      this.#admissionError(invocation) ??
      guard?.refusalOf(origin.caller, origin.relayedBy) ??
      this.#privilegedCalls?.refusalOf(invocation, origin)
    if (refusal) {
      this.#refuse(invocation, refusal)
      return invocation
    }
    method.stats.begin()
    method.callers?.note(method.descriptor.name, origin.caller)
    this.#track(invocation)
    if (invocation.share) {
      if (params instanceof RawJson) invocation.paramsBytes = params.bytesMax
      invocation.share.running++
      invocation.share.paramsBytes += invocation.paramsBytes
    }
    const guarded = guard && { guard, callerDeadlineMs: origin.deadlineMs }
    if (this.#privilegedCalls && isPrivileged(invocation))
      void this.#record(this.#privilegedCalls, invocation, params, guarded)
    else this.#begin(invocation, params, guarded)
    return invocation
  }

  /** Records that a caller still uses a former name of a method, so that the name is not removed by mistake. */
  noteFormerName(name: string, method: LocalMethod, origin: ReceivedCall): void {
    if (!this.#accessError(method, origin)) method.callers?.note(name.slice(name.indexOf('/') + 1), origin.caller)
  }

  /** Cancels a call whose caller is no longer waiting. */
  cancel(invocation: Invocation, reason: Error): void {
    if (this.#open.delete(invocation)) invocation.abort(reason)
  }

  /** Waits up to `limitMs` for calls to these methods to finish, then cancels the rest. */
  async drain(methods: Iterable<LocalMethod>, limitMs: number): Promise<void> {
    const draining = new Set(methods)
    const open = this.#open.list().filter(({ method, runAttempt }) => draining.has(method) && !runAttempt)
    if (open.length === 0) return
    const waiting = new AbortController()
    const limit = delay(this.#needs.clock, limitMs, waiting.signal).catch(() => {})
    const ended = open.map((invocation) => new Promise<void>((resolve) => invocation.whenEnded(resolve)))
    await Promise.race([Promise.all(ended), limit])
    waiting.abort()
    for (const invocation of open) this.cancel(invocation, stoppingError(invocation.method.name))
  }

  stop(): void {
    this.#timer.stop()
    for (const invocation of this.#open.list()) this.cancel(invocation, stoppingError(invocation.method.name))
  }

  #accessError({ descriptor }: LocalMethod, { caller }: ReceivedCall): RpcError | undefined {
    const { scopes, isAccessChecked } = this.#needs
    return isAccessChecked ? undefined : refusalOf(descriptor, caller, this.#nodeId, scopes)
  }

  #begin(invocation: Invocation, params: unknown, guarded: Guarded | undefined): void {
    if (guarded) this.#queue(invocation, params, guarded)
    else this.#serve(invocation, params)
  }

  /** Writes the audit record, then starts the privileged call. Never rejects. */
  async #record(acts: PrivilegedCalls, invocation: Invocation, params: unknown, guarded?: Guarded): Promise<void> {
    try {
      await acts.record(invocation)
    } catch (error) {
      this.#fail(invocation, error)
      return
    }
    // Do not run the method if the call was cancelled in the meantime.
    if (invocation.hasEnded) this.#returned(invocation, true)
    else this.#begin(invocation, params, guarded)
  }

  #refuse(invocation: Invocation, refusal: RpcError): void {
    this.#privilegedCalls?.refused(invocation, refusal)
    invocation.method.stats.count(0, true)
    if (refusal.code === 'P2P_RPC_RATE_LIMITED') invocation.method.stats.throttle()
    this.#reportSpan(invocation, 0, refusal)
    invocation.reject(refusal)
  }

  /**
   * Returns an error if there is no capacity for the call. The number of calls that a peer is running may not exceed the number of free call
   * slots. A single peer therefore gets half of all slots, two peers get a third each, and so on. This always leaves capacity for another
   * peer.
   */
  #admissionError(invocation: Invocation): RpcError | undefined {
    const { method, hops, share } = invocation
    if (invocation.deadlineMs <= invocation.startedMs) return deadlineExceededError(invocation)
    if (hops > HOPS_MAX) {
      const message = `Call to ${method.name} rejected: more than ${HOPS_MAX} nested calls. Check for services that call each other in a loop`
      return new RpcError('P2P_RPC_TOO_MANY_HOPS', message, { method: method.name, hops })
    }
    const left = INVOCATIONS_MAX - this.#unfinished
    if (left > 0 && share && (share.running >= left || share.paramsBytes >= PARAMS_BYTES_MAX)) {
      const message = `Call to ${method.name} rejected: node ${this.#nodeId} is already running ${share.running} calls from ${share.nodeId}, which is that node's share of the call limit. Try again later`
      return new RpcError('P2P_RPC_OVERLOADED', message, { method: method.name, node: this.#nodeId })
    }
    if (left > 0) return undefined
    const message = `Call to ${method.name} rejected: node ${this.#nodeId} is already running ${INVOCATIONS_MAX} calls. Try again later`
    return new RpcError('P2P_RPC_OVERLOADED', message, { method: method.name, node: this.#nodeId })
  }

  #track(invocation: Invocation): void {
    this.#unfinished++
    this.#open.add(invocation)
    this.#timer.note(invocation.deadlineMs)
  }

  #queue(invocation: Invocation, params: unknown, { guard, callerDeadlineMs }: Guarded): void {
    // The method's timeout limits its run time. Only the caller's deadline limits the wait for a slot.
    invocation.deadlineMs = callerDeadlineMs

    const refuse = (refusal: RpcError): void => {
      invocation.method.stats.throttle()
      this.#returned(invocation, true, refusal)
      this.#open.delete(invocation)
      invocation.reject(refusal)
    }
    guard.enter({
      owner: invocation.share?.nodeId ?? principalLabel(invocation.caller),
      get hasEnded() {
        return invocation.hasEnded
      },
      begin: () => {
        const endMs = this.#needs.clock.nowMs() + invocation.method.descriptor.timeoutMs
        if (!invocation.runAttempt) invocation.deadlineMs = Math.min(callerDeadlineMs, endMs)
        this.#timer.note(invocation.deadlineMs)
        invocation.guard = guard
        this.#serve(invocation, params)
      },
      drop: () => this.#returned(invocation, true),
      refuse,
    })
  }

  /** Runs the call and never throws. The result is awaited only if it is a promise, because most methods return synchronously. */
  #serve(invocation: Invocation, params: unknown): void {
    try {
      const { method, runAttempt } = invocation
      if (runAttempt) {
        runAttempt(invocation, this.#replyOf(invocation))
        return
      }
      if (method.forward && !this.#isCached(method)) {
        method.forward(params, invocation, this.#replyOf(invocation))
        return
      }
      const outcome = this.#checkAndRun(invocation, params)
      if (isThenable(outcome)) {
        outcome.then(
          (value) => this.#end(invocation, value),
          (error: unknown) => this.#fail(invocation, error),
        )
      } else this.#end(invocation, outcome)
    } catch (error) {
      this.#fail(invocation, error)
    }
  }

  /** Returns the reply handler for a method that runs in another process. */
  #replyOf(invocation: Invocation): Reply {
    return {
      resolve: (value) => this.#end(invocation, value),
      reject: (error) => this.#fail(invocation, error),
    }
  }

  #end(invocation: Invocation, outcome: unknown): void {
    const recorded = recordOutcome(invocation)
    if (recorded) return void recorded.then(() => this.#end(invocation, outcome))

    const value = invocation.method.forward && isStream(outcome) ? this.#stream(invocation, outcome) : outcome
    if (value instanceof LocalStream) {
      if (invocation.hasEnded) value.abort(stoppingError(invocation.method.name))
      else invocation.resolveStream(value)
      return
    }
    const isAwaited = this.#open.delete(invocation)
    this.#returned(invocation, !isAwaited)
    if (isAwaited) invocation.resolve(value)
  }

  #fail(invocation: Invocation, error: unknown): void {
    const failure = error instanceof P2PError ? error : this.#errors.of(error, invocation)
    const recorded = recordOutcome(invocation, failure)
    if (recorded) return void recorded.then(() => this.#fail(invocation, failure))

    const isAwaited = this.#open.delete(invocation)
    this.#returned(invocation, true, failure)
    if (isAwaited) invocation.reject(failure)
  }

  /** Called when the method has returned, even if the call was cancelled. */
  #returned(invocation: Invocation, isError: boolean, failure?: unknown): void {
    this.#unfinished--
    if (invocation.share) {
      invocation.share.running--
      invocation.share.paramsBytes -= invocation.paramsBytes
    }
    const durationMs = this.#needs.clock.nowMs() - invocation.startedMs
    invocation.method.stats.end(durationMs, isError)
    invocation.guard?.leave()
    this.#reportSpan(invocation, durationMs, isError ? (failure ?? CANCELLED) : undefined)
  }

  #reportSpan(invocation: Invocation, durationMs: number, failure: unknown): void {
    if (!invocation.isTraced) return
    const { method, traceId, spanId, parentSpanId, isSampled, caller, startedMs } = invocation
    this.#needs.spans?.ended({
      kind: 'call',
      service: method.descriptor.service,
      method: method.name,
      traceId,
      spanId,
      parentSpanId,
      isSampled,
      caller,
      startedMs,
      durationMs,
      error: spanError(failure),
      stack: removedStackOf(failure),
    })
  }

  /** @returns the outcome, or a promise of it */
  #checkAndRun(invocation: Invocation, params: unknown): unknown {
    const { method } = invocation
    if (method.forward) return this.#fromCache(invocation, params, params) ?? this.#invoke(invocation, params)
    const named = namedParams(method.name, readParams(method.name, params), method.parameterNames)
    const run = (input: unknown): unknown =>
      this.#fromCache(invocation, named, input) ?? this.#invoke(invocation, input)
    if (!method.params) return run(named)
    const checked = validated(method.params, named)
    if (checked instanceof Promise) return checked.then((result) => run(parsedParams(method.name, result)))
    return run(parsedParams(method.name, checked))
  }

  #isCached({ descriptor }: LocalMethod): boolean {
    return this.#needs.cache !== undefined && descriptor.cacheTtlMs > 0
  }

  /** @param named the parameters as they were before schema parsing, which are used as the cache key */
  #fromCache(invocation: Invocation, named: unknown, input: unknown): Promise<unknown> | undefined {
    const { method } = invocation
    const { cache } = this.#needs
    const { cacheTtlMs, hasSharedCache } = method.descriptor
    if (!cache || !this.#isCached(method)) return undefined
    const owner = hasSharedCache ? EVERYONE : invocation
    const key = resultKey(this.#nodeId, method.name, method.results.id, owner, readParams(method.name, named))
    if (key === undefined) return undefined
    return cache.getOrCompute(RESULT_NAMESPACE, key, cacheTtlMs, () => this.#compute(invocation, owner, input))
  }

  /** Computes a result that several calls may share. The computation gets the method's full timeout, and no single caller can cancel it. */
  async #compute(first: Invocation, { caller, subject, relayedBy }: ResultOwner, input: unknown): Promise<unknown> {
    const { clock, random } = this.#needs
    const nowMs = clock.nowMs()
    const { traceId, parentSpanId, isSampled, hops, ownSpanId } = first
    const deadlineMs = nowMs + first.method.descriptor.timeoutMs
    const origin = { caller, subject, relayedBy, traceId, parentSpanId, isSampled, hops, ownSpanId, deadlineMs }
    const invocation = new Invocation(first.method, origin, deadlineMs, nowMs, random)
    this.#track(invocation)
    const settle = (end: () => void): void => {
      this.#unfinished--
      if (this.#open.delete(invocation)) end()
    }
    Promise.try(() => this.#invoke(invocation, input)).then(
      (value) => settle(() => invocation.resolve(readResult(first.method.name, value))),
      (error: unknown) => settle(() => invocation.reject(error)),
    )
    return invocation.result
  }

  /** @returns the result, or a promise of it */
  #invoke(invocation: Invocation, input: unknown): unknown {
    const { method } = invocation
    // A forwarded method makes no calls in this process, and the service's own process has already checked its result and errors.
    const { forward } = method
    if (forward) return new Promise((resolve, reject) => forward(input, invocation, { resolve, reject }))
    let value: unknown
    try {
      value = callContext.run(invocation, method.invoke, input, invocation)
    } catch (error) {
      throw this.#errors.of(error, invocation)
    }
    if (isThenable(value)) {
      return value.then(
        (settled) => this.#outcome(invocation, settled),
        (error: unknown) => {
          throw this.#errors.of(error, invocation)
        },
      )
    }
    return this.#outcome(invocation, value)
  }

  /** @returns the validated result or a promise of it, or a {@link LocalStream} for a streaming method */
  #outcome(invocation: Invocation, value: unknown): unknown {
    const { method } = invocation
    if (isStream(value)) {
      if (method.descriptor.isStream) return this.#stream(invocation, value)
      throw wrongOutcome(method, 'returned a stream but is not a streaming method. Set stream: true in its options')
    }
    if (method.descriptor.isStream) throw wrongOutcome(method, 'has stream: true but did not return an async iterable')
    return this.#checked(invocation, method.result, RESULT, value)
  }

  /** @returns a result or an item as its caller gets it, or a promise of that */
  #checked(invocation: Invocation, schema: Schema | undefined, rules: ValueRules, value: unknown): unknown {
    if (!schema) return this.#sendable(invocation, rules, value)

    const { name } = invocation.method
    const checked = validated(schema, value)
    if (!(checked instanceof Promise)) return this.#sendable(invocation, rules, parsedResult(name, checked))
    return checked.then((result) => this.#sendable(invocation, rules, parsedResult(name, result)))
  }

  #sendable({ method, traceId }: Invocation, rules: ValueRules, value: unknown): unknown {
    if (method.isBuiltin || this.#needs.returnsJson || (rules === ITEM && value instanceof Uint8Array)) return value

    // The mistake is the method's, so its own log must show it too.
    const errorOf = (problem: string): RpcError => {
      const error = unsendableResult(method.name, method.mask?.text(problem) ?? problem)
      this.#needs.log.error(METHOD_FAILED, { method: method.name, traceId, error })
      return error
    }
    // A service's own process gets all its calls through its node.
    return sendable(value, rules, errorOf, !this.#needs.isAccessChecked)
  }

  /** Replaces the call's deadline with an idle timeout. */
  #stream(invocation: Invocation, items: AsyncIterable<unknown>): LocalStream {
    const { method } = invocation
    const idleMs = Math.min(invocation.deadlineMs - invocation.startedMs, method.descriptor.timeoutMs)
    invocation.idleMs = idleMs
    const stream = new LocalStream(invocation, items, {
      moved: () => {
        invocation.deadlineMs = this.#needs.clock.nowMs() + idleMs
      },
      checked: (item) => (method.forward ? item : this.#checked(invocation, method.item, ITEM, item)),
      methodError: (error) => this.#errors.of(error, invocation),
      returned: (isError, failure) => this.#returned(invocation, isError, failure),
    })
    invocation.whenEnded(() => this.#open.delete(invocation))
    return stream
  }

  #cancelExpired(nowMs: number): number {
    let nextMs = Infinity
    for (const invocation of this.#open.list()) {
      if (invocation.deadlineMs <= nowMs) this.cancel(invocation, deadlineExceededError(invocation))
      else if (invocation.deadlineMs < nextMs) nextMs = invocation.deadlineMs
    }
    return nextMs
  }
}

function fullNamesOf({ name, descriptor: { service, formerNames = [] } }: LocalMethod): string[] {
  return [name, ...formerNames.map((former) => `${service}/${former}`)]
}

export function unsendableResult(method: string, problem: string): RpcError {
  return new RpcError('P2P_RPC_INVALID_RESULT', `${method} returned a value that cannot be sent: ${problem}`, {
    method,
  })
}

function wrongOutcome({ name }: LocalMethod, what: string): RpcError {
  return new RpcError('P2P_RPC_INVALID_RESULT', `${name} ${what}`, { method: name })
}

/** Accepts any object with `then`, as `await` does. */
function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === 'object' && value !== null && typeof (value as { then?: unknown }).then === 'function'
}

function deadlineExceededError(invocation: Invocation): RpcError {
  const { method, startedMs, deadlineMs, idleMs } = invocation
  if (idleMs !== undefined) return idleTimeoutError(method.name, idleMs)
  const waitedMs = Math.max(0, Math.round(deadlineMs - startedMs))
  const message = `${method.name} did not respond within ${waitedMs} ms`
  return new RpcError('P2P_RPC_DEADLINE_EXCEEDED', message, { method: method.name, waitedMs })
}

function stoppingError(method: string): RpcError {
  return new RpcError('P2P_RPC_CANCELLED', `Call to ${method} was cancelled: the service is stopping`, { method })
}
