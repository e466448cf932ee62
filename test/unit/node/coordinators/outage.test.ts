import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Group } from '../../../../src/node/coordinators/group.ts'
import { describeOutage, type OutageWitness, reporterAmong } from '../../../../src/node/coordinators/outage.ts'
import { leaderlessView } from '../../../../src/node/coordinators/status.ts'
import { MemberTable } from '../../../support/member-table.ts'

const READY = { leaderAlert: 'ready' } as const

/** Names that start with `v` are voters. */
function members(statuses: Record<string, OutageWitness['status']>): OutageWitness[] {
  return Object.entries(statuses).map(([nodeId, status]) => ({
    nodeId,
    status,
    isVoter: nodeId.startsWith('v'),
    state: 'active',
    address: `${nodeId}.test:8001`,
  }))
}

test('one survivor reports a missing leader', () => {
  assert.equal(reporterAmong(members({ a: undefined, b: READY, c: READY })), 'b')
  assert.equal(reporterAmong(members({ a: {}, b: READY })), 'b', 'a node without alert targets sends none')
  assert.equal(reporterAmong(members({ a: READY, b: { leaderAlert: 'firing' } })), 'b')
  assert.equal(reporterAmong(members({ v: READY, w: {} })), undefined, 'a voter leaves it to a coordinator')
  assert.equal(reporterAmong(members({ a: undefined, b: undefined, v: READY })), 'v')
})

test('the alert names the missing members, and a remedy that works', () => {
  const lost = describeOutage(members({ a: undefined, b: undefined, c: READY }), 'c', 'etcd')
  assert.match(lost.title, /quorum/)
  assert.match(lost.detail, /c cannot reach a, b\./)
  assert.match(lost.remedy ?? '', /stop c and run there: p2p coordinators recover/)
  const problems = [{ kind: 'etcd', text: 'etcd does not respond' }]
  const external = describeOutage(members({ a: undefined, b: { problems } }), 'b', 'external-etcd')
  assert.match(external.detail, /b: etcd does not respond/)
  assert.doesNotMatch(external.remedy ?? '', /recover/)
  const voter = describeOutage(members({ a: undefined, b: undefined, v: READY }), 'v', 'etcd')
  assert.match(voter.remedy ?? '', /p2p storage restore/)
})

test('a member that has restarted alone lists the others from its stored roster', () => {
  const stored = { store: 'etcd', roster: members({ a: undefined, b: undefined, c: undefined }) }
  const gossip = new MemberTable('c').coordinator('c', { term: 0 })
  const view = leaderlessView({ participant: { stored }, node: { gossip } } as unknown as Group)
  assert.deepEqual(
    view?.coordinators.map(({ state }) => state),
    ['unreachable', 'unreachable', 'standby'],
  )
  assert.match(view?.coordinators[0]?.problems[0] ?? '', /p2p coordinators recover/)
})
