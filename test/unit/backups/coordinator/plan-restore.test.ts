/* Plans for a project whose rows name objects. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { RestoreRequest } from '../../../../src/backups/contract/restores.ts'
import type { ServiceBackup } from '../../../../src/backups/contract/service-backups.ts'
import { planRestore, type RestoreFacts } from '../../../../src/backups/coordinator/plan-restore.ts'
import { recoverable } from '../../../../src/backups/coordinator/recoverable.ts'
import { isoTime, MINUTE_MS } from '../../../../src/base/time.ts'
import type { DataDirectory } from '../../../../src/deploy/coordinator/data-directories.ts'

const NOW_MS = 60 * MINUTE_MS
const SERVER = { platform: 'x86_64-gnu', system_id: '1', superuser: 'postgres', path: '', major_version: 15 }

const at = (minute: number): string => isoTime(minute * MINUTE_MS)

function rows(minute: number): ServiceBackup {
  const server = { ...SERVER, lsn: minute, chain: 'a' }
  return { id: `rows ${minute}`, time: at(minute), format: 'postgres-copy', server }
}

function objects(minute: number, fields: Partial<ServiceBackup> = {}): ServiceBackup {
  return { id: `objects ${minute}`, time: at(minute), format: 'objects', has_times: true, ...fields }
}

/** @param logEnd the minute up to which the database's log is stored */
function plan(request: Partial<RestoreRequest>, db: ServiceBackup[], files: ServiceBackup[], logEnd = 60) {
  const backups = new Map(Object.entries({ db, files }))
  const ends = { a: { changed: at(logEnd), checked: at(logEnd) } }
  const directory = (name: string) => ({ name, nodes: ['w1'], deployment: {}, plan: {} }) as unknown as DataDirectory
  const facts: RestoreFacts = {
    wallMs: NOW_MS,
    directories: new Map(),
    backups,
    directory,
    onlineNode: () => 'w1',
    isOnline: () => true,
    isUnavailable: () => false,
    isOfDeletedProject: () => false,
    recoverable(name) {
      const record = { backups: backups.get(name) ?? [], log: { chain: 'a', ends } }
      return recoverable({ record, ends, receiver: { name, majorVersion: 15 }, nowMs: NOW_MS })
    },
    bucketTimeline: () => ({ backups: files, replacedMs: [], completeUntil: undefined, live: 'readable' }),
    differingAccounts: () => [],
    differences: () => [],
    groupOf: () => [],
  }

  const { parts, warnings } = planRestore(facts, { name: 'shop', ...request }, ['db', 'files'], undefined)
  return { sources: parts.map(({ backup, replay }) => [backup.id, replay?.until]), warnings }
}

test("the ID of a bucket's backup returns the rows to the same moment", () => {
  assert.deepEqual(plan({ id: 'objects 30' }, [rows(35), rows(1)], [objects(30)]), {
    sources: [
      ['rows 1', at(30)],
      ['objects 30', undefined],
    ],
    warnings: [],
  })
})

test('rows that are later than the objects get a warning, also without a log', () => {
  const lagging = `Warning: files lacks any object that was uploaded after ${at(30)}, although restored rows may name those`
  const guessed = plan({ id: 'objects 30' }, [rows(35), rows(1)], [objects(30)], 10)
  assert.deepEqual(guessed.sources[0], ['rows 35', undefined])
  assert.ok(guessed.warnings.includes(lagging))

  const named = plan({ id: 'rows 35' }, [rows(35), rows(1)], [objects(30)])
  assert.deepEqual(named.sources[0], ['rows 35', undefined])
  assert.ok(named.warnings.includes(lagging))
})

test('the plan names the objects that any backup of a chain has skipped', () => {
  const files = [
    objects(30, { is_interim: true, parent: 'objects 20', lacks: '"new"' }),
    objects(20, { is_interim: true, parent: 'objects 10', lacks: '"new"' }),
    objects(10, { lacks: '"old"' }),
  ]
  for (const request of [{ id: 'objects 30' }, { at: at(25) }])
    assert.deepEqual(plan(request, [rows(1)], files).warnings, [
      'Warning: backup objects 30 of files lacks "new"',
      'Warning: backup objects 10 of files lacks "old"',
    ])
})
