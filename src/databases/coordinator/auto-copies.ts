/* Decides how many copies one deploy gives a database whose file names no number. It adds copies only if they cannot get that deploy refused. See ADRs 79 and 114. */
import { formatBytes } from '../../base/binary/bytes.ts'
import { nodeList } from '../../base/cluster/peer-paths.ts'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { DATABASE_COPIES, type DatabaseForm, databaseTitle, serverLabel } from '../../base/services/databases.ts'
import { deploymentOf, type PlanNode, type ServicePlan } from '../../deploy/plan/index.ts'
import { isEligible } from '../../deploy/plan/plan-node.ts'
import type { AutoCopies, DatabaseFormRequest } from '../contract/database-schemas.ts'
import { canHaveCopies } from '../engines/possible-copies.ts'
import { type CopyNeeds, diskForCopy, hasDiskFor, standbyNodes } from '../plan/standby-nodes.ts'

type Request = DatabaseFormRequest & { form: DatabaseForm; autoCopies: AutoCopies }

interface CopiesRequest extends Pick<Request, 'service' | 'labels' | 'form' | 'autoCopies'> {
  /** The label of the nodes on which the server is installed. */
  installedLabel: string
}

interface Cluster {
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
  /** Whether the project stays within its limits with the copies. */
  fitsLimits: boolean
  /** The size of the service's last full backup, if it has one. */
  dataBytes?: number | undefined
}

/** Returns why the database gets one copy, as a clause, or undefined if it gets three. */
export function singleCopyReason(request: Request, cluster: Cluster): string | undefined {
  const plan = cluster.plans.find(({ service }) => service === request.service)
  const deployed = plan && deploymentOf(plan).database
  if (deployed?.copies) return undefined

  if (!canHaveCopies(request)) return `${databaseTitle(request)} cannot have more`
  if (request.autoCopies.obstacle !== undefined) return request.autoCopies.obstacle
  if (plan?.data && deployed?.version !== request.version) return 'its version is changing'
  return clusterObstacle({ ...request, installedLabel: serverLabel(request) }, cluster)
}

/** Returns why the cluster cannot hold three copies of a database or a bucket, as a clause. */
export function clusterObstacle(
  request: CopiesRequest,
  { plans, nodes: all, fitsLimits, dataBytes }: Cluster,
): string | undefined {
  if (!fitsLimits) return `${DATABASE_COPIES} would exceed the limits of its project`

  const needs = needsOf(request)
  const label = request.form === 'container' ? ENGINE_LABEL : request.installedLabel
  const nodes = all.filter((node) => node.status === 'alive' && label in node.labels && isEligible(node, needs))
  if (nodes.length < DATABASE_COPIES) return `fewer than ${DATABASE_COPIES} online nodes can run it`

  const home = plans.find(({ service }) => service === request.service)?.data?.[0]?.nodeId
  const full = nodes.filter((node) => node.nodeId !== home && !hasDiskFor(node, dataBytes)).map(({ nodeId }) => nodeId)
  if (nodes.length - full.length < DATABASE_COPIES)
    return `a copy needs ${formatBytes(diskForCopy(dataBytes))} of free disk space, and there is less on ${nodeList(full)}`

  // The planner has yet to place a new service, and may choose a node of any architecture.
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

function needsOf({ service, labels, form, autoCopies }: CopiesRequest): CopyNeeds {
  const { memoryMb = 0, cpus = 0 } = autoCopies.services.find((each) => each.service === service) ?? {}
  return {
    service,
    placement: { labels },
    reserve: { memoryMb, cpus },
    requires: form === 'container' ? ['containers'] : [],
  }
}
