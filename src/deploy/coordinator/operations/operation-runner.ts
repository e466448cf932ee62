import { assert } from '../../../base/assert.ts'
import type { StoreWrite } from '../../../base/store/control-store.ts'
import { DeployError } from '../../../base/errors.ts'
import { type Recovery, requireConfirmed } from '../../../base/cluster/recovery.ts'
import { SerialQueue } from '../../../base/async/serial-queue.ts'
import { type Timer, waitAtMost } from '../../../base/time.ts'
import type {
  OperationCancellation,
  OperationKind,
  Operations,
  OperationStatus,
  OperationTarget,
} from '../../contract/operation.ts'
import type { DesiredState } from '../desired-state.ts'
import type { Reconciler } from '../reconciler.ts'
import { rolloutStatus } from '../service-status.ts'
import { OperationRun, type OperationRunNeeds } from './operation-run.ts'
import { busyError } from './operation-text.ts'
import {
  type OperationHandlers,
  type OperationRules,
  type PlannedStep,
  releaseCommandTimeOf,
  type Step,
  type StepRunners,
  type StoredOperation,
} from './operation.ts'

/** Steps may wait for a deadline, which no change announces. */
const CHECK_MS = 2_000
/** How long a change waits for a change of one service, which usually takes a few seconds. Clients wait 30 s for a response. */
const TURN_WAIT_MS = 20_000
/**
 * These do not keep their target busy. A secret's steps claim it when their turn comes, hosts do not conflict with anything, an upgrade of
 * the cluster is guarded by its own record, and backups take turns per data directory.
 */
const SHARED_KINDS: readonly OperationKind[] = ['secret', 'route', 'cluster-upgrade', 'backup']

export interface OperationRunnerNeeds
  extends Pick<OperationRunNeeds, 'clock' | 'log' | 'store' | 'holds' | 'describe'> {
  state: DesiredState
  reconciler: Reconciler
  recovery: Recovery
  /** For the changes of one service, and for the kinds without rules of their own. */
  serviceRules: OperationRules
  /** Returns the steps of a new operation together with its page checks. */
  withChecks: (operation: NewOperation) => NewOperation['steps']
  /** Returns the commands that return a project's databases to a time. */
  restoreCommands: (project: string, atMs: number) => string[]
}

export interface NewOperation extends OperationTarget, Pick<StoredOperation, 'kind' | 'by' | 'revision' | 'service'> {
  steps: readonly (PlannedStep & Partial<Pick<Step, 'state' | 'message'>>)[]
  /** Set for a forced rollback, and if the user has asked for it. */
  skipsPageCheck?: boolean | undefined
  isAtomic?: StoredOperation['isAtomic']
  effects?: StoredOperation['effects']
}

/** Stores operations, runs them, and resumes those of an earlier leader. See docs/adr/0037-operations.md. */
export class OperationRunner implements Operations {
  readonly #needs: OperationRunnerNeeds
  readonly #handlers: Required<OperationHandlers> = { steps: {}, rules: {} }
  readonly #runs = new Map<number, OperationRun>()
  /** The changes that are being planned, by target. */
  readonly #turns = new Map<string, { queue: SerialQueue; size: number }>()
  #unsubscribe: (() => void) | undefined
  #timer: Timer | undefined

  constructor(needs: OperationRunnerNeeds) {
    this.#needs = needs
  }

  /** Adds kinds of steps and operations. Call it before {@link start}, which resumes the stored ones. */
  register({ steps, rules }: OperationHandlers): void {
    assert(!this.#unsubscribe, 'steps must be registered before the runner starts')
    Object.assign(this.#handlers.steps, steps)
    Object.assign(this.#handlers.rules, rules)
  }

  start(): void {
    const { store, reconciler, holds } = this.#needs
    this.#unsubscribe = reconciler.onChange(() => this.#wake())
    // Without the nodes' reports, a service would look stopped, and a node dead.
    for (const { id } of [...store.runningInBackground(), ...store.running()])
      this.#run(id, () => reconciler.hasHeardFromNodes())
    // A leader may have stopped before it released them. A state that is still unconfirmed refuses this, and has its operations cancelled.
    holds.release(({ operation }) => store.get(operation)?.state !== 'running').catch(() => {})
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.()
    this.#unsubscribe = undefined
    await Promise.all([...this.#runs.values()].map((run) => run.stop()))
  }

  /**
   * The entrance of every change: runs its planner once no other change works on the target. It waits a short while for a change of one service.
   * @param plan gets the running operation that `mayReplace` has accepted, and must {@link abandon} that before it begins another
   * @throws {DeployError} P2P_DEPLOY_BUSY
   */
  async enter<T>(
    target: OperationTarget,
    plan: (replaced: StoredOperation | undefined) => Promise<T>,
    mayReplace: (running: StoredOperation) => boolean = () => false,
  ): Promise<T> {
    const { clock, recovery } = this.#needs
    requireConfirmed(recovery, 'Deployments cannot be changed yet')
    const untilMs = clock.nowMs() + TURN_WAIT_MS
    for (;;) {
      const outcome = await this.#inTurn(target, async () => {
        const running = this.workingOn(target)
        return running && !mayReplace(running) ? { running } : { result: await plan(running) }
      })
      if (!outcome.running) return outcome.result
      const run = this.#runs.get(outcome.running.id)
      const leftMs = untilMs - clock.nowMs()
      if (!run || !isWaitedFor(outcome.running) || leftMs <= 0) throw busyError(outcome.running)
      await waitAtMost(clock, leftMs, run.done)
    }
  }

  async #inTurn<T>({ scope, subject }: OperationTarget, work: () => Promise<T>): Promise<T> {
    const key = `${scope} ${subject}`
    const turns = this.#turns.get(key) ?? { queue: new SerialQueue(), size: 0 }
    this.#turns.set(key, turns)
    turns.size++
    try {
      return await turns.queue.run(work)
    } finally {
      if (--turns.size === 0) this.#turns.delete(key)
    }
  }

  /**
   * Stores an operation together with other writes, and starts it. Call it inside {@link enter}, unless its kind leaves the target free.
   * @param onStored updates the memory after those writes, before any step runs
   * @returns its status once the first steps have begun
   */
  async begin(
    { skipsPageCheck, ...planned }: NewOperation,
    writes: readonly StoreWrite[] = [],
    onStored = () => {},
  ): Promise<OperationStatus> {
    const { clock, log, store, recovery, reconciler } = this.#needs
    const { kind, subject, by } = planned
    requireConfirmed(recovery, 'Deployments cannot be changed yet')
    const other = SHARED_KINDS.includes(kind) ? undefined : this.workingOn(planned)
    if (other) throw busyError(other)
    for (const { action } of planned.steps)
      assert(action in this.#handlers.steps, `the step ${action} is not registered`)
    const checked = skipsPageCheck ? planned.steps : this.#needs.withChecks(planned)
    const steps = checked.map((step): Step => ({ state: 'waiting', ...step }))
    const fields = { ...planned, steps, state: 'running', atMs: clock.wallMs(), recovery: recovery.number } as const
    const { id } = await store.add(fields, writes)
    onStored()
    log.info('An operation has begun', { operation: id, kind, subject, by })
    reconciler.requestPass()
    if (this.#unsubscribe) await this.#run(id).waiting
    return this.get(id) as OperationStatus
  }

  async cancel(id: number, cancellation: OperationCancellation): Promise<OperationStatus> {
    const { state, isUndoing, cancellation: earlier } = this.#needs.store.get(id) as StoredOperation
    if (cancellation.isForced && state === 'running' && !isUndoing && !earlier) {
      const message = `--force only ends an operation that is being undone. First run: p2p operations cancel ${id}`
      throw new DeployError('P2P_DEPLOY_REFUSED', message, { operation: id })
    }
    await this.#runs.get(id)?.cancel(cancellation)
    this.#needs.reconciler.requestPass()
    return this.get(id) as OperationStatus
  }

  /** Ends an operation without undoing it, because another takes over. Its running rollouts and moves continue. */
  async abandon(id: number, reason: string): Promise<void> {
    await this.#runs.get(id)?.abandon(reason)
  }

  /** Waits until an operation meets a condition or has ended. @throws {DeployError} P2P_DEPLOY_BUSY if this node stops leading first */
  async reached(id: number, isMet: (operation: StoredOperation) => boolean): Promise<StoredOperation> {
    await this.#runs.get(id)?.reaches(isMet)
    const operation = this.#needs.store.get(id)
    if (operation && (operation.state !== 'running' || isMet(operation))) return operation
    throw new DeployError('P2P_DEPLOY_BUSY', 'The coordinator stopped leading. The next leader finishes the operation')
  }

  list(): OperationStatus[] {
    const { store } = this.#needs
    const operations = [...store.runningInBackground(), ...store.all()].toReversed()
    return operations.map((operation) => this.#statusOf(operation, operation.state === 'running'))
  }

  get(id: number): OperationStatus | undefined {
    const operation = this.#needs.store.get(id)
    return operation && this.#statusOf(operation)
  }

  async ended(id: number): Promise<OperationStatus> {
    return this.#statusOf(await this.reached(id, () => false))
  }

  /** Returns the operation that is working on a target. */
  workingOn(target: OperationTarget, except?: number): StoredOperation | undefined {
    const isTarget = (other: OperationTarget | undefined): boolean =>
      other?.scope === target.scope && other.subject === target.subject
    const claims = ({ state, claimed }: Step): boolean => state === 'running' && isTarget(claimed)
    const works = (each: StoredOperation): boolean =>
      (isTarget(each) && (!SHARED_KINDS.includes(each.kind) || each.revision !== undefined)) || each.steps.some(claims)
    return this.#needs.store.running().find((each) => each.id !== except && works(each))
  }

  #run(id: number, mayBegin = (): boolean => true): OperationRun {
    const { clock, store, reconciler, recovery } = this.#needs
    const operation = store.get(id) as StoredOperation
    const run = new OperationRun(
      {
        ...this.#needs,
        runners: this.#handlers.steps as StepRunners,
        rules: this.#rulesOf(operation),
        onChange: () => {
          this.#wake()
          // A pass wakes the clients that wait for a change.
          reconciler.requestPass()
        },
        isIdle: (target) => !this.workingOn(target, id),
        inTurn: (target, work) => this.#inTurn(target, work),
      },
      id,
      () => operation.recovery === recovery.number && mayBegin(),
    )
    this.#runs.set(id, run)
    this.#timer ??= clock.every(CHECK_MS, () => this.#wake())
    void run.done.then(() => {
      this.#runs.delete(id)
      if (this.#runs.size > 0) return
      this.#timer?.cancel()
      this.#timer = undefined
    })
    return run
  }

  #rulesOf({ kind, scope, service }: StoredOperation): OperationRules {
    // A secret changes its project, even if only one service uses it.
    const isOfService = kind === 'secret' ? scope === 'service' : service !== undefined
    return (isOfService ? undefined : this.#handlers.rules[kind]) ?? this.#needs.serviceRules
  }

  #wake(): void {
    const { store, recovery } = this.#needs
    for (const [id, run] of this.#runs) {
      // An operation from a backup would replace newer versions and data, and prune services that are wanted again.
      if (store.get(id)?.recovery === recovery.number) run.wake()
      else void run.abandon("the coordinator's state was restored from a backup")
    }
  }

  #statusOf(
    { steps, recovery: _recovery, effects: _effects, cancellation, ...operation }: StoredOperation,
    hasLogs = true,
  ): OperationStatus {
    const shown = (step: Step): OperationStatus['steps'][number] => {
      const { title, state, message, notes, isUndo } = step
      const service = 'service' in step ? step.service : undefined
      const plan = service === undefined ? undefined : this.#needs.state.plan(service)
      const hasRollout = plan && 'generation' in step && plan.rollout.to === step.generation
      const host = step.action === 'route' ? step.route.host : undefined
      return {
        title,
        state,
        service,
        host,
        message,
        notes,
        ...(hasLogs && step.log && { log: step.log }),
        isUndo,
        rollout: hasRollout ? rolloutStatus(plan, this.#needs.reconciler.reports()) : undefined,
      }
    }
    const releasedAtMs =
      operation.revision === undefined || operation.service !== undefined ? releaseCommandTimeOf({ steps }) : undefined
    const undoRelease = releasedAtMs === undefined ? [] : this.#needs.restoreCommands(operation.subject, releasedAtMs)
    return {
      ...operation,
      ...(cancellation && { cancelledBy: cancellation.by }),
      ...(undoRelease.length > 0 && { undoRelease }),
      steps: steps.map(shown),
    }
  }
}

/** Whether other changes wait for an operation, instead of being refused immediately. */
export function isWaitedFor({ kind, service }: StoredOperation): boolean {
  return service !== undefined || kind === 'secret'
}
