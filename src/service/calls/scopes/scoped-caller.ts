import type { Principal } from '../../../base/cluster/identity.ts'
import { codeOf, RpcError } from '../../../base/errors.ts'
import type { Clock } from '../../../base/time.ts'
import {
  callFromChild,
  type CallRequest,
  type CallTarget,
  Cancellation,
  type ReceivedHeader,
  type Reply,
  type ServedCall,
} from '../../../rpc/index.ts'
import type { Caller } from '../../definition/descriptor.ts'
import { KEEP_CALL } from '../create-proxy.ts'
import type { Router } from '../routing/router.ts'
import type { UnreadCaller } from '../rpc-endpoint.ts'
import { USE_TASK } from '../task-client.ts'
import { JOIN_TRANSACTION } from '../transaction.ts'
import { isSibling, serviceOf, type ServiceScopes } from './service-scopes.ts'

/** Interval at which a call looks again for a method that a deploy may be about to add. */
const NEW_METHOD_RETRY_MS = 100
/** For this long after it has started, a node may not have heard of the other nodes' services yet. */
const JOIN_MS_MAX = 30_000
const QUEUE_METHODS: ReadonlySet<string> = new Set([KEEP_CALL, USE_TASK, JOIN_TRANSACTION])

/** Runs calls that come from the processes of local services. */
export interface OwnCaller {
  /**
   * @param caller the service's identity as determined by the node; the caller in the header is ignored
   * @throws {RpcError} P2P_RPC_ACCESS_DENIED
   */
  startOwn(method: string, params: unknown, context: ReceivedHeader, caller: Principal, reply: Reply): ServedCall
}

export interface ScopedCallerNeeds {
  clock: Clock
  router: Pick<Router, 'start' | 'isKnown'>
  scopes: ServiceScopes
}

/** A call whose method has its name in the cluster. */
interface ResolvedCall {
  method: string
  params: unknown
  request: CallRequest
  target: CallTarget
  isUnread: boolean
  /** Set if the method's service is known to exist. */
  isDeployed?: boolean
}

/** The way out for every call of a service that is not built in. It resolves keys, and keeps a confined service to what it may reach. */
export class ScopedCaller implements Caller, OwnCaller, UnreadCaller {
  readonly #needs: ScopedCallerNeeds
  readonly #joinedAtMs: number

  constructor(needs: ScopedCallerNeeds) {
    this.#needs = needs
    this.#joinedAtMs = needs.clock.nowMs() + JOIN_MS_MAX
  }

  call(method: string, params: unknown, request: CallRequest, target?: CallTarget): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#start({ method, params, request: { ...request }, target, isUnread: false }, { resolve, reject })
    })
  }

  /** Makes a program's call. The coordinator has checked that its service is deployed, so one that no node lists is down. */
  async callUnread(method: string, params: unknown, request: CallRequest, target?: CallTarget): Promise<unknown> {
    // A program that has outlived the previous node process is already calling, and would have no scope.
    await this.#needs.scopes.applied

    return new Promise((resolve, reject) => {
      const call = { method, params, request: { ...request }, target, isUnread: true, isDeployed: true }
      this.#start(call, {
        resolve,
        reject: (error) => reject(this.#isUnheardOf(call, error) ? notRunning(method) : error),
      })
    })
  }

  startOwn(method: string, params: unknown, context: ReceivedHeader, caller: Principal, reply: Reply): ServedCall {
    const cancellation = new Cancellation()
    const request = callFromChild(context, caller, cancellation)
    this.#start({ method, params, request, target: context.target, isUnread: true }, reply)
    return cancellation
  }

  #start(call: ResolvedCall, reply: Reply): void {
    const { clock, router, scopes } = this.#needs
    const { request } = call
    const caller = request.caller.kind === 'node' ? request.caller.service : undefined

    // The queue decides which tasks a service may queue and reach.
    const isForQueue = call.target === 'local' && QUEUE_METHODS.has(call.method)
    if (caller === undefined || isForQueue) {
      router.start(call, reply)
      return
    }

    call.method = scopes.admit(caller, call.method)
    const scope = scopes.of(caller)
    const service = serviceOf(call.method)
    request.isToSibling = isSibling(scope, caller, service)

    const isChanging = scope?.changing?.includes(service) && service !== caller
    const isJoining = (call.isDeployed ?? request.isToSibling) && clock.nowMs() < this.#joinedAtMs
    router.start(call, isChanging || isJoining ? this.#waitingForMethod(call, caller, reply) : reply)
  }

  #isUnheardOf({ method }: ResolvedCall, error: unknown): boolean {
    return codeOf(error) === 'P2P_RPC_METHOD_NOT_FOUND' && !this.#needs.router.isKnown(serviceOf(method))
  }

  /**
   * Rollouts are ordered so that a method exists before its caller does. If that was not possible, the call waits for it. It also waits for the
   * gossip that a node needs after its start.
   */
  #waitingForMethod(call: ResolvedCall, caller: string, reply: Reply): Reply {
    const { clock, router, scopes } = this.#needs
    const { deadlineMs, signal, cancellation } = call.request
    const mayWait = (error: unknown): boolean => {
      const isChanging = scopes.of(caller)?.changing?.includes(serviceOf(call.method)) ?? false
      const isJoining = clock.nowMs() < this.#joinedAtMs && this.#isUnheardOf(call, error)
      const isWanted = !signal?.aborted && !cancellation?.reason
      return (isChanging || isJoining) && isWanted && clock.nowMs() + NEW_METHOD_RETRY_MS < deadlineMs
    }

    const waiting: Reply = {
      resolve: (value) => reply.resolve(value),
      reject(error) {
        if (codeOf(error) !== 'P2P_RPC_METHOD_NOT_FOUND' || !mayWait(error)) reply.reject(error)
        else clock.after(NEW_METHOD_RETRY_MS, () => router.start(call, waiting))
      },
    }
    return waiting
  }
}

function notRunning(method: string): RpcError {
  const service = serviceOf(method)
  return new RpcError(
    'P2P_RPC_NO_INSTANCE',
    `Service ${service} is not running on any node. For details, run: p2p why ${service}`,
    { method },
  )
}
