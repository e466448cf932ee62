import type { Member } from '../../base/cluster/member.ts'
import { destinationOf, type ServiceBackupStatus } from '../../backups/contract/service-backups.ts'
import type { Finding } from '../contract/problem.ts'
import type { DeployedService } from '../timeline/deployment-events.ts'
import { sentence, spanText } from './wording.ts'

/** Finds what is wrong with the backups of one data directory. */
export function backupProblems(status: ServiceBackupStatus, nowMs: number): Finding[] {
  const { name, services, settings, last_good: good, failure, late_since: lateSince, verification, warning } = status
  const service = services.includes(name) ? name : services[0]
  if (service === undefined) return []
  const id = `service-backup/${name}`
  const about = { cause: 'service-backup', service, severity: 'warning' } as const
  if (!settings) return []
  const destination = destinationOf(settings.to)
  const ofStore = destination.kind === 'node' ? [`node/${destination.nodeId}`] : []
  const causedBy = [`node/${status.node_id}`, ...ofStore]
  const found: Finding[] = []
  if (status.has_unrestored) {
    found.push({
      ...about,
      id: `${id}/unrestored`,
      title: `${name} runs without the data in its earlier backups`,
      brief: 'has earlier backups that were not restored',
      detail: `${settings.to} already had backups of ${name} when this cluster first used it.`,
      remedy: `Restore them with p2p backups restore ${name}, or keep the current data with p2p backups run ${name}`,
    })
  }
  if (status.is_unavailable && !failure) {
    found.push({
      ...about,
      id: `${id}/unavailable`,
      title: `The backups of ${name} at ${settings.to} are unavailable`,
      brief: 'has unavailable backups',
      detail:
        ofStore.length > 0
          ? 'That node is offline or removed, or has lost the repository.'
          : 'The repository is missing.',
      remedy: `Bring the destination back, or choose another: p2p backups set ${name} --to DESTINATION`,
      causedBy: ofStore,
      isTransient: true,
    })
  }
  if (failure || lateSince !== undefined) {
    const last = good
      ? `The last good backup is ${spanText(nowMs - Date.parse(good.time))} old.`
      : 'There is no good backup.'
    found.push({
      ...about,
      id,
      title: `The backup of ${name} ${failure ? 'failed' : 'is late'}`,
      brief: failure ? 'failed its last backup' : 'has a late backup',
      detail: failure ? `${sentence(failure.reason)} ${last}` : last,
      sinceMs: Date.parse(lateSince ?? failure?.time ?? ''),
      causedBy,
    })
  } else if (warning !== undefined) {
    const title = `The backup repository of ${name} needs attention`
    found.push({
      ...about,
      id: `${id}/repository`,
      title,
      brief: 'has a backup repository that needs attention',
      detail: sentence(warning),
    })
  }
  if (good && status.latest_recoverable === undefined && !status.is_unavailable) {
    found.push({
      ...about,
      id: `${id}/unusable`,
      title: `No backup of ${name} fits its version of PostgreSQL`,
      brief: 'has only backups of another version',
      detail: 'The files of one major version cannot be restored into another.',
      remedy: `Make a new one: p2p backups run ${name}`,
    })
  }
  if (status.log_problem !== undefined) {
    found.push({
      ...about,
      id: `${id}/log`,
      title: `The continuous backup of ${name} is incomplete`,
      brief: 'has an incomplete continuous backup',
      detail: sentence(status.log_problem),
      causedBy,
    })
  }
  if (verification && !verification.is_good) {
    found.push({
      ...about,
      id: `${id}/verification`,
      title: `Backup ${verification.id} of ${name} failed its test restore`,
      brief: 'failed its test restore',
      detail: sentence(verification.detail),
      remedy: `Fix the cause, then run: p2p backups verify ${name}. If the service cannot become healthy without a network, set its backups to --verify read`,
      sinceMs: Date.parse(verification.time),
    })
  }
  return found
}

/**
 * Offers a restore as soon as a service's node is dead. The planner reports that problem only after a grace period.
 * @param lost the directories that have a `restore_node`
 */
export function withRestoreRemedy(
  deployed: DeployedService,
  lost: readonly ServiceBackupStatus[],
  dead: readonly Member[],
): DeployedService {
  const { service, isStopped } = deployed.deployment
  // A database with copies has a problem of its own.
  const hasCopies = (deployed.replication?.copies.length ?? 0) > 1
  if (deployed.data?.problem || isStopped || hasCopies) return deployed

  const { remedy, node_id: nodeId = '' } = lost.find(({ services }) => services.includes(service)) ?? {}
  if (remedy === undefined || !dead.some(({ record }) => record.nodeId === nodeId)) return deployed

  const text = `${service} is waiting for ${nodeId}, which has its data and is offline`
  return { ...deployed, data: { ...deployed.data, problem: { nodeId, text, remedy } } }
}
