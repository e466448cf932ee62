import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isoTime } from '../../../../src/base/time.ts'
import { type BackupRecord, lateSinceMs, scheduleOf } from '../../../../src/backups/coordinator/backup-records.ts'
import type { ServiceBackupStatus } from '../../../../src/backups/contract/service-backups.ts'
import { backupProblems } from '../../../../src/telemetry/problems/backup-problems.ts'

const at = (time: string): number => Date.parse(`2026-03-${time}:00Z`)
const backupAt = (time: string) => ({ id: '0badcafe', time: isoTime(at(time)), format: 'files' }) as const
const record = (more: Partial<BackupRecord> = {}): BackupRecord => ({
  password: '',
  settings: { to: '/nas' },
  backups: [],
  sinceMs: at('01T12:00'),
  ...more,
})

test('a backup is due every night, and a failed one is retried twice', () => {
  assert.equal(scheduleOf(record()).backupMs, at('02T03:00'))
  assert.equal(scheduleOf(record({ settings: { to: '/nas', 'time-zone': 'Europe/Berlin' } })).backupMs, at('02T02:00'))
  const failed = (failedAttempts: number) =>
    record({ attemptedMs: at('02T03:01'), failedAttempts, failure: { time: '', reason: '' } })
  assert.deepEqual(
    [1, 2, 3].map((count) => scheduleOf(failed(count)).backupMs),
    [at('02T03:11'), at('02T03:11'), at('03T03:00')],
  )
})

test('the first scheduled backup is tested immediately, and then one every week', () => {
  const first = { attemptedMs: at('02T03:01'), backups: [backupAt('02T03:00')] }
  assert.equal(scheduleOf(record()).verifyMs, Infinity)
  assert.ok(scheduleOf(record(first)).verifyMs <= first.attemptedMs)
  for (const isGood of [true, false]) {
    const verification = { time: isoTime(at('02T03:05')), id: '0badcafe', is_good: isGood, detail: '' }
    assert.equal(scheduleOf(record({ ...first, verification })).verifyMs, at('09T03:05'))
  }
})

test('a backup that never ran becomes a problem, although nothing failed', () => {
  const good = backupAt('02T03:00')
  const stalled = record({ backups: [good], attemptedMs: at('05T03:00') })
  assert.equal(lateSinceMs(stalled, at('03T03:30'), false), undefined)
  assert.equal(lateSinceMs(stalled, at('03T05:00'), true), undefined)
  assert.equal(lateSinceMs(stalled, at('03T05:00'), false), at('03T03:00'))
  const status: ServiceBackupStatus = {
    name: 'db',
    services: ['db'],
    has_data: true,
    format: 'files',
    operations: [],
    last_good: good,
    latest_recoverable: good.time,
  }
  const problems = (more: Partial<ServiceBackupStatus>) =>
    backupProblems({ ...status, ...more }, at('03T05:00')).map(
      ({ severity, title, detail }) => `${severity}: ${title}. ${detail}`,
    )
  assert.deepEqual(problems({ settings: { to: '/nas' } }), [])
  assert.deepEqual(problems({ settings: { to: '/nas' }, late_since: isoTime(at('03T03:00')) }), [
    'warning: The backup of db is late. The last good backup is 26 hours old.',
  ])
  assert.match(
    problems({ settings: { to: '/nas' }, latest_recoverable: undefined }).join(),
    /^warning: No backup of db fits/,
  )
})
