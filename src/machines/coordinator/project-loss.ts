/* Sums up in one line what losing a machine would cost a project. `describe-loss.ts` gives the details for each machine. */
import { type BackedUpData, storeNode } from '../../backups/plan/backup-cover.ts'
import { nodeList } from '../../base/cluster/peer-paths.ts'
import { DATABASE_COPIES } from '../../base/services/databases.ts'
import type { NodeLoss, ProjectLoss } from '../contract/node-check.ts'
import type { PredictedLoss } from '../plan/predict-loss.ts'
import { taskFix } from '../plan/task-risks.ts'
import { describeLoss, type LossFacts } from './describe-loss.ts'

/** Lost data counts as much as this many stopped services. */
const DATA_LOSS_WEIGHT = 2

/**
 * Names the loss that would harm a project most, and its first fix. It names no other project's services.
 * @param losses one prediction for each machine
 * @param queuesOnDisk whether its services can queue tasks, and those would stay on one machine
 */
export function projectLoss(
  project: string,
  losses: readonly PredictedLoss[],
  cluster: LossFacts,
  queuesOnDisk = false,
): ProjectLoss {
  const { facts, awaitingBackup } = ownFacts(project, cluster)
  const ownLosses = losses.map((loss) => ownPart(project, loss, cluster))
  const described = ownLosses.map((loss) => describeLoss(loss, facts))

  const harmful = described.filter((loss) => harmOf(loss) > 0)
  const [worst, ...others] = harmful.toSorted(worstFirst)
  if (!worst) {
    const sentences = [survivalText(project, described)]
    if (queuesOnDisk)
      sentences.push('It has no tasks now, but one that it queues is lost with its machine', taskFix(project, facts))
    return { survives: true, text: sentences.join('. ') }
  }

  const sentences = [costText(worst)]
  if (others.length > 0) sentences.push(`The project depends on ${nodeList(others.map((loss) => loss.node_id))} too`)
  if (awaitingBackup.length > 0) sentences.push(`The first backup of ${nodeList(awaitingBackup)} is not complete yet`)

  const fix = firstFix(worst, facts)
  if (fix) sentences.push(fix)
  if (facts.tasks?.length) sentences.push(taskFix(project, facts))
  return { survives: false, text: sentences.join('. ') }
}

function belongsTo(project: string, service: string, { deployments }: LossFacts): boolean {
  return deployments.get(service)?.project === project
}

/**
 * Narrows the cluster's facts to a project's data, tasks and copies. Data that awaits its first backup is only named, and does not count as a
 * risk, because that is normal at the end of a first deploy and needs no fix.
 */
function ownFacts(project: string, cluster: LossFacts): { facts: LossFacts; awaitingBackup: string[] } {
  const isOwn = (service: string): boolean => belongsTo(project, service, cluster)

  const ownData = cluster.data.filter(({ services }) => services.some(isOwn))
  const data = ownData.filter((each) => !awaitsFirstBackup(each))
  const awaitingBackup = ownData.filter(awaitsFirstBackup).map(({ name }) => name)

  const tasks = cluster.tasks?.filter((each) => each.project === project) ?? []
  const copies = [...(cluster.copies ?? [])].filter(([service]) => isOwn(service))
  return { facts: { ...cluster, data, tasks, copies: new Map(copies) }, awaitingBackup }
}

/** Whether a default schedule has yet to make its first backup, to a repository that is not on the data's own machine. */
function awaitsFirstBackup({ schedule, nodes, stores }: BackedUpData): boolean {
  if (!schedule?.isDefault) return false

  const [currentStore] = stores
  if (!currentStore || currentStore.isMissing) return false

  const nodeId = storeNode(currentStore)
  const isBesideData = nodeId !== undefined && nodes.includes(nodeId)
  return !isBesideData && currentStore.latest === undefined
}

/** Narrows a prediction to a project's services. */
function ownPart(project: string, loss: PredictedLoss, cluster: LossFacts): PredictedLoss {
  const isOwn = (service: string): boolean => belongsTo(project, service, cluster)
  const down = new Map([...loss.down].filter(([service]) => isOwn(service)))

  // Losing the leader counts only if that keeps one of these services down, because running sites do not need a leader.
  const losesControl = down.values().some((cause) => cause === 'control')
  return {
    nodeId: loss.nodeId,
    down,
    losesControl,
    affected: loss.affected.filter(isOwn),
    paused: loss.paused.filter(isOwn),
  }
}

/** Returns 0 if the project would at most pause. */
function harmOf(loss: NodeLoss): number {
  const stopped = loss.stays_down.length + loss.affected.length
  return stopped + DATA_LOSS_WEIGHT * loss.data_at_risk.length
}

/** A machine that is already offline comes first, whatever its harm, because that loss may be happening now. */
function worstFirst(a: NodeLoss, b: NodeLoss): number {
  if (a.is_offline !== b.is_offline) return a.is_offline ? -1 : 1
  return harmOf(b) - harmOf(a)
}

function survivalText(project: string, losses: readonly NodeLoss[]): string {
  const text = `${project} survives the loss of any one machine`
  const hasPause = losses.some(({ pauses }) => pauses.length > 0)
  return hasPause ? `${text}, after a short pause` : text
}

function costText(loss: NodeLoss): string {
  const stopped = [...loss.stays_down, ...loss.affected].sort()
  const lostData = loss.data_at_risk.map(({ text }) => text)

  const costs: string[] = []
  if (stopped.length > 0) costs.push(`stop ${nodeList(stopped)} until you act`)
  if (lostData.length > 0) costs.push(`cost ${nodeList(lostData)}`)

  const subject = loss.is_offline ? `${loss.node_id} is offline, and losing it` : `Losing ${loss.node_id}`
  return `${subject} would ${costs.join(', and ')}`
}

/**
 * Advises adding machines if the cluster is too small for copies, unless something is more urgent: an offline machine, or data without a backup.
 * Otherwise, only a loss that keeps a service down gets a fix.
 */
function firstFix(loss: NodeLoss, { nodes }: LossFacts): string | undefined {
  const lacksBackup = loss.data_at_risk.some(({ since }) => since === undefined)
  const isUrgent = loss.is_offline || lacksBackup
  const isTooSmall = nodes.length < DATABASE_COPIES
  if (isTooSmall && !isUrgent) return 'To change that, use three machines, and see: p2p nodes check'

  if (loss.stays_down.length === 0) return undefined
  return loss.fixes[0]
}
