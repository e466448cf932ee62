import type { NodeId } from '../../../base/cluster/identity.ts'
import { HOUR_MS } from '../../../base/time.ts'
import type { DeployRequest, MoveRequest } from '../../contract/deployment.ts'
import type {
  OperationCancellation,
  OperationKind,
  OperationStatus,
  OperationTarget,
} from '../../contract/operation.ts'
import type { HostRoute } from '../../contract/host-steps.ts'
import type { BuildLog } from '../../../builds/contract/build.ts'
import type { PageStates } from '../../../base/services/page-state.ts'
import type { ChangeEffect, Cleared } from '../../contract/undo-verdict.ts'

/* The stored form of operations. A step records whatever it needs to be repeated after a change of leader. */

/** A step fails if it waits this long without progress, unless it sets another limit. */
export const WAIT_MS_MAX = 10 * 60_000
/** The limit for waiting until a job's run has finished. */
export const JOB_WAIT_MS_MAX = 24 * HOUR_MS
/** The limit for waiting on something that has a limit of its own: a rollout, or another operation. */
export const OWN_LIMIT = Infinity

/** A deploy sets everything that these operations change, so it may take over from one at any point. */
export const REPLACEABLE: readonly OperationKind[] = [
  'deploy',
  'rollback',
  'stop',
  'start',
  'restart',
  'scale',
  'secret',
  'variables',
]

/** The steps that features add, by the name of their action. A feature declares its own here by module augmentation, and registers their runners. */
export interface FeatureActions {}

export type StepAction =
  | { [Name in keyof FeatureActions]: { action: Name } & FeatureActions[Name] }[keyof FeatureActions]
  | {
      action: 'deploy'
      service: string
      /** Dropped once the rollout has started. Without it, the step only follows the rollout of `generation`. */
      request?: DeployRequest | undefined
      /** The generation that ran before. */
      from?: number
      generation?: number | undefined
      /** Dependencies that only have to be healthy, because they are watched no longer than this service. The others must succeed first. */
      watchedWith?: readonly string[]
      /** Services that are being pruned and must stop first, because they hold one of this service's volumes or ports. */
      replaces: readonly string[]
      /** Set if its rollout has a release command, which cannot have changed anything before this time. */
      releasedAtMs?: number | undefined
      /** Set instead, once its databases have shown that the command changed nothing. */
      isDataUnchanged?: true
      /** Set once its databases have shown that the command changed something. */
      isDataChanged?: true
      /** Undoes the step, in a major upgrade. */
      back?: DeployRequest
      /** The nodes that will probably run it. Set if it waits for other steps and has a new bundle. */
      prefetchOn?: readonly NodeId[]
      /** The project's pages that worked before the operation. Only the rollout that began first has this. */
      firstVisit?: PageStates
    }
  /** Compares the project's pages with the first visit. It sets `isReversible` if one has broken, and the rollouts are safe to undo. */
  | { action: 'check-pages'; isReversible?: true }
  | { action: 'start' | 'restart'; service: string; generation?: number }
  | { action: 'stop'; service: string; wasRunning?: boolean }
  /** Rolls out the latest value of a secret, and of the `others` that were set with it. */
  | {
      action: 'renew'
      service: string
      secret: string
      others?: readonly string[]
      from?: number
      generation?: number
      /** The version of `secret` that was set. */
      version?: number | undefined
      firstVisit?: PageStates
    }
  /** Cancels the rollout of the generation `undone`. If that has already succeeded, returns to the generation `to`. */
  | { action: 'revert'; service: string; undone: number; to?: Cleared<number> | undefined }
  | { action: 'undrain'; nodeId: NodeId }
  | { action: 'remove'; service: string; isPruned: boolean }
  /** `owners` are the services from which the host may be taken. With `isChecked`, a working host does not move to a broken service. */
  | { action: 'route'; route: HostRoute; owners: readonly string[]; isChecked?: boolean }
  | { action: 'unroute'; host: string; owners: readonly string[] }
  | {
      action: 'move'
      service: string
      /** A drain omits `to`, because each move changes which node is the best for the next. */
      request: Partial<MoveRequest>
      /** The ID of the service's previous move, or an empty string. Set just before this move begins. */
      previousMove?: string
      hasBegun?: true
    }
  /** `warnings` are known only while the services are still on the node, and are shown at the end. */
  | { action: 'evacuate'; nodeId: NodeId; isLast: boolean; keepsData?: true; warnings?: string[] }

type StepStatus = Pick<OperationStatus['steps'][number], 'title' | 'state' | 'message' | 'notes' | 'log' | 'isUndo'>

/** Other steps are named by their index. They must not form a cycle. */
interface StepOrder {
  /** Steps that must have ended first, with any result. */
  after?: readonly number[]
  /** Steps that must have succeeded first. If one does not, this step is skipped. */
  needs?: readonly number[]
}

export type PlannedStep = StepAction & StepOrder & Pick<StepStatus, 'title'>

export type Step<Name extends StepAction['action'] = StepAction['action']> = (StepAction & { action: Name }) &
  StepOrder &
  StepStatus & {
    /** Another target that is busy while the step runs. */
    claimed?: OperationTarget
  }

export interface StoredOperation extends Omit<OperationStatus, 'steps' | 'cancelledBy' | 'undoRelease'> {
  steps: readonly Step[]
  cancellation?: OperationCancellation | undefined
  /** Set for a deploy whose services return to their previous versions after any failure, as far as the verdict allows. */
  isAtomic?: boolean
  /** Those of its revision, as planned. */
  effects?: readonly ChangeEffect[] | undefined
  /** The number of recoveries when it began. */
  recovery: number
}

/** What the runner offers to a step. Everything that waits rejects once the operation is cancelled or this node stops leading. */
export interface StepContext<Name extends StepAction['action'] = StepAction['action']> {
  readonly signal: AbortSignal
  /** Returns the operation as it is now. */
  operation(): StoredOperation
  /**
   * Waits until `check` returns something. It is called after every change of a deployment or a step, and every few seconds.
   * @param limitMs the step fails once its message has not changed for this long; {@link WAIT_MS_MAX} by default
   */
  until<T>(check: () => T | undefined | false, limitMs?: number | (() => number)): Promise<T>
  /** Waits for work that may take long, without delaying the response to the client. The work must have its own time limit. */
  waitFor<T>(work: Promise<T>): Promise<T>
  /** Like `waitFor`, but a cancellation waits too, because the work could not be undone while it is in progress. */
  complete<T>(work: Promise<T>): Promise<T>
  /** Changes the step, and resolves once that is durable. */
  save(changes: Partial<Step<Name>>): Promise<void>
  /** Names the revision of an operation that began without one. From then on, it keeps its project busy. */
  assignRevision(number: number, effects: StoredOperation['effects']): Promise<void>
  /** Shows progress, which is not stored. */
  report(message: string, log?: BuildLog): void
  /** Waits until no other operation works on a target, and keeps it busy for the rest of the step. */
  claim(target: OperationTarget): Promise<void>
}

export type StepResult = Pick<StepStatus, 'message' | 'notes'> & { state: 'succeeded' | 'failed' | 'skipped' }

export interface StepRunner<Name extends StepAction['action']> {
  /**
   * Does the step. A new leader calls this again, so it must cope with any part being done already. A refusal that it throws fails the step;
   * other errors are retried for a while.
   */
  run(step: Step<Name>, context: StepContext<Name>): Promise<StepResult>
  /** Whether a step in `needs` has got far enough. By default it must have succeeded. */
  isMet?(step: Step<Name>, needed: Step): boolean
  /** If set, P2P_DEPLOY_BUSY is retried for {@link WAIT_MS_MAX}, while the step shows this message. */
  busyMessage?: string
}

export type StepRunners = { readonly [Name in StepAction['action']]: StepRunner<Name> }

/** What distinguishes a kind of operation, apart from its steps. */
export interface OperationRules {
  /**
   * Plans the steps that take back what a failed operation has changed. Their indexes continue those of the operation. With this method, the
   * first failure also skips every step that is still waiting.
   */
  undo?(operation: StoredOperation): PlannedStep[]
  /** Like `undo`, which it defaults to, for an operation that was cancelled. The steps that were interrupted have failed. */
  cancel?(operation: StoredOperation): PlannedStep[]
  /** Records the result while the operation's holds still apply. May be called again. @returns the operation's message */
  finish(operation: StoredOperation): Promise<string> | string
}

/** What a feature gives to `OperationRunner.register`. */
export interface OperationHandlers {
  steps?: Partial<StepRunners>
  /** By the kinds of `OPERATION` in the contract. An operation that names a `service` has the rules of a service's changes instead. */
  rules?: Partial<Record<OperationKind, OperationRules>>
}

export function hasEnded({ state }: Pick<Step, 'state'>): boolean {
  return state !== 'waiting' && state !== 'running'
}

export function stepsOf<Name extends StepAction['action']>(
  { steps }: Pick<StoredOperation, 'steps'>,
  ...names: Name[]
): Step<Name>[] {
  return steps.filter((step): step is Step & Step<Name> => names.includes(step.action as Name))
}

export function firstVisitOf(operation: StoredOperation): PageStates | undefined {
  return stepsOf(operation, 'deploy', 'renew').find(({ firstVisit }) => firstVisit)?.firstVisit
}

export function secretsOf({ secret, others = [] }: Step<'renew'>): string[] {
  return [secret, ...others]
}

/** Returns the time before which none of an operation's release commands can have changed anything. */
export function releaseCommandTimeOf(operation: Pick<StoredOperation, 'steps'>): number | undefined {
  const times = stepsOf(operation, 'deploy').flatMap(({ releasedAtMs }) => releasedAtMs ?? [])
  return times.length > 0 ? Math.min(...times) : undefined
}

/** Returns the indexes of all the steps so far, for the `after` or `needs` of the next one. */
export function allOf(steps: readonly unknown[]): number[] {
  return steps.map((_, index) => index)
}

/** Whether an operation still has to deploy a service. A restart or a rollback has the same kind of step, and does not count. */
export function isDeploying(operation: StoredOperation, service: string): boolean {
  if (operation.kind !== 'deploy') return false
  return stepsOf(operation, 'deploy').some((step) => step.service === service && !hasEnded(step))
}

/** Returns these indexes, and those of all the steps for which their steps wait, directly or not. */
export function withAwaited(steps: readonly PlannedStep[], indexes: readonly number[]): Set<number> {
  const awaited = new Set(indexes)
  for (const index of awaited) {
    const { needs = [], after = [] } = steps[index] ?? {}
    for (const other of [...needs, ...after]) awaited.add(other)
  }
  return awaited
}
