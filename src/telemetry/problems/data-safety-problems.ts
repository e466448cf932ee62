import type { DataRisk, DataSafety } from '../../machines/contract/data-safety.ts'
import type { Finding } from '../contract/problem.ts'

/** The other risks have problems of their own, which say more. */
const REMINDERS: Partial<Record<DataRisk['cause'], { cause: Finding['cause']; suffix: string; detail: string }>> = {
  'no-backup': { cause: 'no-service-backup', suffix: 'missing', detail: 'It is lost if its disk or its machine is.' },
  'backup-beside-data': {
    cause: 'backup-beside-data',
    suffix: 'same-machine',
    detail: 'Losing that machine loses both.',
  },
  'backup-inconsistent': {
    cause: 'service-backup',
    suffix: 'inconsistent',
    detail: 'The database may not open after a restore.',
  },
  'copies-possible': { cause: 'copies-possible', suffix: 'copies', detail: 'It is down while its machine is.' },
}

/** Reminds users of data that lacks a protection, although nothing has failed. */
export function dataSafetyProblems({ name, services, has_data: hasData, risks }: DataSafety): Finding[] {
  const service = services.includes(name) ? name : services[0]
  if (service === undefined || !hasData) return []

  return risks.flatMap(({ cause: risk, text: title, fix: remedy, needs_action: needsAction }) => {
    const reminder = REMINDERS[risk]
    if (!reminder) return []

    const { cause, suffix, detail } = reminder
    // The leader takes a few seconds to schedule the backups of a service that has written its first file.
    const urgency = needsAction
      ? ({ severity: 'warning', isTransient: true } as const)
      : ({ severity: 'info' } as const)
    return { id: `service-backup/${name}/${suffix}`, cause, ...urgency, service, title, detail, remedy }
  })
}
