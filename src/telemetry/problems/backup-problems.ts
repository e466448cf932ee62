import type { ServiceBackupStatus } from '../../deploy/contract/service-backups.ts'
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
  if (!settings) {
    if (!status.has_data) return []
    const title = `The data of ${name} is not backed up`
    const detail = 'It is lost if its disk or its machine is.'
    return [{ ...about, id: `${id}/missing`, cause: 'no-service-backup', severity: 'info', title, detail }]
  }
  const found: Finding[] = []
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
      causedBy: [`node/${status.node_id}`],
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

/** Offers a restore if a service's data is lost or offline, and says how much would be lost. */
export function withRestoreRemedy(
  deployed: DeployedService,
  backups: readonly ServiceBackupStatus[],
  nowMs: number,
): DeployedService {
  const { problem } = deployed.data ?? {}
  if (!problem) return deployed
  const { service } = deployed.deployment
  const status = backups.find(({ services, restore_node: node }) => node !== undefined && services.includes(service))
  if (!status?.last_good) return deployed
  const { name, last_good: good, restore_node: node } = status
  const age = spanText(nowMs - Date.parse(good.time))
  const first = node === problem.nodeId ? 'mount its disk' : `start ${problem.nodeId} again`
  const remedy = `${first}, or restore the last backup, which loses the changes of the last ${age}: p2p backups restore ${name} --node ${node}`
  return { ...deployed, data: { ...deployed.data, problem: { ...problem, remedy } } }
}
