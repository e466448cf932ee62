import { RpcError } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import type { Reply } from '../../rpc/index.ts'
import type { MethodDispatcher } from '../../service/calls/dispatch/method-dispatcher.ts'
import { namesOf } from '../../service/definition/former-names.ts'
import type { MethodCall } from '../../service/sdk/method.ts'
import type { ReadyInfo, InstanceRun } from '../drivers/instance-run.ts'
import type { InstanceSupervisor } from './instance-supervisor.ts'
import { CallGap } from './call-gap.ts'
import { LeastBusy } from './least-busy.ts'
import { PublishedMethods } from './published-methods.ts'
import { firstReason } from './all-ready.ts'

export interface PoolCallsNeeds {
  clock: Clock
  dispatch: MethodDispatcher
}

interface CalledPool {
  readonly name: string
  readonly isStopped: boolean
  readonly instances: readonly InstanceSupervisor[]
  changed(): void
}

/** Publishes a pool's methods while at least one instance accepts calls, and sends each call to the least busy instance. */
export class PoolCalls {
  readonly methods: PublishedMethods
  /** Open while no instance accepts calls and a replacement is expected. */
  readonly gap: CallGap
  readonly #clock: Clock
  readonly #pool: CalledPool
  readonly #leastBusy = new LeastBusy()
  #ready: InstanceSupervisor[] = []
  #facts: ReadyInfo | undefined
  #startedAtMs: number | undefined

  constructor(needs: PoolCallsNeeds, pool: CalledPool) {
    this.#clock = needs.clock
    this.#pool = pool
    this.methods = new PublishedMethods(needs, {
      isAwaited: () => this.isAwaited,
      isKnownToAll: (name) =>
        this.#ready.every(({ runFacts }) => runFacts?.methods.some((method) => namesOf(method).includes(name))),
      forward: (...call) => this.#forward(...call),
    })
    this.gap = new CallGap(needs.clock)
  }

  /** Instances that accept calls. */
  get ready(): readonly InstanceSupervisor[] {
    return this.#ready
  }

  get facts(): ReadyInfo | undefined {
    return this.#facts
  }

  get startedAtMs(): number | undefined {
    return this.#startedAtMs
  }

  /** Whether no instance accepts calls and a replacement is expected. */
  get isAwaited(): boolean {
    return this.gap.isOpen && this.#ready.length === 0
  }

  /** Call this whenever the pool's instances or their states may have changed. */
  update(): void {
    const tookCalls = this.#ready.length > 0
    this.#ready = this.#pool.instances.filter((instance) => instance.isReady)
    this.#updateCallGap(tookCalls)
    // While a replacement is expected, the methods stay published and calls wait.
    const facts = this.#ready[0]?.runFacts ?? (this.gap.isOpen ? this.#facts : undefined)
    if (facts !== this.#facts) {
      this.#facts = facts
      this.methods.publish(this.#pool.name, facts)
      this.#startedAtMs = facts && (this.#startedAtMs ?? this.#clock.wallMs())
    }
  }

  #updateCallGap(tookCalls: boolean): void {
    if (this.#ready.length > 0) this.gap.instanceReady()
    else if (this.#pool.isStopped || !this.#pool.instances.some(({ isSoonBack }) => isSoonBack))
      this.gap.restartFailed()
    else if (tookCalls && !this.gap.isOpen && !this.#facts?.direct) this.gap.openForRestart(() => this.#pool.changed())
  }

  #forward(method: string, params: unknown, call: MethodCall, reply: Reply): void {
    const begin = (): void => this.#leastBusyRun(method).forward(method, params, call, reply)
    if (!this.isAwaited) {
      begin()
      return
    }
    this.gap.wait(reply, () => {
      call.signal.throwIfAborted()
      begin()
    })
  }

  #leastBusyRun(method: string): InstanceRun {
    const run = this.#leastBusy.of(this.#ready)
    if (run) return run
    const reason = firstReason(this.#pool.instances)
    const message = `No instance of service ${this.#pool.name} is accepting calls${reason === undefined ? '' : `: ${reason}`}`
    throw new RpcError('P2P_RPC_NO_INSTANCE', message, { method })
  }
}
