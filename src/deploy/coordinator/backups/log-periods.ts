import { DAY_MS } from '../../../base/time.ts'
import type { ServiceBackup } from '../../../data/contract/service-backups.ts'
import type { RepositoryAccess } from '../../../data/index.ts'
import type { BackupRecord, LogEnd } from './backup-records.ts'

/* Pure questions about continuous backups. */

/** The log is kept for this long, or since the oldest physical copy that the retention policy keeps. */
const PERIOD_MS = 7 * DAY_MS
export const LOG_SUFFIX = '_wal'

/** A stretch of time to which one chain can return a database. */
export interface LogPeriod {
  chain: string
  from: string
  to: string
  changed: string | undefined
  /** Its physical copies, newest first. */
  bases: ServiceBackup[]
}

/** The log has a repository of its own, so that its many snapshots never slow down or lock that of the backups. */
export function logRepository(backups: RepositoryAccess): RepositoryAccess {
  return { ...backups, name: backups.name + LOG_SUFFIX }
}

export function isContinuous({ isScheduled, settings, method }: BackupRecord): boolean {
  return isScheduled === true && settings?.continuous === true && method?.kind === 'physical'
}

/** A scan cannot tell when a copy was complete. */
export function completedAt({ time, ended = time }: ServiceBackup): string {
  return ended
}

export function latest(a: string, b: string | undefined): string {
  return b !== undefined && Date.parse(b) > Date.parse(a) ? b : a
}

/** Lists the periods, newest first. The newest one, and those of an earlier service, stay however old they are. */
export function periodsOf(
  { backups, inherited = [] }: Pick<BackupRecord, 'backups' | 'inherited'>,
  ends: Readonly<Record<string, LogEnd>>,
  nowMs: number,
): LogPeriod[] {
  const chains = Map.groupBy(backups, ({ server }) => server?.chain)
  const all = [...chains].flatMap(([chain, copies]): LogPeriod | [] => {
    if (chain === undefined) return []
    const { changed, checked } = ends[chain] ?? {}
    const to = latest(completedAt(copies[0] as ServiceBackup), checked)
    const last = copies.findIndex((copy) => Date.parse(completedAt(copy)) <= Date.parse(to) - PERIOD_MS)
    const bases = last < 0 ? copies : copies.slice(0, last + 1)
    return { chain, from: completedAt(bases.at(-1) as ServiceBackup), to, changed, bases }
  })
  return all.filter(
    ({ to, bases }, index) =>
      index === 0 || Date.parse(to) > nowMs - PERIOD_MS || bases.some(({ id }) => inherited.includes(id)),
  )
}

/** Finds the physical copy from which the log reaches a time. */
export function baseFor(periods: readonly LogPeriod[], at: string): ServiceBackup | undefined {
  const atMs = Date.parse(at)
  const period = periods.find(({ from, to }) => Date.parse(from) <= atMs && atMs <= Date.parse(to))
  return period?.bases.find((base) => Date.parse(completedAt(base)) <= atMs)
}
