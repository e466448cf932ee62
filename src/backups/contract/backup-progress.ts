import type { BackupOperation, BackupPhase } from './service-backups.ts'

/* How the CLI and the dashboard describe an operation. The dashboard cannot load the schemas, so this file imports only types. */

export const BACKUP_PHASES: Readonly<Record<BackupPhase, string>> = {
  waiting: 'waiting for an earlier operation or a job',
  opening: 'opening the repository',
  storing: 'storing',
  checking: 'reading back',
  pruning: 'removing old backups',
  restoring: 'restoring',
  starting: 'starting the service',
}

/** Whether `bytes` can be shown as a share of `total_bytes`, which is only an estimate. */
export function hasKnownTotal({ phase, bytes, total_bytes: totalBytes = 0 }: BackupOperation): boolean {
  return bytes > 0 && bytes <= totalBytes && phase !== 'checking' && phase !== 'pruning'
}

/** Rounds inwards to seconds, so that both ends can be given to `--at`. */
export function periodsText(periods: readonly { from: string; to: string }[]): string {
  const second = (ms: number): string => `${new Date(ms).toISOString().slice(0, 19)}Z`
  const texts = periods.map(({ from, to }) => {
    const first = second(Date.parse(from) + 999)
    const last = second(Date.parse(to))
    return first <= last ? `${first} to ${last}` : `${from} to ${to}`
  })
  return texts.join(', and ')
}

export function earlierBackupsText(name: string): string {
  return `The repository has backups of an earlier ${name}. They are not pruned until you restore one: p2p backups restore ${name}`
}
