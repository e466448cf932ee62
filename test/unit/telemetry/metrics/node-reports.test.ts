import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NodeReports, NODES_MAX } from '../../../../src/telemetry/metrics/node-reports.ts'
import { sumServices } from '../../../../src/telemetry/metrics/service-sums.ts'
import { machineMetrics } from '../../api/support/stub-dashboard.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { StubMembership } from '../../service/support/node.ts'

function reports() {
  const clock = new ManualClock()
  const membership = new StubMembership('c1')
  const nodes = new NodeReports({ clock, membership })
  const report = (nodeId: string, services = {}) =>
    nodes.set(nodeId, { worker_id: nodeId, sent_at: 0, seconds: 4, metrics: machineMetrics(), services, called_by: {} })
  const join = (nodeId: string, status: 'alive' | 'dead' | 'left' = 'alive') =>
    membership.set({ cluster: 'blue', role: 'worker', nodeId }, [], status)
  const names = () => nodes.present().map(({ nodeId }) => nodeId)
  return { clock, nodes, report, join, names }
}

test('includes dead nodes, excludes departed nodes, and evicts those that stay away', () => {
  const { clock, nodes, report, join, names } = reports()
  for (const nodeId of ['w2', 'w1', 'w3']) {
    join(nodeId)
    report(nodeId)
  }
  join('w2', 'dead')
  join('w3', 'left')
  assert.deepEqual(names(), ['w1', 'w2'])
  assert.deepEqual(
    nodes.alive().map(({ nodeId }) => nodeId),
    ['w1'],
  )
  assert.deepEqual(nodes.sweep(), [], 'it may only be restarting')
  clock.advance(15_000)
  assert.deepEqual([nodes.sweep(), nodes.size], [['w3'], 2])
})

test('limits the number of nodes, but always accepts known nodes', () => {
  const { nodes, report } = reports()
  for (let i = 0; i < NODES_MAX; i++) report(`w${i}`)
  assert.deepEqual([nodes.hasCapacityFor('w0'), nodes.hasCapacityFor('one-more')], [true, false])
})

test('sums a service across its nodes, excluding stale calls', () => {
  const { nodes, report, join } = reports()
  const shop = { status: 'running', version: '1.0.0', wanted: 1, running: 1, restarts: 0, errors: 0, durations: [] }
  join('w1')
  report('w1', { shop: { ...shop, healthy: 1, calls: 8 } })
  join('w2')
  report('w2', { shop: { ...shop, healthy: 0, calls: 4, reason: 'no answer', cause: 'health-check' } })
  const sums = sumServices(nodes.present(), ({ nodeId }) => nodeId === 'w1').get('shop')
  assert.deepEqual([sums?.wanted, sums?.healthy, sums?.calls.callsPerS], [2, 1, 2])
  assert.deepEqual(sums?.failing, [{ nodeId: 'w2', reason: 'no answer', cause: 'health-check' }])
})
