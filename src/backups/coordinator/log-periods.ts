import { DAY_MS } from '../../base/time.ts'
import type { ServiceBackup } from '../contract/service-backups.ts'
import type { LogSpan, RepositoryAccess } from '../contract/backup-task.ts'
import type { BackupRecord, LogEnd } from './backup-records.ts'

/* Pure questions about continuous backups. */

/** The log is kept for this long, or since the oldest physical backup that the retention policy keeps. */
const PERIOD_MS = 7 * DAY_MS
export const LOG_SUFFIX = '_wal'

/** The log has a repository of its own, so that its many snapshots never slow down or lock that of the backups. */
export function logRepository(backups: RepositoryAccess): RepositoryAccess {
  return { ...backups, name: backups.name + LOG_SUFFIX }
}

export function isContinuous({ isScheduled, settings, method }: BackupRecord): boolean {
  return isScheduled === true && settings?.continuous === true && method?.kind === 'physical'
}

/** A scan cannot tell when a backup was complete. */
export function completedAt({ time, ended = time }: ServiceBackup): string {
  return ended
}

export function isAfter(a: string, b: string): boolean {
  return Date.parse(a) > Date.parse(b)
}

export function latest(a: string, b: string | undefined): string {
  return b !== undefined && isAfter(b, a) ? b : a
}

/** Whether any of the backups was made with a log, whose repository must therefore exist. */
export function hasChains({ backups }: Pick<BackupRecord, 'backups'>): boolean {
  return backups.some(({ server }) => server?.chain !== undefined)
}

/**
 * Lists the chains whose log is kept, with the physical backups that it follows, both newest first. The newest chain, and those of an earlier
 * service, stay however old they are.
 */
export function retainedChains(
  { backups, inherited = [] }: Pick<BackupRecord, 'backups' | 'inherited'>,
  ends: Readonly<Record<string, LogEnd>>,
  nowMs: number,
): { chain: string; bases: ServiceBackup[] }[] {
  const all = [...Map.groupBy(backups, ({ server }) => server?.chain)].flatMap(([chain, physical]) => {
    if (chain === undefined) return []
    const toMs = Date.parse(latest(completedAt(physical[0] as ServiceBackup), ends[chain]?.checked))
    const last = physical.findIndex((backup) => Date.parse(completedAt(backup)) <= toMs - PERIOD_MS)
    return { chain, toMs, bases: last < 0 ? physical : physical.slice(0, last + 1) }
  })
  return all.filter(
    ({ toMs, bases }, index) =>
      index === 0 || toMs > nowMs - PERIOD_MS || bases.some(({ id }) => inherited.includes(id)),
  )
}

/**
 * Finds the physical backups of a chain whose log has a hole, and how far each can still be brought forward.
 * @param spans what the repository holds of the chain
 * @param changed the time of the last piece that was ever stored
 */
export function reachOf(
  bases: readonly ServiceBackup[],
  spans: readonly Omit<LogSpan, 'chain'>[],
  changed: string,
): Record<string, string> {
  const cut = bases.flatMap((base) => {
    const lsn = base.server?.lsn ?? 0
    const reached = latest(completedAt(base), spans.find(({ start, end }) => start <= lsn && lsn <= end)?.time)
    return isAfter(changed, reached) ? [[base.id, reached] as const] : []
  })
  return Object.fromEntries(cut)
}
