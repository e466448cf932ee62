import type { StoreWrite } from '../../../base/control-store.ts'
import { DeployError } from '../../../base/errors.ts'
import { type Recovery, requireConfirmed } from '../../../base/recovery.ts'
import { SerialQueue } from '../../../base/serial-queue.ts'
import type { Timer } from '../../../base/time.ts'
import type { OperationKind, Operations, OperationStatus, OperationTarget } from '../../contract/operation.ts'
import type { DesiredState } from '../desired-state.ts'
import type { Reconciler } from '../reconciler.ts'
import { rolloutStatus } from '../service-status.ts'
import { OperationRun, type OperationRunNeeds } from './operation-run.ts'
import type { OperationRules, PlannedStep, Step, StoredOperation } from './operation.ts'

/** Steps may wait for a deadline, which no change announces. */
const CHECK_MS = 2_000

const VERBS: Readonly<Record<OperationKind, string>> = {
  deploy: 'deploying',
  rollback: 'rolling back',
  stop: 'stopping',
  start: 'starting',
  restart: 'restarting',
  move: 'moving',
  remove: 'removing',
  drain: 'draining',
  restore: 'restoring',
  upgrade: 'upgrading',
}

export interface OperationRunnerNeeds extends Pick<OperationRunNeeds, 'clock' | 'log' | 'store' | 'holds' | 'runners'> {
  state: DesiredState
  reconciler: Reconciler
  recovery: Recovery
  rules: Readonly<Record<OperationKind, OperationRules>>
}

export interface NewOperation extends OperationTarget, Pick<StoredOperation, 'kind' | 'by' | 'revision'> {
  steps: readonly (PlannedStep & Partial<Pick<Step, 'state' | 'message'>>)[]
}

/** Stores operations, runs them, and resumes those of an earlier leader. See docs/adr/0037-operations.md. */
export class OperationRunner implements Operations {
  readonly #needs: OperationRunnerNeeds
  readonly #runs = new Map<number, OperationRun>()
  readonly #planning = new SerialQueue()
  #unsubscribe: (() => void) | undefined
  #timer: Timer | undefined

  constructor(needs: OperationRunnerNeeds) {
    this.#needs = needs
  }

  start(): void {
    const { store, reconciler, holds } = this.#needs
    this.#unsubscribe = reconciler.onChange(() => this.#wake())
    // Without the nodes' reports, a service would look stopped, and a node dead.
    for (const { id } of store.running()) this.#run(id, () => reconciler.hasHeardFromNodes())
    // A release without holds may have led meanwhile. A state that is still unconfirmed refuses this, and has its operations cancelled.
    holds.release(({ operation }) => store.get(operation)?.state !== 'running').catch(() => {})
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.()
    this.#unsubscribe = undefined
    await Promise.all([...this.#runs.values()].map((run) => run.stop()))
  }

  /** Runs a planner while no other one runs, so that two operations cannot both claim a target or a name. */
  exclusively<T>(plan: () => Promise<T>): Promise<T> {
    return this.#planning.run(plan)
  }

  /**
   * Stores an operation together with other writes, and starts it. Call it inside {@link exclusively}.
   * @param onStored updates the memory after those writes, before any step runs
   * @returns its status once the first steps have begun
   */
  async begin(
    planned: NewOperation,
    writes: readonly StoreWrite[] = [],
    onStored = () => {},
  ): Promise<OperationStatus> {
    const { clock, log, store, recovery, reconciler } = this.#needs
    const { kind, subject, by } = planned
    requireConfirmed(recovery, 'Deployments cannot be changed yet')
    this.requireIdle(planned)
    const steps = planned.steps.map((step): Step => ({ state: 'waiting', ...step }))
    const fields = { ...planned, steps, state: 'running', atMs: clock.wallMs(), recovery: recovery.number } as const
    const { id } = await store.add(fields, writes)
    onStored()
    log.info('An operation has begun', { operation: id, kind, subject, by })
    reconciler.requestPass()
    if (this.#unsubscribe) await this.#run(id).waiting
    return this.get(id) as OperationStatus
  }

  /** Ends an operation without undoing it. Its running rollouts and moves continue. */
  async cancel(id: number, reason: string): Promise<void> {
    await this.#runs.get(id)?.cancel(reason)
  }

  list(): OperationStatus[] {
    const operations = this.#needs.store.all().toReversed()
    return operations.map((operation) => this.#statusOf(operation))
  }

  get(id: number): OperationStatus | undefined {
    const operation = this.#needs.store.get(id)
    return operation && this.#statusOf(operation)
  }

  async ended(id: number): Promise<OperationStatus> {
    await this.#runs.get(id)?.done
    const status = this.get(id)
    if (status && status.state !== 'running') return status
    throw new DeployError('P2P_DEPLOY_BUSY', 'The coordinator stopped leading. The next leader finishes the operation')
  }

  /** Returns the operation that is working on a target. */
  workingOn(target: OperationTarget, except?: number): StoredOperation | undefined {
    const isTarget = (other: OperationTarget | undefined): boolean =>
      other?.scope === target.scope && other.subject === target.subject
    const claims = ({ state, claimed }: Step): boolean => state === 'running' && isTarget(claimed)
    return this.#needs.store.running().find((each) => each.id !== except && (isTarget(each) || each.steps.some(claims)))
  }

  requireIdle(target: OperationTarget): void {
    const other = this.workingOn(target)
    if (other) throw new DeployError('P2P_DEPLOY_BUSY', busyText(other), { operation: other.id })
  }

  #run(id: number, mayBegin = (): boolean => true): OperationRun {
    const { clock, store, rules, reconciler, recovery } = this.#needs
    const { kind, recovery: begunAfter } = store.get(id) as StoredOperation
    const run = new OperationRun(
      {
        ...this.#needs,
        rules: rules[kind],
        onChange: () => {
          this.#wake()
          // A pass wakes the clients that wait for a change.
          reconciler.requestPass()
        },
        isIdle: (target) => !this.workingOn(target, id),
        exclusively: (work) => this.exclusively(work),
      },
      id,
      () => begunAfter === recovery.number && mayBegin(),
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

  #wake(): void {
    const { store, recovery } = this.#needs
    for (const [id, run] of this.#runs) {
      // An operation from a backup would replace newer versions and data, and prune services that are wanted again.
      if (store.get(id)?.recovery === recovery.number) run.wake()
      else void run.cancel("the coordinator's state was restored from a backup")
    }
  }

  #statusOf({ steps, recovery: _recovery, ...operation }: StoredOperation): OperationStatus {
    const shown = (step: Step): OperationStatus['steps'][number] => {
      const { title, state, message, notes } = step
      const service = 'service' in step ? step.service : undefined
      const plan = service === undefined ? undefined : this.#needs.state.plan(service)
      const hasRollout = plan && 'generation' in step && plan.rollout.to === step.generation
      const host = step.action === 'route' ? step.route.host : undefined
      return { title, state, service, host, message, notes, rollout: hasRollout ? rolloutStatus(plan) : undefined }
    }
    return { ...operation, steps: steps.map(shown) }
  }
}

/** Says why a target is busy, and what to do about it. */
export function busyText({ id, by, kind, subject }: StoredOperation): string {
  return `${by.replace(/^person:/, '')} is still ${VERBS[kind]} ${subject}: wait for that to finish (p2p operations ${id} --follow)`
}
