import type { Principal } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { Caller } from '../definition/descriptor.ts'
import { currentCause } from './call-context.ts'
import { JOIN_TRANSACTION, writeInTransaction } from './transaction.ts'
import { ATTACH } from '../sdk/symbols.ts'
import type { CallOptions, LaterOptions, ServiceProxy } from '../sdk/service-proxy.ts'
import type { ServiceRuntime } from '../sdk/service-runtime.ts'
import { type CallRequest, type CallTarget, newTraceId, PARAMS, sendable, TASK_PARAMS } from '../../rpc/index.ts'

/** Built-in method that queues a call as a durable task. */
export const KEEP_CALL = 'system/keep_call'
/** Maximum number of cached handles at each level of the proxy. Names beyond this limit still work, but are not cached. */
const HANDLES_MAX = 1_024

export interface ServiceProxyNeeds {
  clock: Clock
  random: Random
  caller: Caller
  /** Default timeout for calls. */
  callTimeoutMs: number
  /** Set if `caller` may hand parameters to a method in this process, without serialising them. */
  isInline?: true
}

type Invoke = (
  method: string,
  params: unknown,
  options: CallOptions | undefined,
  target: CallTarget,
) => Promise<unknown>

/**
 * Creates the {@link ServiceProxy} for one service. The proxy also carries the service's runtime under a symbol, so that the `BaseService`
 * constructor can find it.
 */
export function createServiceProxy(
  needs: ServiceProxyNeeds,
  principal: Principal,
  runtime: () => ServiceRuntime,
): ServiceProxy {
  const send: Invoke = (method, params, options, target) => {
    const response = needs.caller.call(method, params, requestOf(needs, principal, options), target)
    return options && 'fallback' in options ? response.catch((error) => fallback(options, error)) : response
  }

  const invoke: Invoke = (method, params, options, target) => {
    if ((options as LaterOptions | undefined)?.transaction !== undefined) {
      const message = `Cannot call ${method} in a transaction: only a task can join one. Use proxy.SERVICE.later.METHOD`
      return Promise.reject(new RpcError('P2P_RPC_INVALID_REQUEST', message))
    }

    let sent: unknown
    try {
      const errorOf = (problem: string): Error => invalidParams(`Cannot call ${method}`, method, problem)
      sent = sendable(params, PARAMS, errorOf, needs.isInline) ?? undefined
    } catch (error) {
      return Promise.reject(error)
    }
    return send(method, sent, options, target)
  }

  return namedMembers({}, (service) => serviceHandle(invoke, send, service), runtime) as ServiceProxy
}

/** @param send like `invoke`, for parameters that have been checked */
function serviceHandle(invoke: Invoke, send: Invoke, service: string): object {
  return namedMembers({}, (first) => {
    // In `proxy.svc.x()`, `x` is a method. In `proxy.svc.x.y()`, `x` is a target. Method names and target names therefore never collide.
    const callHere = (params?: object, options?: CallOptions) =>
      invoke(`${service}/${first}`, params, options, undefined)
    return namedMembers(callHere, (name) => {
      const method = `${service}/${name}`
      if (first !== 'later') return (params?: object, options?: CallOptions) => invoke(method, params, options, first)
      // The local node queues the call as a task and retries it until it succeeds.
      return (params?: object, options?: LaterOptions) => queueTask(send, method, params, options ?? {})
    })
  })
}

async function queueTask(invoke: Invoke, method: string, params: unknown, options: LaterOptions): Promise<unknown> {
  const { delayMs, id, key, transaction, subject, signal, ...others } = options
  const [unknown] = Object.keys(others)
  if (unknown !== undefined) {
    const known =
      'Its options are delayMs, id, key, transaction, subject and signal. Set retry and timeoutMs on the method'
    throw new RpcError('P2P_RPC_INVALID_REQUEST', `Cannot queue ${method}: "later" has no option ${unknown}. ${known}`)
  }

  // It is copied for a transaction, because the caller's code runs again before the task is sent.
  const errorOf = (problem: string): Error => invalidParams(`Cannot queue ${method}`, method, problem)
  const checked = sendable(params ?? {}, TASK_PARAMS, errorOf, transaction !== undefined)

  const task = { method, params: checked, delay_ms: delayMs, id, key }
  const send = (name: string, sent: object): Promise<unknown> =>
    invoke(name, sent, { subject, signal } as CallOptions, 'local')
  if (transaction === undefined) return send(KEEP_CALL, task)

  const join = (connection: object): Promise<unknown> => send(JOIN_TRANSACTION, { connection, task })
  return { task: await writeInTransaction(transaction, `Cannot queue ${method}`, join) }
}

function invalidParams(failure: string, method: string, problem: string): RpcError {
  return new RpcError('P2P_RPC_INVALID_PARAMS', `${failure}: ${problem}`, { method })
}

/** Returns an object whose properties are created on first access. */
function namedMembers(target: object, make: (name: string) => object, runtime?: () => ServiceRuntime): object {
  const created = new Map<string, object>()
  return new Proxy(target, {
    get(_target, name) {
      if (name === ATTACH) return runtime?.()
      // `await proxy.svc` reads `then`. Returning undefined keeps the proxy from being treated as a promise.
      if (typeof name === 'symbol' || name === 'then') return undefined
      const known = created.get(name)
      if (known) return known
      if (created.size >= HANDLES_MAX) created.clear()
      const member = make(name)
      created.set(name, member)
      return member
    },
  })
}

/** @throws the original error if the caller cancelled the call */
function fallback({ fallback: provided, signal }: CallOptions, error: unknown): unknown {
  if (signal?.aborted) throw error
  return typeof provided === 'function' ? (provided as (error: unknown) => unknown)(error) : provided
}

function requestOf(
  { clock, random, callTimeoutMs }: ServiceProxyNeeds,
  caller: Principal,
  options: CallOptions | undefined,
): CallRequest {
  const parent = currentCause()
  const ownDeadlineMs = clock.nowMs() + (options?.timeoutMs ?? callTimeoutMs)
  return {
    caller,
    subject: options?.subject ?? parent?.subject,
    traceId: parent?.traceId ?? newTraceId(random),
    parentSpanId: parent?.spanId,
    isSampled: parent?.isSampled,
    hops: parent ? parent.hops + 1 : 0,
    deadlineMs: parent ? Math.min(parent.deadlineMs, ownDeadlineMs) : ownDeadlineMs,
    signal: options?.signal,
    cancellation: parent?.cancellation,
    retries: options?.retries,
  }
}
