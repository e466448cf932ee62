import type { Principal } from '../../../base/cluster/identity.ts'
import { codeOf } from '../../../base/errors.ts'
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
import { isSibling, serviceOf, type ServiceScopes } from './service-scopes.ts'

/** Interval at which a call looks again for a method that a deploy may be about to add. */
const NEW_METHOD_RETRY_MS = 100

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
  router: Pick<Router, 'start'>
  scopes: ServiceScopes
}

/** A call whose method has its name in the cluster. */
interface ResolvedCall {
  method: string
  params: unknown
  request: CallRequest
  target: CallTarget
  isUnread: boolean
}

/** The way out for every call of a service that is not built in. It resolves keys, and keeps a confined service to what it may reach. */
export class ScopedCaller implements Caller, OwnCaller {
  readonly #needs: ScopedCallerNeeds

  constructor(needs: ScopedCallerNeeds) {
    this.#needs = needs
  }

  call(method: string, params: unknown, request: CallRequest, target?: CallTarget): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#start({ method, params, request: { ...request }, target, isUnread: false }, { resolve, reject })
    })
  }

  startOwn(method: string, params: unknown, context: ReceivedHeader, caller: Principal, reply: Reply): ServedCall {
    const cancellation = new Cancellation()
    const request = callFromChild(context, caller, cancellation)
    this.#start({ method, params, request, target: context.target, isUnread: true }, reply)
    return cancellation
  }

  #start(call: ResolvedCall, reply: Reply): void {
    const { router, scopes } = this.#needs
    const { request } = call
    const caller = request.caller.kind === 'node' ? request.caller.service : undefined

    // The queue admits the method that a task names.
    if (caller === undefined || (call.method === KEEP_CALL && call.target === 'local')) {
      router.start(call, reply)
      return
    }

    call.method = scopes.admit(caller, call.method)
    const scope = scopes.of(caller)
    const service = serviceOf(call.method)
    request.isToSibling = isSibling(scope, caller, service)

    const isChanging = scope?.changing?.includes(service) && service !== caller
    router.start(call, isChanging ? this.#waitingForMethod(call, caller, reply) : reply)
  }

  /** Rollouts are ordered so that a method exists before its caller does. If that was not possible, the call waits for it. */
  #waitingForMethod(call: ResolvedCall, caller: string, reply: Reply): Reply {
    const { clock, router, scopes } = this.#needs
    const { deadlineMs, signal, cancellation } = call.request
    const mayWait = (): boolean => {
      const isChanging = scopes.of(caller)?.changing?.includes(serviceOf(call.method)) ?? false
      const isWanted = !signal?.aborted && !cancellation?.reason
      return isChanging && isWanted && clock.nowMs() + NEW_METHOD_RETRY_MS < deadlineMs
    }

    const waiting: Reply = {
      resolve: (value) => reply.resolve(value),
      reject(error) {
        if (codeOf(error) !== 'P2P_RPC_METHOD_NOT_FOUND' || !mayWait()) reply.reject(error)
        else clock.after(NEW_METHOD_RETRY_MS, () => router.start(call, waiting))
      },
    }
    return waiting
  }
}
