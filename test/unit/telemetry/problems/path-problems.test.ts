import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Member, MemberStatus } from '../../../../src/base/cluster/member.ts'
import { describePaths, type PeerPath } from '../../../../src/base/cluster/peer-paths.ts'
import { pathProblems } from '../../../../src/telemetry/problems/path-problems.ts'

const member = (nodeId: string, paths: PeerPath[] = [], status: MemberStatus = 'alive') =>
  ({ status, record: { nodeId, paths } }) as Member
const cutFrom = (...nodeIds: string[]): PeerPath[] => nodeIds.map((nodeId) => ({ nodeId, state: 'unreachable' }))
const summary = (...members: Member[]): string[] =>
  pathProblems(members)
    .map(({ severity, title }) => `${severity}: ${title}`)
    .sort()

test('warns once about the node that is cut off, even if that node reports nothing', () => {
  assert.deepEqual(summary(member('a'), member('b', cutFrom('a')), member('c', cutFrom('a'))), [
    'info: Node b cannot be reached from a',
    'info: Node c cannot be reached from a',
    'warning: Node a cannot be reached from b, c',
  ])
})

test('warns once about a pair', () => {
  const items = summary(member('a', cutFrom('b')), member('b', cutFrom('a')))
  assert.equal(items.filter((item) => item.startsWith('warning')).length, 1)
})

test('lists relayed and one-way paths without warning', () => {
  const cloud = member('cloud', [{ nodeId: 'a', state: 'inbound' }])
  assert.deepEqual(summary(cloud, member('a', [{ nodeId: 'b', state: 'relayed', relay: 'cloud' }]), member('b')), [
    'info: Traffic between a and b is relayed via cloud',
    'info: Traffic between b and a is relayed via cloud',
    'info: a is reachable in one direction only: cloud cannot dial it',
  ])
})

test('ignores dead nodes and states of newer releases', () => {
  const paths = [...cutFrom('b'), { nodeId: 'c', state: 'future' }]
  assert.deepEqual(summary(member('a', paths), member('b', cutFrom('a'), 'dead'), member('c')), [])
})

test('summarises paths in phrases of bounded length', () => {
  const relayed = ['b', 'c', 'd', 'e', 'f'].map((id) => ({ node_id: id, state: 'relayed', relay: 'cloud' }))
  assert.deepEqual(describePaths([{ node_id: 'a', state: 'unreachable' }, ...relayed]), [
    'cannot reach a',
    'relayed to b, c, d and 2 more via cloud',
  ])
})
