import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ActivitySession } from '../../../src/databases/contract/activity.ts'
import { migrationInActivity, type MigrationState } from '../../../src/databases/plan/migration-sessions.ts'

function session(pid: number, fields: Partial<ActivitySession>): ActivitySession {
  const usual = { kind: 'client backend', state: 'active', stateMs: 5_000, connectedMs: 5_000, canEnd: true }
  return { ...usual, id: `${pid}-abcdef`, pid, blockedBy: [], ...fields }
}

const HOLDER = session(1, { service: 'web', state: 'idle in transaction' })
const NAMED = session(2, { service: 'web', application: 'release 7', blockedBy: [1] })
const UNNAMED = session(2, { changesSchema: true, blockedBy: [1] })
const VISITOR = session(3, { blockedBy: [2] })

function stateOf(...others: ActivitySession[]): MigrationState {
  const lock = { holder: HOLDER, kind: 'table' as const, waiting: others.map(({ id }) => id), waitingMs: 5_000 }
  const connections = { used: 3, allowed: 97, holders: [] }
  const activity = { version: '17.5', database: 'app', connections, sessions: [HOLDER, ...others], locks: [lock] }
  return migrationInActivity('db', activity, { name: 'web release 7', isOfRun: (ageMs) => ageMs < 10_000 })
}

test('a waiting migration with a visitor behind it is blocked, with or without a name', () => {
  for (const migration of [NAMED, UNNAMED])
    assert.match(
      stateOf(migration, VISITOR).blockage?.reason ?? '',
      /session 1-abcdef of web.* p2p db kill db 1-abcdef$/,
    )
})

test('a migration goes on if it is working, has just begun to wait, or has no visitor behind it', () => {
  const situations = [
    [{ ...NAMED, blockedBy: [] }, VISITOR],
    [{ ...NAMED, stateMs: 1_000 }, VISITOR],
    [{ ...NAMED, stateMs: 600_000, lockMs: 1_500 }, VISITOR],
    [NAMED],
    [NAMED, { ...VISITOR, blockedBy: [1] }],
    [NAMED, { ...VISITOR, wait: 'Lock:advisory' }],
    [NAMED, { ...VISITOR, changesSchema: true }],
    [NAMED, { ...VISITOR, kind: 'autovacuum worker' }],
  ]
  for (const sessions of situations) assert.equal(stateOf(...sessions).blockage, undefined, JSON.stringify(sessions))
})

test('a long statement is watched for longer if the server does not say since when it waits', () => {
  const confirmMsOf = (fields: Partial<ActivitySession>) =>
    stateOf({ ...NAMED, ...fields }, VISITOR).blockage?.confirmMs
  assert.equal(confirmMsOf({ stateMs: 600_000, lockMs: 3_500 }), 0)
  assert.equal(confirmMsOf({ stateMs: 600_000 }), 3_000)
})

test("an app's sessions, older ones and those of another run are not taken for the migration", () => {
  const others = [
    { service: 'web' },
    { connectedMs: 60_000 },
    { changesSchema: false },
    { service: 'web', application: 'release 8' },
  ]
  for (const fields of others) assert.deepEqual(stateOf({ ...UNNAMED, ...fields }, VISITOR).sessionIds, [])

  assert.deepEqual(stateOf(NAMED, session(4, { changesSchema: true, blockedBy: [2] })).sessionIds, [NAMED.id])
})
