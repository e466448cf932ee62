import type { NodeId } from '../../base/cluster/identity.ts'
import { isoTime } from '../../base/time.ts'
import type { RepairPlan, RepairRequest } from '../contract/restores.ts'
import type { ServiceBackupStatus } from '../contract/service-backups.ts'
import type { PlanReport } from '../../deploy/model.ts'
import type { DataSource } from '../../databases/plan/data-source.ts'
import { deploymentOf, type ServicePlan } from '../../deploy/plan/index.ts'
import { groupPlans } from '../../deploy/plan/move-group.ts'
import { type BackedUpData, storeNode } from '../plan/backup-cover.ts'
import { bestSource, copyAdvice, hasEnoughCopies, survivingCopies } from '../plan/best-source.ts'
import { copyOn } from '../../buckets/contract/layout.ts'

type Repair = RepairPlan['directories'][number]
type Directory = Pick<ServiceBackupStatus, 'name' | 'services' | 'has_data' | 'format' | 'cover'>

export interface RepairFacts {
  plans: readonly ServicePlan[]
  directories: readonly Directory[]
  /** The reports of the online nodes. */
  reports: ReadonlyMap<NodeId, PlanReport>
}

/** Lists the data that lost nodes had and their successors lack, the databases first, and says where each comes back from. */
export function planRepair(
  { plans, directories, reports }: RepairFacts,
  request: RepairRequest,
): Pick<RepairPlan, 'directories'> {
  const repairs = directories
    // The own directory of a service with volumes is usually empty.
    .filter(
      ({ name, has_data: has }) => has || !directories.some((each) => each.has_data && each.services.includes(name)),
    )
    .toSorted((a, b) => Number(a.format === 'files') - Number(b.format === 'files'))
    .flatMap((directory) => {
      const users = plans.filter(({ service }) => directory.services.includes(service))
      return nodesToRepair(users[0], request.nodes).flatMap((nodeId): Repair | [] => {
        const own = users.filter(({ data }) => data?.some((place) => place.nodeId === nodeId))
        if (!own[0] || own.some((plan) => hasItsData(plan, nodeId, reports))) return []
        const lacking = own.find((each) => isKnownToLack(each, nodeId, reports))
        const plan = lacking ?? own[0]
        const { state, to = '', latest, node_id: store = nodeId } = directory.cover ?? {}
        // Another node with separate files may store the backups.
        const hasSurvived = state === 'elsewhere' || (state === 'same-machine' && !request.nodes.includes(store))
        const isFolder = to.startsWith('/')
        // A disk of the lost machine may have been attached to the new one.
        const isMounted = isFolder && request.mounted?.includes(directory.name) === true
        const backup = latest !== undefined && (hasSurvived || isMounted) ? { to, latest } : undefined
        const source = bestSource(plan, {
          reports,
          isGivenUp: (id) => request.nodes.includes(id),
          backupMs: backup && Date.parse(backup.latest),
        })
        const isIdle = !users.some((each) => looksForData(each, nodeId))
        const isDue = source.kind === 'standby' ? !isIdle && plan.replication?.change?.kind !== 'forced' : !!lacking
        const lacksMount = source.kind === 'backup' && isFolder && request.mounted !== undefined && !isMounted
        const isLeftToUser = isIdle && !isDue && source.kind === 'backup'
        const outcome = isLeftToUser
          ? `${directory.name} is not restored automatically, because only stopped services or finished jobs use it`
          : textOf(directory, plan, source, backup)
        const text = lacksMount
          ? `The new ${nodeId} lacks ${to}, which has the backups of ${directory.name}. Mount it there first`
          : outcome
        return {
          name: directory.name,
          node_id: nodeId,
          service: plan.service,
          group: groupPlans(plan.service, plans)?.map(({ service }) => service) ?? directory.services,
          has_data: directory.has_data,
          source: lacksMount ? 'undecided' : source.kind,
          text,
          state: isDue && source.kind !== 'failover' ? 'due' : isIdle ? 'idle' : 'waiting',
          advice: copyAdvice(plan, source),
          ...(isFolder && { backup_directory: to }),
        }
      })
    })
  return { directories: repairs }
}

/** Names the data that had backups on one of these nodes. Its history is lost with them, even if the data survives. */
export function lostBackups(data: readonly BackedUpData[], nodes: readonly NodeId[]): string[] {
  const isLost = (store: BackedUpData['stores'][number]): boolean =>
    store.latest !== undefined && nodes.includes(storeNode(store) ?? '')
  return data.filter(({ stores }) => stores.some(isLost)).map(({ name }) => name)
}

/** A bucket is restored once, however many of its copies are lost. */
function nodesToRepair(plan: ServicePlan | undefined, lost: readonly NodeId[]): readonly NodeId[] {
  const layout = plan?.bucketLayout
  return layout ? lost.filter((nodeId) => copyOn(layout, nodeId)).slice(0, 1) : lost
}

/** A job looks for its data even between runs, but only on the node where it would run next. */
function looksForData(plan: ServicePlan, nodeId: NodeId): boolean {
  if (deploymentOf(plan).isStopped) return false
  return !plan.job || plan.nodes.some((node) => node.nodeId === nodeId && node.instances > 0)
}

function isKnownToLack(plan: ServicePlan, nodeId: NodeId, reports: RepairFacts['reports']): boolean {
  if (plan.bucketLayout) return reports.has(nodeId) && survivingCopies(plan, reports).length === 0
  return plan.data?.some((place) => place.nodeId === nodeId && place.isLost) ?? false
}

/** A node looks for the data only when it has to start the service, so another disk counts as empty until the service has run on it. */
function hasItsData(plan: ServicePlan, nodeId: NodeId, reports: RepairFacts['reports']): boolean {
  const { service, data = [] } = plan
  const report = reports.get(nodeId)
  // The planner fills an empty copy of a bucket, if enough others are left.
  if (plan.bucketLayout) return report !== undefined && hasEnoughCopies(plan, reports)

  const place = data.find((each) => each.nodeId === nodeId)
  if (!report || !place || place.isLost) return false
  const own = report.assignments.find((each) => each.service === service)
  if (own?.replica?.state === 'missing') return false
  return (own?.instances.length ?? 0) > 0 || (place.installation ?? '') === report.installation
}

function textOf(
  { name, has_data: hasData }: Directory,
  plan: ServicePlan,
  source: DataSource,
  backup: { to: string; latest: string } | undefined,
): string {
  const { service, replication, bucketLayout } = plan
  if (source.kind === 'failover' && bucketLayout) return `${name} is filled again from its other copies`
  if (source.kind === 'failover') return `${name} continues with a standby, which takes over automatically`
  if (source.kind === 'standby') {
    const loss =
      source.detachedMs === undefined
        ? 'which may lack the last commits'
        : `which was no longer receiving changes at ${isoTime(source.detachedMs)}, and lacks all later commits`
    return `${name} continues with its ${source.online.length > 1 ? 'best ' : ''}standby on ${source.online.join(' or ')}, ${loss}`
  }
  if (source.kind === 'undecided') {
    const replace = source.offline.map((nodeId) => `. If ${nodeId} is lost too, add --replace ${nodeId}`).join('')
    const instead = backup
      ? `To go back to the backup of ${backup.latest} instead: p2p backups restore ${name} --node NODE`
      : `To start empty instead: p2p move ${service} NODE --without-data`
    const hasBetter = source.online.length > 0 && (source.offline.length > 0 || bucketLayout !== undefined)
    return `${copyAdvice(plan, source)}${replace}${hasBetter ? '' : `. ${instead}`}`
  }
  const unused = replication ? '. None of its standbys has a complete copy that is newer' : ''
  if (backup) return `${name} is restored from ${backup.to}, and loses its changes since ${backup.latest}${unused}`
  return `${name} starts empty${hasData ? ', and its data is given up' : ', as it was last seen'}`
}
