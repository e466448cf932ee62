import { assert } from '../../base/assert.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { withoutUndefined } from '../../base/json/without-undefined.ts'
import type { StrayInstance } from '../../base/services/stray-instance.ts'
import type { Assignment } from '../model.ts'
import type { DataMove, Deployment, Hold, MoveResult } from '../contract/deployment.ts'
import { isPinnedToData } from './data-problem.ts'
import { isStoppedFirst } from './free-connections.ts'
import { beginJob, isJobFinished, type JobPlan } from './job.ts'
import type { PlacementInput } from './place.ts'
import { beginReleaseCommand, isReleaseCommandActive, type ReleaseCommandRun } from './release-command-run.ts'
import { beginRollout, immediateRollout, isKeptStopped, type Rollout } from './rollout.ts'
import { cancelRollout } from './step-rollout.ts'
import { type BucketLayout, layoutFor } from '../../buckets/contract/layout.ts'
import type { Replication } from '../../databases/contract/replication.ts'

/**
 * Everything the coordinator stores about one service, as plain JSON. It is stored before being acted on, so a coordinator that is killed at
 * any point can resume.
 */
export interface ServicePlan {
  service: string
  /** Desired generation: the newest, or the previous generation after a rollback. */
  generation: number
  /**
   * The deployments that are still in use, in ascending order of generation. These are the desired deployment, the newest deployment, the
   * rollback target, and any deployment that is still in a node's plan.
   */
  deployments: readonly Deployment[]
  /** The latest rollout, whether running or finished. */
  rollout: Rollout
  /** Nodes that have the service in their plans, sorted by node ID. */
  nodes: readonly PlannedNode[]
  /** Nodes that hold the service's data, and the number of instances that each node last ran. The service is pinned to these nodes. */
  data?: readonly DataPlace[]
  /** The move in progress, if any. */
  move?: DataMove
  /** How long the service has been healthy on the target node. */
  movedForMs?: number
  /** The furthest position that the data transfer has reached, and how long ago it last advanced. Reset when the coordinator restarts. */
  moveWatch?: { position: number; idleMs: number }
  /**
   * Set once the service has been healthy on the target node. From then on, the target node's data may be newer than the source
   * node's.
   */
  hasRunAfterMove?: true
  /** Set if the move changed the service's `node` label, which a cancelled move changes back. */
  hasMovedLabel?: true
  lastMove?: MoveResult
  hold?: Hold
  strays?: readonly StrayInstance[]
  /** Progress of the job, if the deployment is a job. */
  job?: JobPlan
  /** Set for a database with copies. `nodes` and `data` then name only its primary. */
  replication?: Replication | undefined
  /** Set for a bucket with copies. `nodes` and `data` then name all of them. */
  bucketLayout?: BucketLayout | undefined
  /** Nodes that had a copy of the bucket. What they keep of it is no reason for a warning. */
  formerCopies?: readonly NodeId[] | undefined
  /** Nodes that still have a standby's data. Unlike other unused data, it holds no writes of its own. */
  formerStandbys?: readonly NodeId[] | undefined
  /** How long the revision has lasted, and how long each copy that is down has been so. `isIdle`: the last pass found nothing to do. */
  replicationTimers?:
    | {
        revision: number
        revisionMs: number
        isIdle?: boolean
        downMs: Readonly<Record<NodeId, number>>
        lag?: Readonly<Record<NodeId, LagTimer>>
      }
    | undefined
}

/** Of a streaming standby: how long it has been behind, and for how much of that its lag has been recent. Empty if it keeps up. */
export interface LagTimer {
  behindMs?: number
  recentMs?: number
}

export interface PlacedInstances {
  nodeId: NodeId
  instances: number
}

/** A node that holds the service's data. */
export interface DataPlace extends PlacedInstances {
  /** The installation ID that the node had when it last held the data. Unknown until the node has reported it. */
  installation?: string
  /** Set if the node was reinstalled and lost the data. The service waits there until a user intervenes. */
  isLost?: true
  /** Set if a service with volumes also has files in its own data directory. */
  hasOwnData?: true
}

export interface PlannedNode extends PlacedInstances {
  generation: number
  /** How many of the instances only replace those of a failed node until it returns. */
  temporary?: number
  /** Run of a job on this node. */
  runId?: string
}

/**
 * Makes `deployment` the desired state in response to a user command. Any rollout in progress is superseded, and the last known good
 * generation becomes the rollback target. Stops and jobs take effect immediately, without a rollout.
 * @param release whether to run the release command, which only a rollback skips. By default it runs only if the current version still needs it
 */
export function changeTo(
  plan: ServicePlan | undefined,
  deployment: Deployment,
  wallMs: number,
  release?: 'run' | 'skip',
): ServicePlan {
  const commandRun = releaseCommandFor(plan, deployment, wallMs, release)
  const rollout = rolloutTo(plan, deployment, wallMs)
  if (commandRun) rollout.release = commandRun
  if (release === 'skip') rollout.isRollback = true

  const changed: ServicePlan = {
    service: deployment.service,
    generation: deployment.generation,
    deployments: [...(plan?.deployments ?? []), deployment],
    rollout,
    nodes: plan?.nodes ?? [],
    ...retainedState(plan),
  }
  if (deployment.job && !deployment.isStopped) changed.job = beginJob(deployment, wallMs, plan?.job)

  return { ...changed, deployments: deploymentsInUse(changed) }
}

/** Creates the rollout from the last good generation. It is immediate for a stop, a job or a held service. */
function rolloutTo(plan: ServicePlan | undefined, deployment: Deployment, wallMs: number): Rollout {
  const from = plan && lastGood(plan)
  // A service stays new until its first instance, which runs alone, has been healthy for long enough.
  const isNew = !plan || (!from && plan.rollout.aloneMs !== undefined)
  const beginning = { to: deployment, from, nodes: plan?.nodes ?? [], isNew, wallMs }

  const isImmediate = deployment.isStopped || deployment.job !== undefined || plan?.hold !== undefined
  return isImmediate ? immediateRollout(beginning) : beginRollout(beginning)
}

/** Returns the optional fields of a plan that outlast a change. The timers of moves and replication start over. */
function retainedState(plan: ServicePlan | undefined): Partial<ServicePlan> {
  if (!plan) return {}

  // A change by a user clears the records of stray instances that have stopped.
  const strays = plan.strays?.filter(({ untilMs }) => untilMs === undefined) ?? []
  return withoutUndefined({
    data: plan.data,
    move: plan.move,
    hasRunAfterMove: plan.hasRunAfterMove,
    hasMovedLabel: plan.hasMovedLabel,
    lastMove: plan.lastMove,
    hold: plan.hold,
    replication: plan.replication,
    bucketLayout: plan.bucketLayout,
    formerCopies: plan.formerCopies,
    formerStandbys: plan.formerStandbys,
    strays: strays.length > 0 ? strays : undefined,
  })
}

/** Whether the desired version has a release command that has not succeeded yet. */
export function needsReleaseCommand({ rollout, generation }: ServicePlan): boolean {
  return rollout.release !== undefined && rollout.release.state !== 'succeeded' && generation === rollout.to
}

/** Carries an unfinished release command over to the next generation, so that scaling or restarting cannot start the new version without it. */
function releaseCommandFor(
  plan: ServicePlan | undefined,
  deployment: Deployment,
  wallMs: number,
  release: 'run' | 'skip' | undefined,
): ReleaseCommandRun | undefined {
  if (!deployment.release || release === 'skip') return undefined
  if (release === 'run') return beginReleaseCommand(deployment, wallMs)
  if (!plan || !needsReleaseCommand(plan)) return undefined
  const { release: run } = plan.rollout
  // Stopping the service kills the command, which then runs again when the service is started.
  return isReleaseCommandActive(run) && !deployment.isStopped ? run : beginReleaseCommand(deployment, wallMs)
}

/**
 * Cancels the rollout in progress and rolls back, or stops the service if this is its first deployment. Does nothing if no rollout is in
 * progress.
 */
export function cancelChange(plan: ServicePlan, reason: string, wallMs: number): ServicePlan {
  const rollout = cancelRollout(plan.rollout, reason, wallMs)
  return rollout === plan.rollout ? plan : withRollout(plan, rollout)
}

/** Replaces the rollout, which also determines the desired generation. */
export function withRollout(plan: ServicePlan, rollout: Rollout): ServicePlan {
  const generation = rollout.isReturning && rollout.from !== undefined ? rollout.from : rollout.to
  return { ...plan, rollout, generation }
}

/** Returns the deployment to place. It has no instances if the service is held or kept stopped, or its job has finished. */
export function placeableDeployment(plan: ServicePlan): Deployment {
  const deployment = deploymentOf(plan)
  const isOver = plan.job ? isJobFinished(plan.job, deployment) : isKeptStopped(plan.rollout)
  return isOver || plan.hold ? { ...deployment, isStopped: true } : deployment
}

/**
 * Returns the instances from which the planner starts. These come from the nodes' plans. For a stopped service, they come from the nodes that
 * hold its data.
 */
export function placedInstances(plans: readonly ServicePlan[]): PlacementInput['placed'] {
  const all: PlacementInput['placed'][number][] = []
  for (const plan of plans) {
    const { service, nodes, data = [], rollout } = plan
    if (plan.bucketLayout) {
      for (const { nodeId } of plan.bucketLayout.copies) all.push({ service, nodeId, instances: 1, isFixed: true })
      continue
    }
    const places = data.length > 0 ? new Map(data.map((place) => [place.nodeId, place])) : undefined
    // A first version starts where its release command runs, because the command may create data there.
    const releaseCommandNode = rollout.state === 'running' ? rollout.release?.nodeId : undefined
    const first = releaseCommandNode === undefined ? [] : [{ nodeId: releaseCommandNode, instances: 1 }]
    // A service that has just been given a volume may still run on another node.
    const isAway = places && deploymentOf(plan).volumes && !nodes.some(({ nodeId }) => places.has(nodeId))
    const placed: readonly Omit<PlannedNode, 'generation'>[] =
      nodes.length > 0 && !isAway ? nodes : data.length > 0 ? data : first
    for (const { nodeId, instances, temporary } of placed) {
      const place = places?.get(nodeId)
      // A temporary instance that has written data counts as a regular one.
      if (place) all.push({ service, nodeId, instances, data: place.isLost ? 'lost' : 'there' })
      else all.push({ service, nodeId, instances: instances - (temporary ?? 0), ...(temporary && { temporary }) })
    }
    for (const { nodeId, instances } of runningStandbys(plan)) all.push({ service, nodeId, instances, isStandby: true })
  }
  return all
}

/** Returns the standbys of a database that should be running now. */
export function runningStandbys({ replication, nodes }: ServicePlan): PlannedNode[] {
  if (!replication || nodes.length === 0 || replication.phase === 'adopting' || replication.phase === 'suspended')
    return []
  return replication.standbys.map(({ nodeId, generation }) => ({ nodeId, generation, instances: 1 }))
}

/**
 * Returns what a node has to do for a service.
 * @param planned the node's entry in the plan; undefined if the node only takes part in a move or runs the release command
 * @param jobs the names of all jobs
 */
export function assignmentOf(
  plan: ServicePlan,
  nodeId: NodeId,
  planned: PlannedNode | undefined,
  jobs: ReadonlySet<string>,
): Assignment {
  const { service, move } = plan
  const isMoving = move !== undefined && (move.from === nodeId || move.to === nodeId)
  const { release: run } = plan.rollout
  const runsCommand = isReleaseCommandActive(run) && run.nodeId === nodeId
  const { generation, instances, runId } = planned ?? { generation: plan.generation, instances: 0 }
  const dataOf = dataOfNode(plan, nodeId)
  return {
    service,
    generation,
    instances: isStoppedFirst(plan.rollout, generation) ? 0 : instances,
    deployment: withoutJobs(deploymentOf(plan, generation), jobs),
    ...(isMoving && { move }),
    ...(plan.replication && { replication: plan.replication }),
    ...(plan.bucketLayout && { bucketLayout: plan.bucketLayout }),
    ...(dataOf !== undefined && { dataOf }),
    ...(runId !== undefined && { run: { id: runId } }),
    ...(runsCommand && { release: { id: run.id, deployment: deploymentOf(plan) } }),
  }
}

/** Returns an assignment with no instances, which gives a node a service's artifact and secrets for running commands. */
export function idleAssignment(plan: ServicePlan): Assignment {
  return { service: plan.service, generation: plan.generation, instances: 0, deployment: deploymentOf(plan) }
}

/** Returns the installation ID that the node had when it held the service's data, or undefined if the service may start without data. */
function dataOfNode(plan: ServicePlan, nodeId: NodeId): string | undefined {
  // A bucket's copy starts without its data, so that the others can fill it again.
  if (layoutFor(plan.bucketLayout, nodeId) || !isPinnedToData(deploymentOf(plan))) return undefined
  return plan.data?.find((place) => place.nodeId === nodeId)?.installation
}

/**
 * Removes dependencies on jobs. The planner has already waited for those jobs to finish. A node would wait forever, because it expects each
 * dependency to be running.
 */
function withoutJobs(deployment: Deployment, jobs: ReadonlySet<string>): Deployment {
  const dependsOn = deployment.dependsOn.filter(({ service }) => !jobs.has(service))
  return dependsOn.length === deployment.dependsOn.length ? deployment : { ...deployment, dependsOn }
}

/** Returns the deployment of a generation that is in use, by default the desired generation. */
export function deploymentOf(plan: ServicePlan, generation: number = plan.generation): Deployment {
  const found = plan.deployments.find((deployment) => deployment.generation === generation)
  // Every pass calls this several times for each service, so the message is built only when it is needed.
  if (!found) assert(false, `${plan.service} has no generation ${generation} in use`)
  return found
}

/** Returns the deployments that may still be needed. */
export function deploymentsInUse({ deployments, generation, rollout, nodes, replication }: ServicePlan): Deployment[] {
  const inUse = new Set([
    generation,
    rollout.to,
    ...[...nodes, ...(replication?.standbys ?? [])].map((node) => node.generation),
  ])
  if (rollout.state === 'running' && rollout.from !== undefined) inUse.add(rollout.from)
  return deployments.filter((deployment) => inUse.has(deployment.generation))
}

/** Returns the deployment to roll back to if a new rollout fails. */
export function lastGood(plan: ServicePlan): Deployment | undefined {
  const { rollout, generation } = plan
  if (isKeptStopped(rollout)) return undefined
  const good = rollout.state === 'running' ? rollout.from : generation
  const deployment = good === undefined ? undefined : deploymentOf(plan, good)
  return deployment?.isStopped || deployment?.job ? undefined : deployment
}
