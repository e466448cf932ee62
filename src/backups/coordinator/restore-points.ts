import { hash } from 'node:crypto'
import type { RestorePoint } from '../contract/restores.ts'
import type { ServiceBackup } from '../contract/service-backups.ts'
import { baseFor, type Recoverable } from './recoverable.ts'

/** The backups of several data directories, each newest first. */
export type BackupsByName = ReadonlyMap<string, readonly ServiceBackup[]>

interface ChosenBackup {
  backup: ServiceBackup
  isGuess: boolean
  /** Set if its log is replayed up to the time of the restore point. */
  until?: string
}

/** Directories whose schedules are due at the same time get the same ID without knowing of each other. */
export function scheduledPointId(owner: string, dueMs: number): string {
  return hash('sha256', `${owner} ${dueMs}`).slice(0, 8)
}

/** Groups the backups that were started together, newest first. Any other backup is a restore point by itself. */
export function restorePoints(byName: BackupsByName): RestorePoint[] {
  const all = [...byName].flatMap(([name, backups]) => backups.map((backup) => ({ ...backup, name })))
  const groups = Map.groupBy(all, ({ id, restore_point: point = id }) => point)
  const points = [...groups].map(([id, backups]): RestorePoint => {
    const [time = ''] = backups.map((backup) => backup.time).sort()
    const isMissing = (name: string): boolean => backups.every((backup) => backup.name !== name)
    return { id, time, backups, missing: [...byName.keys()].filter(isMissing) }
  })
  return points.sort((a, b) => b.time.localeCompare(a.time))
}

/**
 * Chooses a backup for each directory: that of the restore point, or else one whose log reaches its time, or else the nearest.
 * @param id a restore point or one of its backups
 * @returns undefined if the ID is unknown
 */
export function chooseBackups(
  byName: BackupsByName,
  id: string,
  logs: ReadonlyMap<string, Recoverable>,
): Map<string, ChosenBackup> | undefined {
  const isNamed = (each: { id: string }): boolean => each.id === id
  const point = restorePoints(byName).find((each) => isNamed(each) || each.backups.some(isNamed))
  if (!point) return undefined
  const distance = ({ time }: ServiceBackup): number => Math.abs(Date.parse(time) - Date.parse(point.time))
  const chosen = [...byName].flatMap(([name, backups]): [string, ChosenBackup][] => {
    const own = backups.find(isNamed) ?? point.backups.find((backup) => backup.name === name)
    const log = logs.get(name)
    const base = log && !own ? baseFor(log, point.time) : undefined
    if (base) return [[name, { backup: base, isGuess: false, until: point.time }]]

    const backup = own ?? backups.toSorted((a, b) => distance(a) - distance(b))[0]
    return backup ? [[name, { backup, isGuess: !own }]] : []
  })
  return new Map(chosen)
}
