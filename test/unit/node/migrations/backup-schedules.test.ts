import assert from 'node:assert/strict'
import { test } from 'node:test'
import { BackupRecords } from '../../../../src/backups/coordinator/backup-records.ts'
import { adviceFor } from '../../../../src/backups/coordinator/left-out.ts'
import { jsonValue, put } from '../../../../src/base/store/control-store.ts'
import { backupSchedules } from '../../../../src/node/migrations/cluster/0017-backup-schedules.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

const BACKUP_MS = Date.UTC(2026, 0, 2)
const SCHEDULE = { password: 'key', settings: { to: '/nas' }, isScheduled: true, sinceMs: 0 }

function backupsOf(format: string) {
  return [{ id: '0badcafe', time: new Date(BACKUP_MS).toISOString(), format }]
}

/** Applies the migration twice, and loads the record as a leader does. */
async function migrated(record: object) {
  const store = new MemoryStore()
  await put(store, 'deploy/service-backups/db', jsonValue(record))
  for (let i = 0; i < 2; i++) await backupSchedules(store).apply(new AbortController().signal)

  const records = new BackupRecords({ store, random: systemRandom })
  await records.load()
  return records.all.get('db') ?? assert.fail()
}

test('a schedule of PostgreSQL without a method keeps its dumps, and says how to get physical backups', async () => {
  const byHand = await migrated({ ...SCHEDULE, backups: backupsOf('postgres') })
  assert.deepEqual([byHand.method?.kind, byHand.settings], ['logical', SCHEDULE.settings])
  assert.match(adviceFor('db', 'postgres', byHand) ?? '', /as a dump.*--no-logical/)

  const fromFile = await migrated({ ...SCHEDULE, isFromFile: true, backups: backupsOf('postgres') })
  assert.match(adviceFor('db', 'postgres', fromFile) ?? '', /deploy its project again/)
})

test('other data gets no advice about PostgreSQL', async () => {
  assert.equal(adviceFor('db', 'mysql', await migrated({ ...SCHEDULE, backups: backupsOf('mysql') })), undefined)
})

test('a record with a method, or without settings, stays as it is', async () => {
  const physical = { ...SCHEDULE, method: { kind: 'physical' }, backups: backupsOf('postgres') }
  assert.deepEqual(await migrated(physical), physical)

  const blank = { password: 'key', sinceMs: 0, backups: [] }
  assert.deepEqual(await migrated(blank), blank)
})

test('an interrupted backup counts as failed, unless a later one has succeeded', async () => {
  const record = { ...SCHEDULE, backups: backupsOf('files') }
  assert.equal((await migrated({ ...record, begunMs: BACKUP_MS - 1 })).failure, undefined)
  assert.match((await migrated({ ...record, begunMs: BACKUP_MS + 1 })).failure?.reason ?? '', /interrupted/)
})
