import assert from 'node:assert/strict'
import { test } from 'node:test'
import { whyService } from '../../../../src/telemetry/timeline/why/why-service.ts'

test('names an unreachable use, whether or not the instances are healthy', () => {
  const text = 'Cannot reach postgres:sql (uses.db): postgres is not running'
  const deployment = {
    version: '1',
    isStopped: false,
    by: 'person:ada',
    problems: [text],
    unreachableUses: [text],
    change: undefined,
  }
  const facts = {
    nowMs: 0,
    events: [],
    lines: [],
    attention: [],
    name: 'shop',
    wanted: 1,
    running: 1,
    versions: [],
    nodes: [],
    deployment,
  }
  const healthy = whyService({ ...facts, healthy: 1, failing: [] })
  assert.deepEqual([healthy.state, healthy.cause?.text], ['degraded', `${text}.`])
  const crashing = whyService({ ...facts, healthy: 0, failing: [{ nodeId: 'w1', reason: 'exited with code 1' }] })
  assert.ok(crashing.summary.includes(text))
})
