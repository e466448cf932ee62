/* What a loss would cost one data directory now, and the backups that would change that. */
import { backupCommand } from '../../backups/plan/backup-advice.ts'
import { type BackedUpData, backupCover, storeNode } from '../../backups/plan/backup-cover.ts'
import { destinationOf } from '../../backups/contract/service-backups.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { spanText } from '../../base/text/relative-time.ts'
import type { BucketStatus } from '../../buckets/contract/bucket-schemas.ts'
import { completeNodes } from '../../buckets/contract/layout.ts'
import type { ReplicationStatus } from '../../databases/contract/database-schemas.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import type { PlanNode, ServicePlan } from '../../deploy/plan/index.ts'
import type { DataLoss } from '../contract/data-safety.ts'

export interface DataFacts {
  wallMs: number
  nodes: readonly PlanNode[]
  planOf(service: string): ServicePlan | undefined
  deployments: ReadonlyMap<string, Deployment>
  defaultDestination: string | undefined
  /** The status of each database with copies. */
  copies?: ReadonlyMap<string, ReplicationStatus | undefined>
  buckets?: ReadonlyMap<string, BucketStatus>
}

export const NO_LOSS: DataLoss = { extent: 'nothing', text: 'nothing' }
const WHOLE_LOSS: DataLoss = { extent: 'all', text: 'all' }

export function costOfLosing(nodeId: NodeId, data: BackedUpData, facts: DataFacts): DataLoss {
  const { name, nodes } = data
  const { bucketLayout, replication } = facts.planOf(name) ?? {}
  if (!nodes.includes(nodeId) || completeNodes(bucketLayout).some((other) => other !== nodeId)) return NO_LOSS

  if (replication?.isProtected) {
    const { mayLose, copies = [] } = facts.copies?.get(name) ?? {}
    if (mayLose !== undefined) return { extent: 'recent', text: 'the last seconds' }

    const isUnconfirmed = copies.some((copy) => copy.nodeId === nodeId && copy.state === 'serving' && copy.problem)
    return isUnconfirmed ? { extent: 'recent', text: 'the last commits' } : NO_LOSS
  }

  // Separate files are backed up node by node, and any other node may store this one's.
  const isSeparate = nodes.length > 1 && !bucketLayout
  const others = facts.nodes.filter((node) => node.nodeId !== nodeId)
  const { state, latest } = backupCover(isSeparate ? { ...data, nodes: [nodeId] } : data, others)
  if (state === 'elsewhere' && latest !== undefined) return lossSince(latest, facts)
  return isSeparate ? { extent: 'part', text: "this node's part" } : WHOLE_LOSS
}

export function costOfTotalLoss(data: BackedUpData, facts: DataFacts): DataLoss {
  const { state, latest, to = '' } = backupCover(data, [])
  if (state !== 'elsewhere' || latest === undefined) return WHOLE_LOSS

  const loss = lossSince(latest, facts)
  if (destinationOf(to).kind === 'url') return loss
  // The node knows only that the directory is not on the disk of the data.
  return { ...loss, extent: 'unknown', text: `${loss.text} if ${to} is a network share, else all` }
}

/** Says how to get a backup that outlives some nodes. */
export function backupFix(data: BackedUpData, lost: readonly NodeId[], facts: DataFacts): string {
  const { name, schedule, stores } = data
  const store = schedule && stores[0]
  const isUsable = (node: PlanNode): boolean => !lost.includes(node.nodeId) && isOnline(node)
  const isApart = (to: NodeId | undefined): boolean =>
    to === undefined || facts.nodes.some((node) => node.nodeId === to && isUsable(node))
  if (store?.isMissing) return `The backups of ${name} are missing. For the cause, run: p2p backups ${name}`
  if (store && isApart(storeNode(store))) return `Back up ${name} now: p2p backups run ${name}`
  if (schedule?.isFromFile) return `Back up ${name} to another machine: change "to" under "backup" in p2p.yaml`

  const other = facts.nodes.find((node) => isUsable(node) && !node.isDraining)
  const preferred = facts.defaultDestination
  // A default on a node gives way to another node.
  const isOnNode = preferred !== undefined && destinationOf(preferred).kind === 'node'
  const usesDefault = isOnNode ? other !== undefined : preferred !== undefined && preferred !== store?.to
  const to = usesDefault ? undefined : other ? `node:${other.nodeId}` : 'DESTINATION'
  return `Back up ${name} to another machine: ${backupCommand(data, to)}`
}

function lossSince(since: string, { wallMs }: DataFacts): DataLoss {
  return { extent: 'recent', since, text: `the last ${spanText(Math.max(0, wallMs - Date.parse(since)))}` }
}
