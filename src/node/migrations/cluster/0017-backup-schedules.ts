import type { BackupFormat } from '../../../backups/contract/service-backups.ts'
import type { ControlStore } from '../../../base/store/control-store.ts'
import { engineOfFormat } from '../../../databases/engines/engines.ts'
import type { Migration } from '../migrations.ts'
import { rewriteJson } from '../rewrite-json.ts'

interface EarlierRecord {
  settings?: object
  isFromFile?: boolean
  /** Newest first. */
  backups: { time: string; format: BackupFormat }[]
  /** Absent before 3.5, which had no physical backups. */
  method?: { kind: string; reason?: string }
  /** Before 3.6, a later backup did not clear it. */
  begunMs?: number | undefined
}

/** Records how each schedule reads its database, and forgets the interruptions that a later backup has made up for. */
export function backupSchedules(store: ControlStore): Migration {
  return {
    number: 17,
    title: 'Record the method of each backup schedule',
    apply: () =>
      rewriteJson<EarlierRecord>(store, 'deploy/service-backups/', (record) => {
        const { settings, backups, method, begunMs = 0 } = record
        const isOutdated = Date.parse(backups[0]?.time ?? '') > begunMs
        return { ...record, method: method ?? (settings && dumpsOf(record)), ...(isOutdated && { begunMs: undefined }) }
      }),
  }
}

/** A physical backup lacks the rows of unlogged tables, so the dumps end only with a command that can warn about that. */
function dumpsOf({ backups, isFromFile }: EarlierRecord): EarlierRecord['method'] {
  if (!engineOfFormat(backups[0]?.format ?? 'files')?.physical) return { kind: 'logical' }

  const fix = isFromFile ? 'deploy its project again' : 'run p2p backups set with --no-logical'
  return { kind: 'logical', reason: `its schedule is older than physical backups. To get those, ${fix}` }
}
