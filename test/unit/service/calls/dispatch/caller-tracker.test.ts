import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Principal } from '../../../../../src/base/cluster/identity.ts'
import { CallerTracker } from '../../../../../src/service/calls/dispatch/caller-tracker.ts'

function service(name: string): Principal {
  return { kind: 'node', nodeId: 'w1', role: 'worker', service: name }
}

test('reports each caller once, and again after a new call', () => {
  const notes = new CallerTracker()
  const web = service('web')
  for (const caller of [web, web, service('web'), service('desk')]) notes.note('buy', caller)
  notes.note('sell', { kind: 'person', name: 'ada', role: 'operator' })
  assert.deepEqual(notes.take(), { buy: ['web', 'desk'], sell: ['person:ada'] })
  assert.deepEqual(notes.take(), {})
  notes.note('buy', web)
  assert.deepEqual(notes.take(), { buy: ['web'] })
})

test("ignores anonymous callers and the node's own calls, and bounds the number of callers", () => {
  const notes = new CallerTracker()
  notes.note('buy', { kind: 'node', nodeId: 'w1', role: 'worker' })
  notes.note('buy', { kind: 'anonymous' })
  assert.deepEqual(notes.take(), {})
  for (let i = 0; i < 1_000; i++) notes.note('buy', service(`s${i}`))
  assert.equal(notes.take()['buy']?.length, 32)
})
