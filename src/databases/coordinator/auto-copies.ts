/* Decides what `copies: auto` means for one deploy. It adds copies only if they cannot get that deploy refused. See ADR 79. */
import type { NodeId } from '../../base/cluster/identity.ts'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { DATABASE_COPIES, type DatabaseForm, databaseTitle, serverLabel } from '../../base/services/databases.ts'
import { deploymentOf, outdatedText, type PlanNode, type ServicePlan } from '../../deploy/plan/index.ts'
import { isEligible } from '../../deploy/plan/plan-node.ts'
import type { AutoCopies, DatabaseFormRequest } from '../contract/database-schemas.ts'
import { serverOf } from '../engines/engines.ts'
import { type CopyNeeds, standbyNodes } from '../plan/standby-nodes.ts'

type Request = DatabaseFormRequest & { form: DatabaseForm; autoCopies: AutoCopies }

interface Cluster {
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
  /** Whether the project stays within its limits with the copies. */
  fitsLimits: boolean
}

/** Returns why the database gets one copy, as a clause, or undefined if it gets three. */
export function singleCopyReason(request: Request, cluster: Cluster): string | undefined {
  const plan = cluster.plans.find(({ service }) => service === request.service)
  const deployed = plan && deploymentOf(plan).database
  if (deployed?.copies) return undefined

  const { replication } = serverOf(request.kind)
  if (!replication || Number.parseInt(request.version, 10) < (replication.oldestMajor ?? 0))
    return `${databaseTitle(request)} cannot have more`
  if (request.autoCopies.obstacle !== undefined) return request.autoCopies.obstacle
  if (plan?.data && deployed?.version !== request.version) return 'its version is changing'
  if (!cluster.fitsLimits) return `${DATABASE_COPIES} would exceed the limits of its project`
  return clusterObstacle(request, plan?.data?.[0]?.nodeId, cluster)
}

/** @param home the node that has its data */
function clusterObstacle(
  request: Request,
  home: NodeId | undefined,
  { plans, nodes: all }: Cluster,
): string | undefined {
  const coordinators = all.filter(({ role }) => role === 'coordinator')
  const [outdated] = coordinators.flatMap((node) => outdatedText(node, { requires: ['databaseCopies'] }) ?? [])
  if (outdated !== undefined) return outdated

  const needs = needsOf(request)
  const label = request.form === 'container' ? ENGINE_LABEL : serverLabel(request)
  const nodes = all.filter((node) => node.status === 'alive' && label in node.labels && isEligible(node, needs))
  if (nodes.length < DATABASE_COPIES) return `fewer than ${DATABASE_COPIES} online nodes can run it`

  // The planner has yet to place a new database, and may choose a node of any architecture.
  const primaries = nodes.filter(({ nodeId }) => home === undefined || nodeId === home)
  if (primaries.length === 0) return `${home}, which has its data, is unavailable`

  const hasStandbys = ({ nodeId }: PlanNode): boolean => {
    const [first = nodeId, ...others] = standbyNodes(needs, [nodeId], { nodes, plans })
    if (others.length + 1 < DATABASE_COPIES - 1) return false
    // A new primary needs room too.
    return home !== undefined || standbyNodes(needs, [first], { nodes, plans }).length >= DATABASE_COPIES - 1
  }
  const byPlatform = new Map(primaries.map((node) => [node.platform, node]))
  if (byPlatform.values().every(hasStandbys)) return undefined
  return `it needs ${DATABASE_COPIES} nodes with the same architecture, and enough free memory and CPU`
}

function needsOf({ service, labels, form, autoCopies }: Request): CopyNeeds {
  const { memoryMb = 0, cpus = 0 } = autoCopies.services.find((each) => each.service === service) ?? {}
  return {
    service,
    placement: { labels },
    reserve: { memoryMb, cpus },
    requires: form === 'container' ? ['databaseCopies', 'containers'] : ['databaseCopies'],
  }
}
