import type { NodeId } from '../../base/cluster/identity.ts'
import type { Deployment, RolloutNodeState, RolloutState, UpdateStrategy } from '../contract/deployment.ts'
import type { ReleaseCommandRun } from './release-command-run.ts'
import type { NodePageReport, PageReport } from '../../base/services/pages.ts'

/** One node's progress in a rollout. */
export interface RolloutNode {
  nodeId: NodeId
  /** The generation in the node's plan; absent if the plan does not include this service. */
  generation?: number
  state: RolloutNodeState
  reason?: string
  /** Whether this rollout has changed the node's generation. */
  isTouched: boolean
  /** Whether the node is offline, which pauses its timers. */
  isAway: boolean
  /** Whether the node's instances of the new generation have been healthy at least once. */
  wasHealthy: boolean
  /** Set if the node already ran all the instances that it needs, so that there is nothing new to watch. */
  isUnchanged?: true
  /** Restarts that do not fail the rollout: those before it, and those that the manifest allows. */
  restartsBefore: number
  /** How long the node has been waiting to become healthy since it received the generation and the artifact. */
  pendingMs: number
  /** Time spent waiting for the plan and the artifact to arrive, and for the previous instances to exit. A download's progress resets it. */
  fetchingMs: number
  /** The furthest that the node's download has got. */
  fetchedBytes?: number
  /** Set while the previous instances are stopping. */
  isStopping?: true
  /** The last known reason why the instances were not ready. A report lacks it once the node has given up on them. */
  startReason?: string
  /** How long the node has been continuously healthy. */
  healthyForMs: number
}

/**
 * The state of one service's rollout, as plain JSON. It accumulates durations instead of comparing timestamps, so it can be stored and resumed
 * at any point and is unaffected by clock changes.
 */
export interface Rollout {
  to: number
  toVersion: string
  /** The target's `processGeneration` (see `Deployment`). If it equals `fromProcess`, nothing is restarted and all nodes change at once. */
  toProcess: number
  /** Generation to roll back to; absent if nothing ran before. */
  from?: number
  fromVersion?: string
  fromProcess?: number
  update: UpdateStrategy
  growsBatches?: true
  healthyMs: number
  deadlineMs: number
  /**
   * Number of nodes that should run the service, in either the old or the new generation. A node that replaces a lost node starts with the old
   * generation.
   */
  coveredNodes: number
  state: RolloutState
  /** Set while a failed or cancelled rollout is being rolled back. */
  isReturning: boolean
  /** Set if a user returns to an earlier version. Only the pages that work now are waited for. */
  isRollback?: true
  /** Set for a forced rollback, and when an operation undoes its own change. */
  skipsPageCheck?: true
  /** Set while the first instance of a new service runs alone: how long it must be healthy before the others start. */
  aloneMs?: number
  pages?: PageReport
  hasCanaryPassed: boolean
  /** Set if the new processes failed. They are not started again. */
  isBad: boolean
  reason?: string
  /** How long the rollout has been blocked from starting; absent once it has started. */
  heldMs?: number
  /** The release command, which must succeed before any node gets the new generation. */
  release?: ReleaseCommandRun
  /** Set if the release command can write to the same files as the previous version, which therefore stops before it runs. */
  stopsForRelease?: true
  /** Set once the previous version has been told to stop, for the release command or to free its connections for a second attempt. */
  stopFirst?: {
    /** The database that has too few connections, if that is the reason. */
    database?: string | undefined
    /** How long its instances have been stopping; absent once they have exited. */
    waitMs?: number
    /** Set if they run again, because the release command takes long. */
    isResumed?: boolean
    /** Its pages, which can no longer be visited for a comparison. */
    pages?: NodePageReport | undefined
  }
  /** Number of healthy instances of the new generation. */
  done: number
  wanted: number
  nodes: RolloutNode[]
  startedAtMs: number
  endedAtMs?: number
}

/** Creates the entry for a node that is waiting for its turn. */
export function waitingNode(nodeId: NodeId, generation: number | undefined): RolloutNode {
  return {
    nodeId,
    ...(generation !== undefined && { generation }),
    state: 'waiting',
    isTouched: false,
    isAway: false,
    wasHealthy: false,
    restartsBefore: 0,
    pendingMs: 0,
    fetchingMs: 0,
    healthyForMs: 0,
  }
}

export interface RolloutStart {
  to: Deployment
  /** The last known good deployment. */
  from: Deployment | undefined
  /** Nodes and generations in the current plans. */
  nodes: readonly { nodeId: NodeId; generation: number }[]
  /** Whether no instance of the service has been healthy yet. */
  isNew?: boolean
  wallMs: number
}

export function beginRollout({ to, from, nodes, isNew, wallMs }: RolloutStart): Rollout {
  const isSamePlace = from !== undefined && JSON.stringify(from.placement) === JSON.stringify(to.placement)
  const isFirstOfSeveral = isNew && to.count !== 1 && to.update.kind !== 'all-at-once'
  return {
    to: to.generation,
    toVersion: to.version,
    toProcess: to.processGeneration,
    ...(from && { from: from.generation, fromVersion: from.version, fromProcess: from.processGeneration }),
    update: to.update,
    ...(to.growsBatches && { growsBatches: true }),
    healthyMs: to.healthyMs,
    deadlineMs: to.deadlineMs,
    // An app may create its tables after it has begun to listen.
    ...(isFirstOfSeveral && { aloneMs: to.uses ? to.healthyMs : 0 }),
    coveredNodes: isSamePlace ? nodes.length : 0,
    state: 'running',
    isReturning: false,
    hasCanaryPassed: false,
    isBad: false,
    done: 0,
    wanted: 0,
    nodes: nodes.map(({ nodeId, generation }) => waitingNode(nodeId, generation)),
    startedAtMs: wallMs,
  }
}

/** Creates the rollout for a change that takes effect immediately: a stop or a job. */
export function immediateRollout(beginning: RolloutStart): Rollout {
  return { ...beginRollout({ ...beginning, nodes: [], isNew: false }), state: 'succeeded', endedAtMs: beginning.wallMs }
}

/** Whether only one instance may run yet. Several would race to create the same tables or files. */
export function startsAlone({ state, aloneMs }: Rollout): boolean {
  return state === 'running' && aloneMs !== undefined
}

/** Whether the service is kept stopped because its first version failed. A user must decide what runs next. */
export function isKeptStopped({ state, isBad, from }: Rollout): boolean {
  return state === 'failed' && isBad && from === undefined
}
