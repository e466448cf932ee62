import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type ChangeEvent, jsonValue } from '../../../../src/base/store/control-store.ts'
import type { TrustEvent } from '../../../../src/pki/contract/enrolment.ts'
import { watchTrustEvents } from '../../../../src/pki/coordinator/index.ts'

function put(key: string, value: object, version = 1): ChangeEvent {
  return { type: 'put', entry: { key, value: jsonValue(value), createRevision: 1, revision: version, version } }
}

test('emits events for certificates, new join requests and rotations, but not for decisions, other keys or deletions', async () => {
  const certificate = { serial: '0a', node_id: 'w1', role: 'worker', not_before_ms: 0, not_after_ms: 1 }
  const node = { node_id: 'w9', role: 'worker', fingerprint: 'ab' }
  const rotation = { kind: 'root', phase: 'renewing', startedAtMs: 1, leftBehind: [] }
  const changes = [
    put('pki/issued/0a', certificate),
    put('pki/nodes/w1', { node_id: 'w1' }),
    put('pki/pending/1', node),
    put('pki/pending/1', { ...node, decision: 'approved' }, 2),
    put('pki/rotation', rotation),
    { type: 'delete', key: 'pki/issued/0a', revision: 9 } as const,
  ]
  const store = {
    async *watch(prefix: string) {
      assert.equal(prefix, 'pki/')
      yield* changes
    },
  }
  const events: TrustEvent[] = []
  for await (const event of watchTrustEvents(store, new AbortController().signal)) events.push(event)
  assert.deepEqual(events, [
    { type: 'certificate', certificate },
    { type: 'request', node },
    { type: 'rotation', rotation },
  ])
})
