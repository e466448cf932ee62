import { type ExitCause, RestartPolicy, type RestartRule } from './restart-policy.ts'

export const LONGER_TIMEOUT = '; if it needs longer to start, raise "startTimeoutMs"'

export type MachineState = 'starting' | 'running' | 'stopping' | 'backoff' | 'failed' | 'stopped'

export interface InstanceTimes {
  /** Time limit for the instance to become ready. */
  startTimeoutMs: number
  /** Time limit for in-flight calls when the instance is stopped. */
  drainTimeoutMs: number
  /** Replaces `drainTimeoutMs` while HTTP requests are in flight. */
  visitorsTimeoutMs: number
  /** Time limit for the instance to exit after it has been asked to stop. */
  endTimeoutMs: number
}

export type InstanceEvent =
  | { type: 'start' }
  /** The instance accepts calls. */
  | { type: 'ready' }
  /** The process has exited. `jitter` is a random number in [0, 1), used for jitter. */
  | { type: 'ended'; cause: ExitCause; reason: string; jitter: number }
  /** The process has exited through no fault of its own, and is replaced without counting a restart. */
  | { type: 'retry' }
  /**
   * The instance failed its health check or exceeded a limit, and must be restarted. `isUnresponsive` means that the instance is too unresponsive to
   * handle a stop request.
   */
  | { type: 'unusable'; reason: string; isUnresponsive: boolean }
  | { type: 'stop'; hasVisitors?: boolean }
  /** Leaves an instance that is draining at most `limitMs` more for that. */
  | { type: 'hurry'; limitMs: number }
  /** Takes an instance that is being stopped to its next stage now. */
  | { type: 'evict' }
  /** All in-flight calls have finished. */
  | { type: 'drained' }
  /**
   * The time `wakeAtMs` has been reached. `lateReason` follows the time in the reason, if a start has timed out. `lingerMs` is how much longer
   * an instance may take for its tasks and calls, if its time to drain is over.
   */
  | { type: 'tick'; lateReason?: string | undefined; lingerMs?: number | undefined }

/**
 * `drain` stops sending calls to the instance and reports when the last call has finished. `linger` drops its other clients, and reports
 * when its tasks and calls have finished. `end` requests a graceful exit. `kill` terminates the instance immediately.
 */
export type InstanceAction = 'spawn' | 'drain' | 'linger' | 'end' | 'kill'

/**
 * State machine for starting, restarting and stopping one instance. Each step takes the time and an event, and returns the actions to perform.
 * After each step, the caller must schedule a `tick` for `wakeAtMs`.
 */
export class InstanceMachine {
  readonly #times: InstanceTimes
  readonly #counter: RestartPolicy
  #state: MachineState = 'stopped'
  #reason: string | undefined
  #restarts = 0
  #isKnownLoop = false
  #wasExitPlanned = false
  #wakeAtMs: number | undefined
  /** Time at which the instance became ready; undefined until then. */
  #readyMs: number | undefined
  /** Why the node is terminating the current run; undefined for a requested stop. */
  #fault: string | undefined
  #isDraining = false
  #isLingering = false

  constructor(rule: RestartRule, times: InstanceTimes) {
    this.#times = times
    this.#counter = new RestartPolicy(rule)
  }

  get state(): MachineState {
    return this.#state
  }

  /** Why the instance is in backoff or has failed, or how it last exited. */
  get reason(): string | undefined {
    return this.#reason
  }

  /** Whether the instance is in a crash loop that has already been reported. */
  get isKnownLoop(): boolean {
    return this.#isKnownLoop
  }

  /** Whether the instance waits for its restart after a planned exit, which is not a failure. */
  get isRenewing(): boolean {
    return this.#state === 'backoff' && this.#wasExitPlanned
  }

  /** Whether the instance is restarting and should accept calls again shortly. False after several consecutive exits. */
  get isSoonBack(): boolean {
    const isRestarting =
      this.#state === 'backoff' ||
      this.#state === 'starting' ||
      (this.#state === 'stopping' && this.#fault !== undefined)
    return isRestarting && !this.#counter.isFlapping
  }

  /** Whether the instance is being stopped, and not in order to restart it. */
  get isStoppingForGood(): boolean {
    return this.#state === 'stopping' && this.#fault === undefined
  }

  /** Number of automatic restarts. */
  get restarts(): number {
    return this.#restarts
  }

  /** Time of the next `tick`, on the same clock as `nowMs`; undefined if none is due. */
  get wakeAtMs(): number | undefined {
    return this.#wakeAtMs
  }

  step(nowMs: number, event: InstanceEvent): InstanceAction[] {
    switch (event.type) {
      case 'start':
        return this.#start(nowMs)
      case 'ready':
        return this.#ready(nowMs)
      case 'ended':
        return this.#onExit(nowMs, event)
      case 'retry':
        return this.#state === 'starting' || this.#state === 'running' ? this.#spawn(nowMs) : []
      case 'unusable':
        return this.#unusable(nowMs, event)
      case 'stop':
        return this.#stop(nowMs, event.hasVisitors ?? false)
      case 'hurry':
        if (this.#state === 'stopping' && this.#isDraining)
          this.#wakeAtMs = Math.min(this.#wakeAtMs ?? Infinity, nowMs + event.limitMs)
        return []
      case 'evict':
        if (this.#state !== 'stopping') return []
        return this.#isDraining ? this.#end(nowMs) : this.#kill()
      case 'drained':
        return this.#state === 'stopping' && this.#isDraining ? this.#end(nowMs) : []
      case 'tick':
        return this.#wakeAtMs !== undefined && nowMs >= this.#wakeAtMs ? this.#onTimeout(nowMs, event) : []
    }
  }

  #start(nowMs: number): InstanceAction[] {
    if (this.#state !== 'stopped' && this.#state !== 'failed' && this.#state !== 'backoff') return []
    this.#counter.reset()
    this.#isKnownLoop = false
    return this.#spawn(nowMs)
  }

  #spawn(nowMs: number): InstanceAction[] {
    this.#transitionTo('starting', nowMs + this.#times.startTimeoutMs)
    this.#readyMs = undefined
    return ['spawn']
  }

  #ready(nowMs: number): InstanceAction[] {
    if (this.#state !== 'starting') return []
    this.#transitionTo('running', undefined)
    this.#readyMs = nowMs
    this.#reason = undefined
    return []
  }

  #onExit(nowMs: number, end: { cause: ExitCause; reason: string; jitter: number }): InstanceAction[] {
    if (this.#state === 'stopped' || this.#state === 'failed' || this.#state === 'backoff') return []
    if (this.isStoppingForGood) {
      this.#transitionTo('stopped', undefined)
      return []
    }
    const cause = this.#fault === undefined ? end.cause : 'fault'
    this.#reason = this.#fault ?? end.reason
    this.#fault = undefined
    const ranMs = this.#readyMs === undefined ? 0 : nowMs - this.#readyMs
    const verdict = this.#counter.onExit(nowMs, { cause, ranMs, reason: this.#reason }, end.jitter)
    this.#wasExitPlanned = verdict.kind === 'renew'
    switch (verdict.kind) {
      case 'renew':
        this.#isKnownLoop = false
        this.#transitionTo('backoff', nowMs + verdict.delayMs)
        break
      case 'again':
        this.#isKnownLoop = verdict.loop?.isKnown ?? false
        this.#reason = verdict.loop?.reason ?? this.#reason
        this.#transitionTo('backoff', nowMs + verdict.delayMs)
        break
      case 'done':
        this.#transitionTo('stopped', undefined)
        break
      case 'give-up':
        this.#transitionTo('failed', undefined)
        this.#isKnownLoop = false
        this.#reason = verdict.reason
        break
    }
    return []
  }

  #unusable(nowMs: number, { reason, isUnresponsive }: { reason: string; isUnresponsive: boolean }): InstanceAction[] {
    if (this.#state !== 'running' && this.#state !== 'starting') return []
    this.#fault = reason
    this.#reason = reason
    return isUnresponsive ? this.#kill() : this.#end(nowMs)
  }

  #stop(nowMs: number, hasVisitors: boolean): InstanceAction[] {
    const { drainTimeoutMs, visitorsTimeoutMs } = this.#times
    switch (this.#state) {
      case 'running':
        this.#transitionTo('stopping', nowMs + (hasVisitors ? visitorsTimeoutMs : drainTimeoutMs))
        this.#isDraining = true
        this.#isLingering = false
        return ['drain']
      case 'starting':
        return this.#end(nowMs)
      case 'backoff':
      case 'failed':
        this.#transitionTo('stopped', undefined)
        return []
      case 'stopping':
        // The instance was already being stopped for a restart. Cancel the restart, so that the instance stays stopped.
        this.#fault = undefined
        return []
      case 'stopped':
        return []
    }
  }

  #onTimeout(
    nowMs: number,
    { lateReason = LONGER_TIMEOUT, lingerMs }: InstanceEvent & { type: 'tick' },
  ): InstanceAction[] {
    switch (this.#state) {
      case 'backoff':
        this.#restarts++
        return this.#spawn(nowMs)
      case 'starting':
        this.#fault = `not ready within ${this.#times.startTimeoutMs} ms${lateReason}`
        this.#reason = this.#fault
        return this.#kill()
      case 'stopping':
        if (!this.#isDraining) return this.#kill()
        if (lingerMs === undefined || this.#isLingering) return this.#end(nowMs)

        this.#isLingering = true
        this.#wakeAtMs = nowMs + lingerMs
        return ['linger']
      case 'running':
      case 'failed':
      case 'stopped':
        return []
    }
  }

  #end(nowMs: number): InstanceAction[] {
    this.#isDraining = false
    this.#transitionTo('stopping', nowMs + this.#times.endTimeoutMs)
    return ['end']
  }

  #kill(): InstanceAction[] {
    this.#isDraining = false
    this.#transitionTo('stopping', undefined)
    return ['kill']
  }

  #transitionTo(state: MachineState, wakeAtMs: number | undefined): void {
    this.#state = state
    this.#wakeAtMs = wakeAtMs
  }
}
