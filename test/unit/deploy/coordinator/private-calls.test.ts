import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Member } from '../../../../src/base/cluster/member.ts'
import { lostPrivateCalls } from '../../../../src/deploy/coordinator/private-calls.ts'

function member(nodeId: string, services: Record<string, string[]>): Member {
  const records = Object.entries(services).map(([name, methods]) => ({ name, methods }))
  return { record: { nodeId, services: records } } as unknown as Member
}

const MEMBERS = [member('w1', { shop: ['buy'], stock: ['count'] }), member('w2', {})]
const CALLS = ['count', 'take'].map((method) => ({ caller: 'shop', service: 'stock', method }))
const at = (service: string, ...nodeIds: string[]) => ({
  service,
  nodes: nodeIds.map((nodeId) => ({ nodeId, from: 0, to: 1, replaces: false })),
})

test('warns when a caller would be separated from a non-public method', () => {
  const [warning, ...others] = lostPrivateCalls(at('shop', 'w1', 'w2'), CALLS, MEMBERS)
  assert.match(warning ?? '', /^shop calls stock\/take, but would run on w2 without stock\. .*public: true/)
  assert.deepEqual(others, [], 'a public method can be called from any node')
  assert.match(lostPrivateCalls(at('stock', 'w2'), CALLS, MEMBERS)[0] ?? '', /on w1 without stock/)
})

test('ignores services that stay together and unrelated calls', () => {
  assert.deepEqual(lostPrivateCalls(at('shop', 'w1'), CALLS, MEMBERS), [])
  assert.deepEqual(lostPrivateCalls(at('desk', 'w2'), CALLS, MEMBERS), [])
})
