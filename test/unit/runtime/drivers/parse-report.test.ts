import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseReport } from '../../../../src/runtime/drivers/parse-report.ts'

const METHOD = {
  service: 'shop',
  name: 'lend',
  description: 'Lends',
  isPublic: true,
  timeoutMs: 30_000,
  cacheTtlMs: 0,
  requiredRole: 'operator',
}
const ready = (method: object): object => ({ type: 'ready', version: '1', description: '', methods: [method] })

test('rejects invalid reports that a service writes to its link', () => {
  assert.ok(parseReport(ready({ ...METHOD, rate: { perMinute: 60, burst: 1 }, callers: ['desk'] })))
  for (const wrong of [
    { name: 'a b' },
    { timeoutMs: 0 },
    { requiredRole: 'god' },
    { rate: { perMinute: -1, burst: 1 } },
    { concurrency: 0.5 },
    { isPublic: 'yes' },
  ]) {
    assert.equal(parseReport(ready({ ...METHOD, ...wrong })), undefined, JSON.stringify(wrong))
  }
  assert.equal(parseReport({ ...ready(METHOD), methods: Array.from({ length: 200 }, () => METHOD) }), undefined)
  for (const none of [undefined, null, 3, 'x', {}, { type: 'reboot' }, { type: 'health', health: 'superb' }]) {
    assert.equal(parseReport(none), undefined)
  }
})

test('accepts a heartbeat with non-numeric metrics', () => {
  const timer = { count: 1, avg_ms: 1, min_ms: 1, max_ms: 1 }
  const told = { counters: { sold: 3, text: 'x' }, gauges: { odd: null, even: 2 }, timers: { late: null, db: timer } }
  const metrics = { counters: { sold: 3 }, gauges: { even: 2 }, timers: { db: timer } }
  const pong = { type: 'pong', memoryBytes: 1, cpuMs: 2 }
  assert.deepEqual(parseReport({ ...pong, metrics: told }), { ...pong, metrics })
  const nothing = { counters: {}, gauges: {}, timers: {} }
  assert.deepEqual(parseReport({ ...pong, memoryBytes: null, metrics: [] }), {
    ...pong,
    memoryBytes: 0,
    metrics: nothing,
  })
})

test('limits the number of metric names in a report', () => {
  const counters = Object.fromEntries(Array.from({ length: 10_000 }, (_, index) => [`c${index}`, index]))
  const gauges = { ['g'.repeat(100_000)]: 1, fine: 2 }
  const pong = { type: 'pong', memoryBytes: 1, cpuMs: 2, metrics: { counters, gauges, timers: {} } }
  const report = parseReport(pong)
  assert.ok(report?.type === 'pong')
  assert.equal(Object.keys(report.metrics.counters).length, 258)
  assert.deepEqual(report.metrics.gauges, { fine: 2 })
})
