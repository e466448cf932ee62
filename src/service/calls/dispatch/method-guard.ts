import { RpcError } from '../../../base/errors.ts'
import { type NodeId, type Principal, principalLabel } from '../../../base/cluster/identity.ts'
import type { Clock } from '../../../base/time.ts'
import { RateLimiter } from '../../../transport/index.ts'
import type { MethodDescriptor } from '../../definition/descriptor.ts'
import { FairQueue } from './fair-queue.ts'

/** Default maximum number of queued calls per method. */
const QUEUE_MAX = 100
/** Maximum number of callers that the rate limiter tracks per method. */
const CALLERS_MAX = 1_000

/** A queued call. */
export interface QueuedCall {
  /** Key for fair queueing. It identifies the node that sent the call or, for a local call, the caller. */
  readonly owner: string
  /** Whether the call was cancelled while queued. */
  readonly hasEnded: boolean
  begin(): void
  /** Called instead of `begin` if the call was cancelled while queued. */
  drop(): void
  /** Called if the queue is full or the call is evicted from it. */
  refuse(refusal: RpcError): void
}

/** Enforces a method's per-caller rate limit and its concurrency limit. */
export class MethodGuard {
  readonly #name: string
  readonly #limiter: RateLimiter | undefined
  readonly #concurrency: number
  readonly #queueMax: number
  readonly #queue: FairQueue<QueuedCall>
  #running = 0
  #isAdmitting = false

  constructor(clock: Clock, { service, name, rate, concurrency, queue }: MethodDescriptor) {
    this.#name = `${service}/${name}`
    this.#limiter = rate && new RateLimiter({ clock }, { ...rate, keysMax: CALLERS_MAX })
    this.#concurrency = concurrency ?? Infinity
    this.#queueMax = queue ?? QUEUE_MAX
    this.#queue = new FairQueue(this.#queueMax, ({ owner }) => owner)
  }

  /**
   * @param relayedBy the node that relayed a user's call; each user has a separate limit per relaying node
   * @returns the error if the caller is rate-limited
   */
  refusalOf(caller: Principal, relayedBy: NodeId | undefined): RpcError | undefined {
    const label = principalLabel(caller)
    const verdict = this.#limiter?.take(relayedBy === undefined ? label : `${label} by ${relayedBy}`)
    if (!verdict || verdict.ok) return undefined
    const message = `Rate limit exceeded: ${label} is calling ${this.#name} too often. Retry in ${verdict.retryAfterMs} ms`
    return new RpcError('P2P_RPC_RATE_LIMITED', message, { method: this.#name, retryAfterMs: verdict.retryAfterMs })
  }

  /**
   * Starts or queues the call. If the queue is full, this call is rejected, unless another owner has more than a fair share of the queue. In
   * that case, one of that owner's calls is evicted instead.
   */
  enter(call: QueuedCall): void {
    if (this.#running < this.#concurrency) {
      this.#running++
      call.begin()
      return
    }
    if (this.#queue.isFull) {
      for (const ended of this.#queue.takeOut(({ hasEnded }) => hasEnded)) ended.drop()
    }
    const displaced = this.#queue.push(call)
    if (!displaced) return
    const message = `${this.#name} is overloaded: ${this.#concurrency} calls are running and ${this.#queueMax} are queued. Try again later`
    displaced.refuse(new RpcError('P2P_RPC_OVERLOADED', message, { method: this.#name }))
  }

  /** Called when a running call has finished. */
  leave(): void {
    this.#running--
    // If a call finishes synchronously, this method is re-entered. Return, and let the loop below continue instead of recursing.
    if (this.#isAdmitting) return
    this.#isAdmitting = true
    while (this.#running < this.#concurrency) {
      const next = this.#queue.shift()
      if (!next) break
      if (next.hasEnded) next.drop()
      else {
        this.#running++
        next.begin()
      }
    }
    this.#isAdmitting = false
  }
}

/** Whether the method sets a rate or concurrency limit. */
export function isGuarded({ rate, concurrency }: MethodDescriptor): boolean {
  return rate !== undefined || concurrency !== undefined
}
