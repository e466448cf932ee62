import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { serverOf } from '../engines/engines.ts'
import type { Deployment, DeployPlan } from '../../deploy/contract/deployment.ts'
import { groupsOf } from '../../deploy/plan/groups.ts'
import type { PlanReport } from '../../deploy/model.ts'
import {
  changeTo,
  deploymentOf,
  lastGood,
  outdatedText,
  type PlanNode,
  type ServicePlan,
} from '../../deploy/plan/index.ts'
import { NodeCapacity } from '../../deploy/plan/node-capacity.ts'
import { isPreview } from '../../deploy/plan/plan-node.ts'
import { copyNodes } from '../plan/replicated-plan.ts'
import { onlyCoordinator, primaryObstacle, standbyNodes } from '../plan/standby-nodes.ts'
import { rolloutHold } from '../plan/standby-updates.ts'
import { databaseTitle, SERVER_LABEL_PREFIX } from '../../base/services/databases.ts'
import { unloggedText } from './replication-status.ts'

const NODES_NAMED_MAX = 4

interface Cluster {
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
  reports?: ReadonlyMap<NodeId, PlanReport>
}

/** Checks a deployment that gives a database copies, takes them away, or would share its volume. */
export function copiesRemarks(
  next: Deployment,
  placed: DeployPlan['nodes'],
  cluster: Cluster,
): { refusals: DeployPlan['refusals']; warnings: string[]; notes?: string[] } {
  const { service, database } = next
  const plan = cluster.plans.find((each) => each.service === service)
  const hadCopies = plan?.replication !== undefined || (plan && lastGood(plan)?.database?.copies) !== undefined
  const message = sharingProblem(next, cluster) ?? (database?.copies && placementProblem(next, plan, placed, cluster))
  const refusals = message ? [{ code: 'P2P_DEPLOY_REFUSED', message, ...(database?.copies && { key: 'copies' }) }] : []
  if (!database?.copies) {
    const kept = `${service} will no longer survive the loss of its machine. The standbys' data is kept, and p2p data ${service} lists it`
    return { refusals, warnings: hadCopies ? [kept] : [] }
  }
  const only = onlyCoordinator(cluster.nodes)
  const { mayLose } = serverOf(database.kind).replication ?? {}
  const primary = placed.flatMap(({ nodeId, to }) => (to > 0 ? nodeId : []))
  if (hadCopies || message || primary.length === 0)
    return { refusals, warnings: plan && !message ? switchoverWarnings(next, plan, cluster) : [] }
  const ready = standbyNodes(next, primary, cluster).slice(0, database.copies - 1)
  const [absent] = ready.length < database.copies - 1 ? absentNodes(next, primary, cluster) : []
  const standbys = absent === undefined ? ready : [...ready, absent]
  const { spreadBy } = next.placement
  const chosen = cluster.nodes.filter(({ nodeId }) => primary.includes(nodeId) || standbys.includes(nodeId))
  const zones = new Set(chosen.map((node) => new NodeCapacity(node).label(spreadBy ?? 'node')))
  const warnings = [
    absent &&
      `${absent} is offline, so ${service} starts with ${ready.length + 1} of ${database.copies} copies, and tolerates no failure. It gets the last copy when ${absent} returns, or another suitable node joins`,
    spreadBy && zones.size < chosen.length
      ? `Some copies of ${service} will share a value of the label ${spreadBy}. Give ${database.copies} suitable nodes different values`
      : undefined,
    only &&
      `${only} is the only coordinator, so there is no failover while it is down, and it keeps the primary only if no other node can. Run three coordinators: p2p coordinators add`,
    mayLose && `In a failover, ${databaseTitle(database)} can lose ${mayLose}`,
  ]
  return {
    refusals,
    warnings: warnings.filter((text) => text !== undefined),
    notes: [
      `Copies: the primary on ${primary.join()}, and standbys probably on ${standbys.join(' and ')}`,
      costNote(next, plan),
    ],
  }
}

function costNote({ reserve }: Deployment, plan: ServicePlan | undefined): string {
  const memory = reserve.memoryMb > 0 ? `${reserve.memoryMb} MB of memory` : 'memory'
  const restart = plan?.data ? '. Adding them restarts the database once' : ''
  return `Cost: each copy needs its own ${memory} and the disk space for all data, and writes depend on a standby${restart}. For one copy, set "copies: 1"`
}

function switchoverWarnings(next: Deployment, plan: ServicePlan, { nodes, reports }: Cluster): string[] {
  if (!plan.replication || next.isStopped) return []
  const { nodeId } = plan.replication.primary
  const report = reports?.get(nodeId)?.assignments.find(({ service }) => service === plan.service)
  const text = unloggedText(plan.service, report?.replica)
  if (text === undefined) return []
  const reason = rolloutHold(changeTo(plan, next, 0), nodes) ?? primaryObstacle(nodeId, next, nodes)
  return reason === undefined ? [] : [`This deploy makes a standby the primary. ${text}`]
}

/** Lists the offline nodes that could take a copy once they return. Nothing is known against one that this leader has never seen. */
function absentNodes(next: Deployment, taken: readonly NodeId[], { nodes, plans }: Cluster): NodeId[] {
  const returned = nodes.map((node): PlanNode => ({ ...node, status: 'alive' }))
  const suitable = standbyNodes(next, taken, { nodes: returned, plans })
  return nodes.flatMap(({ nodeId, status, isUnseen, isDraining }) =>
    status !== 'alive' && !taken.includes(nodeId) && (isUnseen ? !isDraining : suitable.includes(nodeId)) ? nodeId : [],
  )
}

/** Only the database's own files are replicated, and its primary changes nodes by itself. */
function sharingProblem(next: Deployment, { plans }: Cluster): string | undefined {
  const all = [next, ...plans.filter(({ service }) => service !== next.service).map((plan) => deploymentOf(plan))]
  const replicated = all.filter(({ database }) => database?.copies)
  const group = (replicated.length > 0 && groupsOf(all).get(next.service)) || []
  const own = replicated.find(({ service }) => group.includes(service))
  const volumes = Object.values(own?.volumes ?? {})
  if (
    !own ||
    (group.length === 1 && volumes.length <= 1 && volumes.every(({ directory }) => directory === own.service))
  )
    return undefined
  return `${own.service} has copies, so it can have only the volume that it created for its data, and cannot share that or a network. Set "copies: 1", or remove the other volume`
}

function placementProblem(
  next: Deployment,
  plan: ServicePlan | undefined,
  placed: DeployPlan['nodes'],
  cluster: Cluster,
): string | undefined {
  const { nodes } = cluster
  const { copies = 1 } = next.database ?? {}
  if (isPreview(next)) return 'a preview has one copy of a database. Remove "copies"'
  const primary = nodes.find(({ nodeId }) => nodeId === (plan?.data?.[0] ?? placed.find(({ to }) => to > 0))?.nodeId)
  if (!primary) return undefined
  // A machine that is down or drained must not prevent a deploy.
  if (plan?.replication && JSON.stringify(next.placement) === JSON.stringify(deploymentOf(plan).placement))
    return undefined
  const taken = plan?.replication ? copyNodes(plan.replication) : [primary.nodeId]
  const kept = nodes.filter(
    (node) =>
      taken.includes(node.nodeId) && (!isOnline(node) || new NodeCapacity(node).hasLabels(next.placement.labels)),
  )
  const suitable = [...kept.map(({ nodeId }) => nodeId), ...standbyNodes(next, taken, cluster)]
  // One copy may follow later. With only a primary, the database would start as unprotected as one without copies.
  const absent = absentNodes(next, taken, cluster)
  if (suitable.length + Math.min(absent.length, 1) >= copies) return undefined
  const reasons = nodes
    .filter(({ nodeId }) => !suitable.includes(nodeId))
    .map(
      (node) => `. ${absent.includes(node.nodeId) ? `${node.nodeId} is offline` : unsuitableText(node, next, primary)}`,
    )
  return `${copies} copies need ${copies} nodes, but ${suitable.length > 0 ? `only ${suitable.join(' and ')}` : 'none'} can run it${reasons.slice(0, NODES_NAMED_MAX).join('')}. Add a suitable node, or set "copies: 1"`
}

function unsuitableText(node: PlanNode, deployment: Deployment, primary: PlanNode): string {
  const { nodeId, platform } = node
  const { database, placement } = deployment
  const [label] = new NodeCapacity(node).missingLabels(placement.labels)
  const outdated = outdatedText(node, deployment)
  if (node.isDraining) return `${nodeId} is drained`
  if (outdated !== undefined) return `${outdated}: run p2p upgrade`
  if (platform !== primary.platform) return `${nodeId} is ${platform}, but the data is on ${primary.platform}`
  if (database && label?.startsWith(SERVER_LABEL_PREFIX))
    return `${nodeId} has no ${databaseTitle(database)}: install that, and restart the node`
  if (label !== undefined) return `${nodeId} lacks the label ${label}`
  return node.engineOutage
    ? `The container engine of ${nodeId} is down`
    : `${nodeId} has too little free memory or CPU, or its port is taken`
}
