import type { ServiceBackup } from '../contract/service-backups.ts'
import { withWholeChains } from '../plan/object-chains.ts'
import type { BackupRecord, LogEnd } from './backup-records.ts'
import { completedAt, isAfter, latest, retainedChains } from './log-periods.ts'

/* The one answer to "what can be restored, to when, into this service". Lists, problems, histories and restores all ask here. */

/** A stretch of time to which a database can return. It is a single moment for a physical backup whose log has not been stored. */
export interface LogPeriod {
  chain: string
  from: string
  to: string
  /** The log must reach this change, or else a restore fails. */
  changed: string | undefined
  /** Its physical backups, newest first. */
  bases: ServiceBackup[]
}

export interface Recoverable {
  /** The backups that the service can read, newest first. */
  backups: ServiceBackup[]
  /** Says for each of the others, by its ID, why not. */
  unusable: ReadonlyMap<string, string>
  /** Newest first. */
  periods: LogPeriod[]
  /** The periods that are shown to users. */
  shown: Pick<LogPeriod, 'from' | 'to'>[]
  /** The most recent state, and the backup from which it is reached. */
  latest: { backup: ServiceBackup; time: string } | undefined
}

export interface RecoverableFacts {
  record: Pick<BackupRecord, 'backups' | 'inherited' | 'log' | 'interim'>
  /** How far the log of each chain is stored. */
  ends: Readonly<Record<string, LogEnd>>
  /** The service that would receive the data, and its major version of PostgreSQL if that is known. */
  receiver: { name: string; majorVersion: number | undefined }
  nowMs: number
  /** Set if the rest of the current chain will be stored first, so that it reaches this time. */
  openUntil?: string | undefined
}

export function recoverable({ record, ends, receiver, nowMs, openUntil }: RecoverableFacts): Recoverable {
  if (record.backups[0]?.format === 'objects') return recoverableObjects(record)

  const unusable = new Map<string, string>()
  for (const { id, server, major_version: major = server?.major_version } of record.backups) {
    if (major !== undefined && receiver.majorVersion !== undefined && major !== receiver.majorVersion)
      unusable.set(id, `it holds the files of PostgreSQL ${major}, but ${receiver.name} runs ${receiver.majorVersion}`)
  }
  const isUsable = ({ id }: ServiceBackup): boolean => !unusable.has(id)
  const current = record.log?.chain
  const periods = retainedChains(record, ends, nowMs).flatMap(({ chain, bases }) => {
    const { changed, checked, reach: listed = {}, readable = {} } = ends[chain] ?? {}
    const reach = { ...listed }
    for (const [id, time] of Object.entries(readable)) if (isAfter(reach[id] ?? checked ?? time, time)) reach[id] = time
    const stored = chain === current ? (openUntil ?? checked) : checked
    const byEnd = Map.groupBy(bases.filter(isUsable), (base) => latest(completedAt(base), reach[base.id] ?? stored))
    return [...byEnd].map(([to, group]): LogPeriod => {
      const oldest = group.at(-1) as ServiceBackup
      return { chain, from: completedAt(oldest), to, changed: reach[oldest.id] ?? changed, bases: group }
    })
  })
  periods.sort((a, b) => Date.parse(b.to) - Date.parse(a.to))
  const backups = record.backups.filter(isUsable)
  const [newest] = backups
  const [last] = periods
  const isLogNewer = last && newest && !isAfter(newest.time, last.to)
  const isBeginning = (chain: string): boolean => chain === current && ends[chain] === undefined
  return {
    backups,
    unusable,
    periods,
    shown: periods.flatMap(({ chain, from, to }) => (isAfter(to, from) || isBeginning(chain) ? { from, to } : [])),
    latest: isLogNewer
      ? { backup: last.bases[0] as ServiceBackup, time: last.to }
      : newest && { backup: newest, time: newest.time },
  }
}

/** A bucket has no log, but its backups say when each object was written. */
function recoverableObjects({ backups: all, interim }: RecoverableFacts['record']): Recoverable {
  const backups = withWholeChains(all)
  const [newest] = backups
  const none = { backups, unusable: new Map<string, string>(), periods: [], shown: [] }
  if (!newest) return { ...none, latest: undefined }

  const to = interim?.unchanged?.id === newest.id ? latest(newest.time, interim.unchanged.time) : newest.time
  const from = backups.findLast((backup) => backup.has_times)?.time
  return { ...none, shown: from === undefined ? [] : [{ from, to }], latest: { backup: newest, time: to } }
}

/** Finds the physical backup from which the log reaches a time. */
export function baseFor({ periods }: Recoverable, at: string): ServiceBackup | undefined {
  const period = periods.find(({ from, to }) => !isAfter(from, at) && !isAfter(at, to))
  return period?.bases.find((base) => !isAfter(completedAt(base), at))
}

/** Finds the period whose log follows a backup. */
export function periodOf({ periods }: Recoverable, { id }: ServiceBackup): LogPeriod | undefined {
  return periods.find(({ bases }) => bases.some((base) => base.id === id))
}
