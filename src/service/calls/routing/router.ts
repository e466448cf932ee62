import { backoffMs } from '../../../base/async/backoff.ts'
import { RpcError } from '../../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../../base/cluster/identity.ts'
import type { Membership } from '../../../base/cluster/member.ts'
import type { PeerChannel, Peers } from '../../../base/cluster/peer.ts'
import type { Random } from '../../../base/random.ts'
import { type Clock, delay } from '../../../base/time.ts'
import type { Gossip } from '../../../network/index.ts'
import {
  type CallRequest,
  type CallTarget,
  Cancellation,
  headerForPeer,
  newSpanId,
  type OutgoingRequest,
  type PeerRpc,
  readResult,
  type ReceivedCall,
  type Reply,
  type ServedCall,
} from '../../../rpc/index.ts'
import { type SpanListener, spanError } from '../call-span.ts'
import type { Caller, ServiceDirectory } from '../../definition/descriptor.ts'
import type { Invocation } from '../invocation.ts'
import type { MethodDispatcher } from '../dispatch/method-dispatcher.ts'
import type { LocalMethod } from '../dispatch/local-method.ts'
import {
  ELSEWHERE_MAX,
  hasLeft,
  isTransient,
  isUnreachable,
  neverRan,
  RETRIES_IDEMPOTENT,
  RETRY,
} from './resilience.ts'
import { ExpectedServices } from './expected-services.ts'
import { MethodNames } from './method-names.ts'
import { type Candidate, type Route, Routes } from './routes.ts'
import type { UnreadCaller } from '../rpc-endpoint.ts'
import { serviceOf } from '../scopes/service-scopes.ts'
import { watchedReply } from './watched-reply.ts'

export interface RouterNeeds {
  clock: Clock
  random: Random
  membership: DiallableMembership
  peers: Peers
  local: MethodDispatcher
  remote: PeerRpc
  directory: ServiceDirectory
  /** Services that are about to run on this node. */
  expected: ExpectedServices
  /** Receives a span for each outgoing call. */
  spans?: SpanListener | undefined
}

/** The cluster members, with the identity and addresses needed to dial each one. */
export type DiallableMembership = Membership & Pick<Gossip, 'targetOf'>

/** State of a call across all its attempts. */
interface RoutedCall {
  readonly method: string
  readonly params: unknown
  readonly request: CallRequest
  readonly target: CallTarget
  /** Whether the result is passed on unparsed. */
  readonly isUnread: boolean
  /** Receives the outcome of the last attempt. */
  readonly reply: Reply
  /** Number of retries after attempts that definitely did not run. All other retries are counted in `retries`. */
  elsewhere: number
  retries: number
  /** Whether this node has rejected the call. */
  avoidsHere: boolean
  /** Nodes on which the call has failed, each with the version of the gossip record that led there. */
  tried: Map<NodeId, number> | undefined
}

type StartedCall = Pick<RoutedCall, 'method' | 'params' | 'request' | 'target' | 'isUnread'>

/** A node that did not run a call, and whether that node's gossip record advertises the method. */
interface RefusingNode {
  nodeId: NodeId
  recordVersion: number
  isAdvertised: boolean
}

/** Routes each call to an instance that can run it, and retries when that is safe. */
export class Router implements Caller, UnreadCaller {
  readonly #needs: RouterNeeds
  readonly #self: NodeIdentity
  readonly #routes: Routes
  readonly #names = new MethodNames()
  /** Services that are unavailable because the nodes that run them are restarting. */
  readonly #returning: ExpectedServices

  constructor(needs: RouterNeeds, self: NodeIdentity) {
    this.#needs = needs
    this.#self = self
    this.#routes = new Routes(needs, self)
    this.#returning = new ExpectedServices(needs.clock)
  }

  /** @returns a function that unsubscribes from membership changes */
  follow(): () => void {
    const { membership } = this.#needs
    const unwatch = this.#routes.follow()
    const unsubscribe = membership.onChange(() => {
      for (const service of this.#returning.names()) if (this.#routes.isUp(service)) this.#returning.settle(service)
    })
    return () => {
      unwatch()
      unsubscribe()
    }
  }

  call(method: string, params: unknown, request: CallRequest, target?: CallTarget): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#run(routed(method, params, request, target, false, { resolve, reject }))
    })
  }

  /** Like `call`, but returns a remote result as unparsed `RawJson`. */
  callUnread(method: string, params: unknown, request: CallRequest, target?: CallTarget): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#run(routed(method, params, request, target, true, { resolve, reject }))
    })
  }

  /**
   * Runs a peer's call locally, without forwarding it.
   * @throws {RpcError} P2P_RPC_METHOD_NOT_FOUND, P2P_RPC_NO_INSTANCE
   */
  startLocal(method: string, params: unknown, origin: ReceivedCall, reply: Reply): ServedCall {
    const { local, expected } = this.#needs
    const found = local.find(method)
    if (!found && expected.has(serviceOf(method))) return this.#startWhenAvailable(method, params, origin, reply)
    if (!found) throw this.#routes.notHere(method)
    const invocation = this.#startHere(method, found, params, origin, reply)
    return { cancel: (reason) => local.cancel(invocation, reason) }
  }

  #startHere(name: string, method: LocalMethod, params: unknown, origin: ReceivedCall, reply: Reply): Invocation {
    const { local } = this.#needs
    if (name !== method.name) local.noteFormerName(name, method, origin)
    return local.start(method, params, origin, reply)
  }

  #startWhenAvailable(method: string, params: unknown, origin: ReceivedCall, reply: Reply): ServedCall {
    const { local, expected } = this.#needs
    const cancellation = new Cancellation()
    expected.wait(serviceOf(method), origin, reply, () => {
      if (cancellation.reason) throw cancellation.reason
      const found = local.find(method)
      if (!found) throw this.#routes.notStarted(method)
      const invocation = this.#startHere(method, found, params, origin, reply)
      cancellation.listen((reason) => local.cancel(invocation, reason))
    })
    return cancellation
  }

  /** @see Routes.isKnown */
  isKnown(service: string): boolean {
    return this.#routes.isKnown(service)
  }

  /** Like `call`, but passes the outcome to `reply`. Never throws. */
  start({ method, params, request, target, isUnread }: StartedCall, reply: Reply): void {
    this.#run(routed(method, params, request, target, isUnread, reply))
  }

  /** Never throws. */
  #run(call: RoutedCall): void {
    const { method, params, request, target } = call
    const { local } = this.#needs
    const here = !call.avoidsHere && this.#mayRunHere(target) ? local.find(method) : undefined
    const isBetterElsewhere = here && !call.tried && this.#isBetterElsewhere(call, here)
    if (here && !isBetterElsewhere)
      this.#follow(this.#startHere(method, here, params, request, this.#replyFromHere(call, here)), request)
    else if (!here && this.#isExpectedHere(call) && !this.#routes.hasOther(call)) {
      this.#needs.expected.wait(serviceOf(method), request, call.reply, () => this.#run(call))
    } else this.#callElsewhere(call)
  }

  #isBetterElsewhere(call: RoutedCall, here: LocalMethod): boolean {
    return (here.isAwaited?.() ?? false) && this.#routes.ifAny(call) !== undefined
  }

  #isExpectedHere({ method, target, avoidsHere }: RoutedCall): boolean {
    return !avoidsHere && this.#mayRunHere(target) && this.#needs.expected.has(serviceOf(method))
  }

  #replyFromHere(call: RoutedCall, { name, forward, descriptor }: LocalMethod): Reply {
    const { reply, isUnread, request } = call
    const { isIdempotent = false } = descriptor
    // An inline method returns its value directly, and a retry would not help.
    if (!forward && !isIdempotent && request.retries === undefined) return reply
    return {
      resolve: (value) => settle(reply, name, value, isUnread),
      reject: (error) => void this.#retry(call, undefined, isIdempotent, error),
    }
  }

  /** Whether the call was sent to another node only to avoid waiting for the service on this node. */
  #isAwaitedHere({ method, target, avoidsHere }: RoutedCall): boolean {
    return !avoidsHere && this.#mayRunHere(target) && this.#needs.local.find(method) !== undefined
  }

  #mayRunHere(target: CallTarget): boolean {
    if (target === undefined || target === 'local') return true
    if (target !== 'coordinator' && target !== 'worker') return target === this.#self.nodeId
    // A node's role can change while it runs.
    return target === this.#needs.membership.self().record.role
  }

  #follow(invocation: Invocation, request: CallRequest): void {
    // Many calls have already finished by now. Check that first, because the signal is created lazily and reading it is expensive.
    if (invocation.hasEnded) return
    const { signal, cancellation } = request
    if (!signal && !cancellation) return
    const giveUp = (): void => {
      const { name } = invocation.method
      const message = `Call to ${name} was cancelled by the caller`
      this.#needs.local.cancel(invocation, new RpcError('P2P_RPC_CANCELLED', message, { method: name }))
    }
    if (cancellation) {
      cancellation.listen(giveUp)
      invocation.whenEnded(() => cancellation.unsubscribe(giveUp))
    }
    if (signal?.aborted) giveUp()
    else if (signal) {
      signal.addEventListener('abort', giveUp, { once: true })
      invocation.whenEnded(() => signal.removeEventListener('abort', giveUp))
    }
  }

  /** Never throws. */
  #callElsewhere(call: RoutedCall): void {
    const { peers, remote, clock } = this.#needs
    const spanId = this.#newSpanId(call)
    let outgoing: OutgoingRequest
    let route: Route
    let candidate: Candidate
    try {
      outgoing = this.#outgoing(call, spanId)
      route = this.#routes.of(call)
      candidate = this.#routes.choose(route, call)
    } catch (error) {
      if (hasLeft(error) && (this.#routes.wasThere(call) || this.#needs.local.wasHere(call.method)))
        void this.#retryAfterMove(call, error)
      else this.#retryAfterRestart(call, error)
      return
    }
    if (!call.tried) route.budget.deposit()
    const { nodeId, recordVersion, breaker } = candidate
    const ended: Reply = {
      resolve: (value) => {
        breaker.succeeded(clock.nowMs())
        settle(call.reply, call.method, value, call.isUnread)
      },
      reject: (error) => {
        breaker.failed(error, clock.nowMs())
        void this.#retry(call, { nodeId, recordVersion, isAdvertised: route.isAdvertised }, route.isIdempotent, error)
      },
    }
    const reply = spanId === undefined ? ended : watchedReply(ended, this.#spanOf(call, spanId, nodeId))
    const channel = peers.get(nodeId)
    if (channel) remote.begin(channel, outgoing, reply)
    else {
      this.#dial(nodeId, outgoing).then(
        (dialled) => remote.begin(dialled, outgoing, reply),
        (error: unknown) => reply.reject(error),
      )
    }
  }

  /** @returns undefined if the call is not traced */
  #newSpanId({ method, request }: RoutedCall): string | undefined {
    const { random, spans } = this.#needs
    return spans?.wants(request.traceId, request.isSampled, this.#names.of(method).service)
      ? newSpanId(random)
      : undefined
  }

  /**
   * @param calledNode undefined if no node runs the method
   * @returns a function that reports the span when this attempt finishes
   */
  #spanOf(call: RoutedCall, spanId: string, calledNode?: NodeId): (failure: unknown) => void {
    const { clock, spans } = this.#needs
    const { method, service } = this.#names.of(call.method)
    const { traceId, parentSpanId, isSampled, caller } = call.request
    const startedMs = clock.nowMs()
    return (failure) =>
      spans?.ended({
        kind: calledNode === undefined ? 'unrouted' : 'sent',
        service,
        method,
        traceId,
        spanId,
        parentSpanId,
        isSampled,
        caller,
        calledNode,
        startedMs,
        durationMs: clock.nowMs() - startedMs,
        error: spanError(failure),
      })
  }

  /** Retries a failed call if that is safe and an instance is available; otherwise reports the error. Never rejects. */
  async #retry(
    call: RoutedCall,
    failedOn: RefusingNode | undefined,
    isIdempotent: boolean,
    error: unknown,
  ): Promise<void> {
    // A node's late records can each still list a service that has left it. However often they lead there, it counts as one instance.
    if (failedOn && hasLeft(error) && call.tried?.has(failedOn.nodeId)) call.elsewhere--

    if (failedOn === undefined) call.avoidsHere = neverRan(error)
    else call.tried = (call.tried ?? new Map<NodeId, number>()).set(failedOn.nodeId, failedOn.recordVersion)
    const hasOther = this.#routes.hasOther(call)
    if (neverRan(error) && (hasOther || this.#isAwaitedHere(call)) && call.elsewhere < ELSEWHERE_MAX - 1) {
      call.elsewhere++
      this.#run(call)
      return
    }
    const { clock } = this.#needs
    // An unreachable node may be restarting. Gossip will mark it as down shortly.
    const mayReturn = call.target === undefined && isUnreachable(error)
    if ((failedOn === undefined || failedOn.isAdvertised) && (hasLeft(error) || mayReturn)) {
      await this.#retryAfterMove(call, error)
      return
    }
    const waitMs = this.#retryWaitMs(call, isIdempotent, error)
    const mayRetry =
      waitMs !== undefined &&
      (await delay(clock, waitMs, call.request.signal).then(
        () => !call.request.cancellation?.reason,
        () => false,
      ))
    if (!mayRetry) {
      call.reply.reject(error)
      return
    }
    call.avoidsHere = false
    this.#run(call)
  }

  /** Retries a call to a service that may be moving between nodes. Waits for the new instance to appear first. Never rejects. */
  async #retryAfterMove(call: RoutedCall, error: unknown): Promise<void> {
    const { local, expected } = this.#needs
    const { method, target, request } = call
    const isLast = call.elsewhere >= ELSEWHERE_MAX - 1
    call.elsewhere++
    const isHere = (): boolean =>
      this.#mayRunHere(target) && (local.find(method) !== undefined || expected.has(serviceOf(method)))
    if (!isLast && (await this.#routes.hasOtherSoon(call, request.deadlineMs, isHere, hasLeft(error)))) {
      call.avoidsHere = false
      this.#run(call)
    } else this.#retryAfterRestart(call, error)
  }

  /**
   * If the service's node went down recently, waits for that node to return and then retries the call. A node that goes down is usually just
   * restarting.
   */
  #retryAfterRestart(call: RoutedCall, error: unknown): void {
    const { method, request, reply } = call
    const waitMs = neverRan(error) ? this.#routes.returnsWithinMs(call) : 0
    if (waitMs === 0) {
      const spanId = call.tried ? undefined : this.#newSpanId(call)
      if (spanId !== undefined) this.#spanOf(call, spanId)(error)

      reply.reject(error)
      return
    }
    const service = serviceOf(method)
    this.#returning.expect(service, waitMs)
    this.#returning.wait(service, request, reply, () => {
      call.tried = undefined
      call.avoidsHere = false
      this.#run(call)
    })
  }

  /**
   * Deducts one retry from both the call's limit and the service's retry budget.
   * @returns the delay, or undefined if the call must not be retried
   */
  #retryWaitMs(call: RoutedCall, isIdempotent: boolean, error: unknown): number | undefined {
    const { clock, random } = this.#needs
    const { method, request } = call
    const retriesMax = request.retries ?? (isIdempotent ? RETRIES_IDEMPOTENT : 0)
    if (call.retries >= retriesMax || !isTransient(error)) return undefined
    const waitMs = backoffMs(RETRY, call.retries + 1, random.float())
    const nowMs = clock.nowMs()
    if (nowMs + waitMs >= request.deadlineMs || !this.#routes.budgetOf(serviceOf(method)).withdraw(nowMs))
      return undefined
    call.retries++
    return waitMs
  }

  /** @param ownSpanId span of the outgoing call, if it is traced */
  #outgoing({ method, params, request }: RoutedCall, ownSpanId: string | undefined): OutgoingRequest {
    const { caller, deadlineMs, signal, cancellation } = request
    if (caller.kind === 'anonymous') {
      const message = `${method} requires authentication. Run "p2p login"`
      throw new RpcError('P2P_RPC_AUTHENTICATION_REQUIRED', message, { method })
    }
    if (caller.kind === 'node' && caller.nodeId !== this.#self.nodeId) {
      // If this node relayed the call, the target would treat this node as the caller and apply this node's permissions.
      const message = `Node ${this.#self.nodeId} does not relay calls for other nodes. Call ${method} directly from ${caller.nodeId}`
      throw new RpcError('P2P_RPC_ACCESS_DENIED', message, { method })
    }
    const context = headerForPeer(request, ownSpanId)
    return { method, params, deadlineMs, context, signal, cancellation, waitsForTransfer: request.waitsForTransfer }
  }

  async #dial(nodeId: NodeId, { method, deadlineMs, signal, cancellation }: OutgoingRequest): Promise<PeerChannel> {
    const givenUp = (): RpcError => new RpcError('P2P_RPC_CANCELLED', `Call to ${method} was cancelled`, { method })
    if (signal?.aborted || cancellation?.reason) throw givenUp()
    const giveUp = new AbortController()
    const waitMs = Math.max(0, deadlineMs - this.#needs.clock.nowMs())
    const timer = this.#needs.clock.after(waitMs, () => {
      const message = `Timed out connecting to node ${nodeId} to call ${method}`
      giveUp.abort(new RpcError('P2P_RPC_DEADLINE_EXCEEDED', message, { method, node: nodeId }))
    })
    const onAbort = (): void => giveUp.abort(givenUp())
    signal?.addEventListener('abort', onAbort, { once: true })
    cancellation?.listen(onAbort)
    try {
      return await this.#needs.peers.open(
        this.#needs.membership.targetOf(nodeId) ?? { nodeId, addresses: [] },
        giveUp.signal,
      )
    } finally {
      timer.cancel()
      signal?.removeEventListener('abort', onAbort)
      cancellation?.unsubscribe(onAbort)
    }
  }
}

function routed(
  method: string,
  params: unknown,
  request: CallRequest,
  target: CallTarget,
  isUnread: boolean,
  reply: Reply,
): RoutedCall {
  return {
    method,
    params,
    request,
    target,
    isUnread,
    reply,
    elsewhere: 0,
    retries: 0,
    avoidsHere: false,
    tried: undefined,
  }
}

/** Passes a result to `reply`. The result is parsed first, unless `isUnread` is set. */
function settle(reply: Reply, method: string, value: unknown, isUnread: boolean): void {
  let result = value
  try {
    if (!isUnread) result = readResult(method, value)
  } catch (error) {
    reply.reject(error)
    return
  }
  reply.resolve(result)
}
