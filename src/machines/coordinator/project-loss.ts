import { type BackedUpData, storeNode } from '../../backups/plan/backup-cover.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { nodeList } from '../../base/cluster/peer-paths.ts'
import { DATABASE_COPIES } from '../../base/services/databases.ts'
import type { NodeLoss, ProjectLoss } from '../contract/node-check.ts'
import type { PredictedLoss } from '../plan/predict-loss.ts'
import { describeLoss, type LossFacts } from './describe-loss.ts'
import { taskFix } from '../plan/task-risks.ts'

/**
 * Sums up in one line the loss that would harm a project most, and its first fix. It names no other project's services.
 * @param queuesOnDisk whether its services can queue tasks, and those would stay on one machine
 */
export function projectLoss(
  project: string,
  losses: readonly PredictedLoss[],
  all: LossFacts,
  queuesOnDisk = false,
): ProjectLoss {
  const isOwn = (service: string): boolean => all.deployments.get(service)?.project === project
  const data = all.data.filter(({ services }) => services.some(isOwn))
  const pending = data.filter(awaitsFirstBackup)
  const facts: LossFacts = {
    ...all,
    data: data.filter((each) => !pending.includes(each)),
    tasks: all.tasks?.filter((each) => each.project === project) ?? [],
    copies: new Map([...(all.copies ?? [])].filter(([service]) => isOwn(service))),
  }
  const rows = losses.map((loss) => describeLoss(ownPart(loss, isOwn), facts))

  const harmful = rows.filter((row) => harmOf(row) > 0)
  const [worst] = harmful.sort((a, b) => Number(b.is_offline) - Number(a.is_offline) || harmOf(b) - harmOf(a))
  if (!worst) {
    const pause = rows.some(({ pauses }) => pauses.length > 0) ? ', after a short pause' : ''
    const caveat = queuesOnDisk
      ? `. It has no tasks now, but one that it queues is lost with its machine. ${taskFix(project, facts)}`
      : ''
    return { survives: true, text: `${project} survives the loss of any one machine${pause}${caveat}` }
  }

  const others = harmful.slice(1).map(({ node_id: nodeId }) => nodeId)
  const unfinished =
    pending.length > 0 && `The first backup of ${nodeList(pending.map(({ name }) => name))} is not complete yet`
  const sentences = [
    costText(worst, others),
    unfinished,
    fixOf(worst, facts),
    Boolean(facts.tasks?.length) && taskFix(project, facts),
  ]
  return { survives: false, text: sentences.filter(Boolean).join('. ') }
}

/** This is normal at the end of a first deploy, and needs no fix. */
function awaitsFirstBackup({ schedule, nodes, stores: [store] }: BackedUpData): boolean {
  if (!schedule?.isDefault || !store || store.isMissing || nodes.includes(storeNode(store) ?? '')) return false
  return store.latest === undefined
}

function ownPart(loss: PredictedLoss, isOwn: (service: string) => boolean): PredictedLoss {
  const down = new Map([...loss.down].filter(([service]) => isOwn(service)))
  return {
    nodeId: loss.nodeId,
    down,
    // Sites keep running without a leader.
    losesControl: down.values().some((cause) => cause === 'control'),
    affected: loss.affected.filter(isOwn),
    paused: loss.paused.filter(isOwn),
  }
}

/** Lost data weighs more than an outage. */
function harmOf(row: NodeLoss): number {
  return row.stays_down.length + row.affected.length + 2 * row.data_at_risk.length
}

/** @param others the other nodes whose loss would do harm */
function costText(row: NodeLoss, others: readonly NodeId[]): string {
  const stopped = [...row.stays_down, ...row.affected].sort()
  const costs: string[] = []
  if (stopped.length > 0) costs.push(`stop ${nodeList(stopped)} until you act`)
  if (row.data_at_risk.length > 0) costs.push(`cost ${nodeList(row.data_at_risk.map(({ text }) => text))}`)

  const subject = row.is_offline ? `${row.node_id} is offline, and losing it` : `Losing ${row.node_id}`
  const rest = others.length > 0 ? `. The project depends on ${nodeList(others)} too` : ''
  return `${subject} would ${costs.join(', and ')}${rest}`
}

function fixOf(row: NodeLoss, { nodes }: LossFacts): string | undefined {
  const lacksBackup = row.data_at_risk.some(({ since }) => since === undefined)
  if (nodes.length < DATABASE_COPIES && !row.is_offline && !lacksBackup)
    return 'To change that, use three machines, and see: p2p nodes check'
  return row.stays_down.length > 0 ? row.fixes[0] : undefined
}
