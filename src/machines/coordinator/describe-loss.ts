import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { nodeList } from '../../base/cluster/peer-paths.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import type { NodeLoss } from '../contract/node-check.ts'
import { settingTextOf } from '../../deploy/contract/setting-text.ts'
import { backupsOn, storesData } from '../../deploy/plan/data-affinity.ts'
import { usesNodeFolders } from '../../deploy/plan/data-problem.ts'
import { type BackedUpData, backupCover, storeNode } from '../../backups/plan/backup-cover.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { beginGroupMove } from '../../deploy/plan/move-group.ts'
import { isPreview } from '../../deploy/plan/plan-node.ts'
import type { DownCause, LossInput, PredictedLoss } from '../plan/predict-loss.ts'
import { DATABASE_COPIES } from '../../base/services/databases.ts'
import { serverOf } from '../../databases/engines/engines.ts'
import { backupFix, costOfLosing, type DataFacts } from '../plan/data-loss.ts'
import { copiesFix, type SafetyFacts } from '../plan/data-safety.ts'
import { type TaskRiskFacts, taskRisks } from '../plan/task-risks.ts'

export interface LossFacts
  extends Pick<LossInput, 'plans' | 'routed'>,
    DataFacts,
    TaskRiskFacts,
    Pick<SafetyFacts, 'growthOf'> {
  /** The directories that hold data. */
  data: readonly BackedUpData[]
}

const COORDINATORS_WANTED = 3

const CAUSES: Record<DownCause, (names: string, nodeId: NodeId) => string> = {
  data: (names, nodeId) => `Only ${nodeId} has the data of ${names}`,
  copies: (names) => `Too few copies of ${names} would be left for it to take writes`,
  lag: (names) => `Writes to ${names} would wait until a standby has caught up`,
  control: (names) => `Without a leader, nothing can start ${names}`,
  labels: (names) => `No other node is eligible for ${names}`,
  capacity: (names) => `No other node has enough memory, CPU or free ports for ${names}`,
  displaced: (names) => `Production would take the place of ${names}`,
  code: (names, nodeId) => `Only ${nodeId} has the code of ${names}`,
  lease: (names) => `Too few nodes could confirm that the singleton lease of ${names} has expired`,
  dependency: (names) => `A dependency of ${names} would be down, so no new instance could start`,
  gateway: (names, nodeId) => `${nodeId} is the only gateway for ${names}`,
  relay: (names, nodeId) => `${nodeId} is the only relay for the connections of ${names}`,
}

/** Words a prediction, and adds the data that is at risk and the fixes. Previews get no advice. */
export function describeLoss(loss: PredictedLoss, facts: LossFacts): NodeLoss {
  const { nodeId, losesControl, down, affected, paused } = loss
  const isOffline = !isOnline(facts.nodes.find((node) => node.nodeId === nodeId))
  const services = [...down.keys()].sort()
  const byCause = [...Map.groupBy(services, (service) => down.get(service) as DownCause)]
  const production = (names: string[]): Deployment[] =>
    names.flatMap((name) => facts.deployments.get(name) ?? []).filter((each) => !isPreview(each))
  const data = dataRisks(nodeId, facts)
  const tasks = taskRisks(nodeId, facts)
  const copies = isOffline ? [] : copyProblems(loss, facts)
  const fixes = isOffline
    ? [`Start ${nodeId} again. If it is lost, follow the advice of: p2p why ${services[0] ?? nodeId}`]
    : [
        ...data.fixes,
        ...(losesControl ? [controlFix(facts)] : []),
        ...byCause.flatMap(([cause, names]) => production(names).flatMap((each) => fixFor(cause, each, nodeId, facts))),
        ...copies.map(({ remedy }) => remedy),
        ...tasks.fixes,
        ...production(paused).flatMap((each) => pauseFix(each, facts)),
      ]
  return {
    node_id: nodeId,
    is_offline: isOffline,
    stays_down: services,
    affected: affected.toSorted(),
    pauses: paused.toSorted(),
    loses_control: losesControl,
    data_at_risk: [...data.risks, ...tasks.risks],
    causes: [
      ...(losesControl
        ? ['The cluster would have no leader, so deploys, rescheduling, jobs and backups would stop']
        : []),
      ...byCause.map(([cause, names]) => CAUSES[cause](nodeList(names), nodeId)),
      ...copies.map(({ text }) => text),
      ...data.causes,
    ],
    fixes: [...new Set(fixes)],
  }
}

/** Repeats the status of the databases whose disks, lag or settings would make this loss worse. */
function copyProblems({ nodeId, down }: PredictedLoss, facts: LossFacts): { text: string; remedy: string }[] {
  return [...(facts.copies ?? [])].flatMap(([service, status]) => {
    const { problem, copies = [] } = status ?? {}
    const own = copies.find((copy) => copy.nodeId === nodeId)
    if (!own || !problem?.cause) return []
    const matters =
      down.has(service) ||
      (problem.cause === 'room' && own.lacksRoom) ||
      (own.state === 'serving' && own.problem !== undefined)
    return matters ? { text: `${service}: ${problem.text}`, remedy: problem.remedy } : []
  })
}

function dataRisks(
  nodeId: NodeId,
  facts: LossFacts,
): Pick<NodeLoss, 'causes' | 'fixes'> & { risks: NodeLoss['data_at_risk'] } {
  const others = facts.nodes.filter((node) => node.nodeId !== nodeId)
  const risks: NodeLoss['data_at_risk'] = []
  const fixes: string[] = []
  const uncovered: string[] = []
  for (const data of facts.data) {
    const { name, nodes, stores } = data
    if (!nodes.includes(nodeId) && !stores.some((store) => storeNode(store) === nodeId)) continue

    const { extent, since, text } = costOfLosing(nodeId, data, facts)
    if (extent !== 'nothing') risks.push({ name, ...(since !== undefined && { since }), text: `${text} of ${name}` })
    if (extent === 'all') fixes.push(backupFix(data, [nodeId], facts))

    const losesBackups =
      backupCover(data, others).state !== 'elsewhere' && backupCover(data, facts.nodes).state === 'elsewhere'
    if (extent === 'nothing' && losesBackups) uncovered.push(name)
  }
  return {
    risks,
    fixes,
    causes: uncovered.length > 0 ? [`${nodeId} stores the only backups of ${nodeList(uncovered)}`] : [],
  }
}

function controlFix({ nodes }: LossFacts): string {
  const coordinators = nodes.filter(({ role, status }) => role === 'coordinator' && status !== 'left')
  const missing = COORDINATORS_WANTED - coordinators.length
  if (missing <= 0 || (coordinators.length > 1 && nodes.some(({ status }) => status === 'dead')))
    return 'Too few coordinators are healthy. For the cause, run: p2p coordinators'
  const workers = nodes.filter((node) => isOnline(node) && node.role === 'worker').map(({ nodeId }) => nodeId)
  return workers.length < missing
    ? 'Use three machines, and make each a coordinator'
    : `Run three coordinators: p2p coordinators add ${workers.slice(0, missing).join(' ')}`
}

function fixFor(cause: DownCause, deployment: Deployment, nodeId: NodeId, facts: LossFacts): string[] {
  const { service, placement, database, bucket, volumes } = deployment
  switch (cause) {
    case 'data': {
      const canHaveCopies = bucket ?? (database && serverOf(database.kind).replication)
      if (canHaveCopies && otherNodes(nodeId, facts).length + 1 >= DATABASE_COPIES) return [copiesFix(service, facts)]
      const names = Object.values(volumes ?? {}).map(({ name }) => name)
      const files = names.length > 0 ? `the volume ${names.join(', ')}` : service
      return [
        ...gatherFix(deployment, nodeId, facts),
        (database ?? bucket)
          ? `A ${bucket ? 'bucket' : 'database'} runs on one node. If ${nodeId} is lost, restore ${service} from its backup on another node`
          : `If the app supports it, store the data of ${files} in S3 or an external database`,
      ]
    }
    case 'copies':
    case 'lag':
      if (facts.copies?.get(service)?.problem?.cause) return []
      return [
        `${cause === 'lag' ? 'Wait for' : 'Bring back'} all copies of ${service}. See: p2p ${bucket ? 'bucket' : 'db'} status ${service}`,
      ]
    case 'labels': {
      const labels = Object.entries(placement.labels).map((pair) => pair.join('='))
      if (placement.labels['node'] !== undefined)
        return [`Remove the label node=${placement.labels['node']} from ${service}`]
      return [`Add or undrain a node that can run ${service}${labels.length > 0 ? `, with ${labels.join(', ')}` : ''}`]
    }
    case 'capacity':
      return [`Add a node, or reserve less for ${service}`]
    case 'code':
      return [`Deploy ${deployment.project ?? service} again, so that the coordinators have its code`]
    case 'lease':
      return ['Start the nodes that are offline, or add a node']
    case 'gateway':
      return [
        `Add a gateway, and its address to your DNS records: p2p gateways add ${otherNodes(nodeId, facts)[0] ?? 'NODE'}`,
      ]
    case 'relay':
      return ['Open the port of another node, so that it can relay too']
    case 'control':
    case 'dependency':
    case 'displaced':
      return []
  }
}

/** Suggests moving data to the node of the project's first database, or of its first service with data. */
function gatherFix({ project, service }: Deployment, from: NodeId, { plans, nodes }: LossFacts): string[] {
  const tied = plans.filter(
    (plan) => plan.data?.length === 1 && !plan.job && !plan.replication && deploymentOf(plan).project === project,
  )
  const to = (tied.find((plan) => deploymentOf(plan).database) ?? tied[0])?.data?.[0]?.nodeId
  const target = nodes.find(({ nodeId }) => nodeId === to)
  if (project === undefined || !target || to === from) return []
  const moved = beginGroupMove({ service, from, to: target.nodeId, plans, nodes, data: { id: '', sizeOf: () => 0 } })
  if ('refusal' in moved || moved.find(({ job }) => !job)?.service !== service) return []
  const members = moved.map((plan) => deploymentOf(plan))
  const isFixed = members.some(
    (each) => usesNodeFolders(each) || each.granted.write.length > 0 || each.placement.labels['node'] !== undefined,
  )
  if (isFixed || backupsOn(target, members).length > 0) return []
  return [`Keep the data of ${project} on one node, so that it depends on fewer: p2p move ${service} ${to}`]
}

function pauseFix(deployment: Deployment, { routed }: LossFacts): string[] {
  const { service, count, isSingleton, network } = deployment
  if (count === 'every' || isSingleton || network !== undefined || storesData(deployment)) return []
  const setting = settingTextOf({ deployment })
  if (count > 1)
    return [
      `To spread the instances of ${service}, deploy it with ${setting('per-node', String(Math.ceil(count / 2)))}`,
    ]
  return routed.has(service) ? [`To avoid the pause of ${service}, deploy it with ${setting('count', '2')}`] : []
}

function otherNodes(nodeId: NodeId, { nodes }: LossFacts): NodeId[] {
  return nodes.flatMap((node) => (node.nodeId !== nodeId && isOnline(node) && !node.isDraining ? node.nodeId : []))
}
