import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  isLeadershipDisputed,
  leaderOf,
  leadershipOf,
  mayLead,
  trackLeaderRecord,
} from '../../../src/base/cluster/leader.ts'
import { MemberTable } from '../../support/member-table.ts'

const leaderId = (table: MemberTable): string | undefined => leaderOf(table)?.record.nodeId

test('a coordinator without a term leads, and standbys and workers do not', () => {
  const table = new MemberTable('w').coordinator('standby', { term: 0 })
  assert.equal(leaderId(table), undefined)
  assert.equal(mayLead(table, 'standby'), false)
  table.coordinator('single')
  assert.equal(leaderId(table), 'single')
  assert.equal(mayLead(table, 'single'), true)
})

test('the living coordinator with the highest term leads', () => {
  const table = new MemberTable('w')
    .coordinator('a')
    .coordinator('b', { term: 1 })
    .coordinator('c', { term: 2 }, 'suspect')
  assert.equal(leaderId(table), 'c')
  assert.deepEqual(
    ['a', 'b', 'c', 'unknown'].map((id) => mayLead(table, id)),
    [false, false, true, false],
  )
})

test('a restored coordinator leads although a dead leader had a term', () => {
  const table = new MemberTable('w').coordinator('old', { term: 7 }, 'dead').coordinator('restored')
  assert.equal(leaderId(table), 'restored')
  table.coordinator('restored', { term: 1 })
  assert.equal(mayLead(table, 'restored'), true)
})

test('the leadership is disputed until the lost leader has been declared dead', () => {
  const table = new MemberTable('w').coordinator('old', { term: 7 }, 'suspect').coordinator('standby', { term: 0 })
  assert.equal(isLeadershipDisputed(table), false)
  assert.equal(isLeadershipDisputed(table.coordinator('restored')), true)
  assert.equal(isLeadershipDisputed(table.coordinator('old', { term: 7 }, 'dead')), false)
})

test('a single coordinator is obeyed before its record arrives and while it is considered dead', () => {
  const table = new MemberTable('w')
  assert.equal(mayLead(table, 'single'), true)
  assert.equal(mayLead(table.coordinator('single', {}, 'dead'), 'single'), true)
})

test('the leadership changes with the term and with a restart', () => {
  const { record } = new MemberTable('w').self()
  const changes = [{}, { term: 1 }, { term: 2 }, { startedAtMs: 5 }]
  assert.equal(new Set(changes.map((change) => leadershipOf({ ...record, ...change }))).size, 4)
})

test("keeps the last leader's record while there is no leader, even if a deposed leader resumes", () => {
  const table = new MemberTable('w').coordinator('a', { term: 1, tokenKeys: 'of a' })
  const record = trackLeaderRecord(table)
  table.coordinator('a', { term: 1, tokenKeys: 'of a' }, 'dead')
  assert.equal(record()?.tokenKeys, 'of a')
  table.coordinator('b', { term: 2, tokenKeys: 'of b' }).coordinator('b', { term: 0 })
  table.coordinator('a', { term: 1, tokenKeys: 'of a' })
  assert.equal(record()?.tokenKeys, 'of b')
  table.coordinator('a', { term: 3, tokenKeys: 'of a again' })
  assert.equal(record()?.tokenKeys, 'of a again')
})

test('follows a restored coordinator once the lost leader has been declared dead', () => {
  const table = new MemberTable('w').coordinator('a', { tokenKeys: 'restored' })
  const record = trackLeaderRecord(table)
  table.coordinator('b', { term: 2, tokenKeys: 'lost' }, 'suspect')
  table.coordinator('b', { term: 2, tokenKeys: 'lost' }, 'dead')
  assert.equal(record()?.tokenKeys, 'restored')
})

test('follows a coordinator that is alone again without having restarted', () => {
  const table = new MemberTable('w').coordinator('a', { tokenKeys: 'alone' })
  const record = trackLeaderRecord(table)
  table.coordinator('a', { term: 1, tokenKeys: 'elected' }).coordinator('a', { tokenKeys: 'alone again' })
  assert.equal(record()?.tokenKeys, 'alone again')
})

test('a node that has seen no leader uses the record with the highest term', () => {
  const table = new MemberTable('w')
    .coordinator('a', { term: 0, tokenKeys: 'of a' })
    .coordinator('b', { term: 4, tokenKeys: 'of b' }, 'dead')
  assert.equal(trackLeaderRecord(table)()?.tokenKeys, 'of b')
})
