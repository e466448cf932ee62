import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ServiceState } from '../../../../src/runtime/index.ts'
import type { MethodMetrics, ServiceDescription } from '../../../../src/service/index.ts'
import { addCalls, callStats, emptySums, compactService } from '../../../../src/telemetry/metrics/call-stats.ts'
import { ServiceMeter } from '../../../../src/telemetry/metrics/measuring/service-meter.ts'

const buckets = (...counts: number[]): Map<number, number> =>
  new Map([1, 10, 100, Number.POSITIVE_INFINITY].map((bound, index) => [bound, counts[index] ?? 0]))

const method = (service: string, calls: number, errors: number, counts: number[]): MethodMetrics => ({
  service,
  method: 'm',
  calls,
  errors,
  inFlight: 0,
  durationMsTotal: 0,
  durations: [...buckets(...counts)].map(([upToMs, count]) => ({ upToMs, count })),
})

const described = (name: string, more: Partial<ServiceDescription> = {}): ServiceDescription => ({
  name,
  version: '1.0.0',
  description: '',
  status: 'running',
  health: 'healthy',
  isBuiltin: false,
  methods: [],
  startedAtMs: 0,
  ...more,
})

test('reports the calls since the previous report, even after a counter reset', () => {
  let methods = [method('shop', 10, 1, [9, 1])]
  const meter = new ServiceMeter({
    services: { list: () => [described('shop')], get: () => undefined, methodMetrics: () => methods },
    host: { states: () => [] },
  })
  meter.take()
  methods = [method('shop', 30, 6, [19, 10, 1]), method('shop', 5, 0, [5])]
  const { shop } = meter.take()
  assert.deepEqual([shop?.calls, shop?.errors], [25, 5])
  assert.deepEqual(shop?.durations, [
    [1, 15],
    [10, 9],
    [100, 1],
    [null, 0],
  ])
  assert.deepEqual(meter.take()['shop']?.durations, [], 'nothing was called')
  methods = [method('shop', 2, 2, [2])]
  assert.deepEqual([meter.take()['shop']?.calls], [2])
})

test('aggregates statistics from several nodes', () => {
  const sums = emptySums()
  const told = (calls: number, errors: number, fine: number[]) =>
    compactService({
      status: 'running',
      version: '1',
      wanted: 1,
      running: 1,
      healthy: 1,
      restarts: 0,
      calls,
      errors,
      durations: [],
      fine_durations: fine,
    })
  addCalls(sums, told(8, 2, [96, 8]), 4)
  addCalls(sums, told(2, 0, [160, 2]), 1)
  assert.deepEqual(callStats(sums), { calls_per_s: 4, error_ratio: 0.2, p50_ms: 0.64, p99_ms: 10.2 })
})

test("reports a service's processes, and no desired instances if a user stopped it", () => {
  const instance = {
    id: 'shop#1',
    version: '1.0.0',
    generation: undefined,
    kind: 'process',
    pid: 7,
    startedAtMs: 0,
  } as const
  const state: ServiceState = {
    name: 'shop',
    version: '1.0.0',
    generation: undefined,
    kind: 'process',
    origin: 'folder',
    isStopped: false,
    wanted: 4,
    instances: [
      {
        ...instance,
        state: 'starting',
        restarts: 0,
        health: 'healthy',
        reason: undefined,
        memoryBytes: undefined,
        cpuPercent: undefined,
      },
      {
        ...instance,
        state: 'running',
        restarts: 1,
        health: 'healthy',
        reason: undefined,
        memoryBytes: 10,
        cpuPercent: 1.5,
      },
      { ...instance, state: 'running', restarts: 2, health: 'failing', reason: 'x', memoryBytes: 5, cpuPercent: 2 },
      {
        ...instance,
        state: 'backoff',
        restarts: 4,
        health: 'failing',
        reason: 'y',
        memoryBytes: undefined,
        cpuPercent: undefined,
      },
    ],
  }
  const told = (stopped: boolean) =>
    new ServiceMeter({
      services: {
        list: () => [described('shop', { failure: 'f'.repeat(900) })],
        get: () => undefined,
        methodMetrics: () => [],
      },
      host: { states: () => [{ ...state, isStopped: stopped }] },
    }).take()['shop']
  const { reason, ...facts } = told(false) ?? {}
  assert.equal(reason?.length, 500)
  assert.deepEqual(facts, {
    status: 'running',
    version: '1.0.0',
    cause: 'exit',
    wanted: 4,
    running: 2,
    healthy: 1,
    starting: 1,
    restarts: 7,
    memory_bytes: 15,
    cpu_percent: 3.5,
    calls: 0,
    errors: 0,
    durations: [],
  })
  assert.equal(told(true)?.wanted, 0)
})
