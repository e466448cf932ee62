import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeRole } from '../../../../src/base/cluster/identity.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { FEW_RUNS, withBadPart } from '../../../support/bad-parts.ts'
import { type Caller } from '../../../../src/service/index.ts'
import { NODE_REPORT, type MetricsReport } from '../../../../src/telemetry/contract/dashboard-schemas.ts'
import { ClusterMetrics } from '../../../../src/telemetry/metrics/cluster-metrics.ts'
import { MachineSampler } from '../../../../src/telemetry/metrics/measuring/machine-sampler.ts'
import { createMetricsDashboardService } from '../../../../src/telemetry/metrics/metrics-dashboard.ts'
import { MetricsReporter } from '../../../../src/telemetry/metrics/measuring/metrics-reporter.ts'
import { machineMetrics } from '../../api/support/stub-dashboard.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { ADMIN, countingRandom, StubMembership, TRACE } from '../../service/support/node.ts'
import { fc } from '../../../support/fast-check.ts'

const identity = (nodeId: string, role: NodeRole) => ({ cluster: 'blue', role, nodeId })

function report(nodeId: string, more: Partial<MetricsReport> = {}): MetricsReport {
  return {
    worker_id: nodeId,
    sent_at: 0,
    seconds: 4,
    metrics: machineMetrics(),
    services: {},
    called_by: {},
    ...more,
  }
}

const SHOP = {
  status: 'running',
  version: '1.0.0',
  wanted: 1,
  running: 1,
  healthy: 1,
  restarts: 0,
  calls: 8,
  errors: 2,
  durations: [],
  fine_durations: [144, 7, 160, 1],
}

function startCluster(wanted?: () => Map<string, number>) {
  const clock = new ManualClock()
  const membership = new StubMembership('c1')
  membership.set(identity('c1', 'coordinator'), [])
  membership.set(identity('w1', 'worker'), [
    { name: 'shop', version: '1.0.0', description: 'Sells', health: 'healthy', methods: [] },
  ])
  membership.set(identity('w2', 'worker'), [])
  const metrics = new ClusterMetrics({ clock, membership, ...(wanted && { wanted }) })
  return { clock, membership, metrics }
}

test('returns node reports with the field names of version 2', () => {
  const { metrics } = startCluster()
  metrics.report('c1', report('c1'))
  metrics.report('w1', report('w1', { services: { shop: SHOP } }))
  const { coordinator, workers, stats } = metrics.metrics()
  assert.deepEqual(coordinator.metrics, machineMetrics())
  assert.deepEqual(coordinator.cluster_state, {
    total_workers: 2,
    connected_workers: 2,
    total_nodes: 3,
    nodes: ['c1', 'w1', 'w2'],
  })
  assert.deepEqual(Object.keys(workers), ['w1'])
  assert.deepEqual(workers['w1']?.services['shop'], {
    status: 'running',
    installed: true,
    description: 'Sells',
    version: '1.0.0',
    wanted: 1,
    running: 1,
    healthy: 1,
    restarts: 0,
    calls_per_s: 2,
    error_ratio: 0.25,
    p50_ms: 5.12,
    p99_ms: 10.2,
  })
  assert.deepEqual(
    [stats.active_workers, stats.total_updates, stats.total_services, stats.active_services],
    [1, 2, 1, 1],
  )
})

test('sums a service across its nodes, and ignores calls from stale reports', () => {
  const { clock, membership, metrics } = startCluster()
  const failing = { name: 'shop', version: '2.0.0', description: '', health: 'failing' as const, methods: [] }
  membership.set(identity('w2', 'worker'), [failing])
  metrics.report('w1', report('w1', { services: { shop: SHOP } }))
  metrics.report('w2', report('w2', { services: { shop: { ...SHOP, version: '2.0.0', healthy: 0 } } }))
  const [shop] = metrics.services()
  assert.deepEqual(
    [shop?.wanted, shop?.running, shop?.healthy, shop?.versions, shop?.nodes, shop?.calls_per_s, shop?.error_ratio],
    [2, 2, 1, ['1.0.0', '2.0.0'], ['w1', 'w2'], 4, 0.25],
  )
  membership.set(identity('w2', 'worker'), [failing], 'dead')
  assert.equal(metrics.services()[0]?.summary, '1 of 2, 1 lost')
  clock.advance(15_000)
  assert.equal(metrics.services()[0]?.calls_per_s, 0)
  assert.equal(metrics.services()[0]?.running, 1)
})

test('still reports the full disk of a dead node', () => {
  const { clock, membership, metrics } = startCluster()
  const sent = { sent_at: clock.wallMs() }
  const full = { free: 1e9, used: 9.9e10, total: 1e11, percent: 99 }
  metrics.report('w2', report('w2', { ...sent, metrics: { ...machineMetrics(), disk: full } }))
  const troubles = () =>
    metrics
      .findings()
      .map(({ id }) => id)
      .sort()
  assert.deepEqual(troubles(), ['disk/w2'])
  membership.set(identity('w2', 'worker'), [], 'dead')
  assert.deepEqual(troubles(), ['disk/w2', 'node/w2'])
  membership.set(identity('w2', 'worker'), [])
  metrics.report('w2', report('w2', sent))
  assert.deepEqual(troubles(), [])
  metrics.report('w2', report('w2', { ...sent, metrics: { ...machineMetrics(), disk: full } }))
  membership.set(identity('w2', 'worker'), [], 'left')
  assert.deepEqual(troubles(), [], 'the problems of a departed node are dropped')
})

test("samples a service's calls across all nodes when the coordinator records its own report", async () => {
  const { clock, metrics } = startCluster()
  metrics.report('w1', report('w1', { services: { shop: SHOP } }))
  metrics.report('w2', report('w2', { services: { shop: SHOP } }))
  assert.deepEqual(await metrics.serviceHistory('shop', '15m', 10), [], 'known, and nothing measured yet')
  assert.equal(await metrics.serviceHistory('none', '15m', 10), undefined)
  metrics.report('c1', report('c1'))
  const timestamp = new Date(Math.floor(clock.wallMs() / 1_000) * 1_000).toISOString()
  assert.deepEqual(await metrics.serviceHistory('shop', '15m', 10), [
    { timestamp, calls_per_s: 4, errors_per_s: 1, p50_ms: 5.12, p99_ms: 10.2 },
  ])
  clock.advance(20_000)
  metrics.report('c1', report('c1'))
  const [, silent] = (await metrics.serviceHistory('shop', '15m', 10)) ?? []
  assert.deepEqual([silent?.calls_per_s, silent?.p99_ms], [0, null], 'no node reports calls any more')
  assert.equal(await metrics.clear(), 3)
  assert.deepEqual(await metrics.serviceHistory('shop', '15m', 10), [])
})

test("converts a service's next restart time to the coordinator's clock", () => {
  const { clock, metrics } = startCluster()
  metrics.report('w1', report('w1', { sent_at: 99, services: { shop: { ...SHOP, next_start_in_ms: 6_000 } } }))
  const { next_start: next } = metrics.metrics().workers['w1']?.services['shop'] ?? {}
  assert.equal(next, new Date(clock.wallMs() + 6_000).toISOString())
})

test('limits the number of service histories, and evicts one that has been idle for an hour', async () => {
  const { clock, metrics } = startCluster()
  const named = (from: number) =>
    Object.fromEntries(Array.from({ length: 512 }, (_, index) => [`s${from + index}`, SHOP]))
  const hasHistory = async (name: string) => ((await metrics.serviceHistory(name, '1d', 10))?.length ?? 0) > 0
  const tell = (services: MetricsReport['services']) => {
    metrics.report('w1', report('w1', { services }))
    metrics.report('c1', report('c1', { services: { honest: SHOP } }))
  }
  tell({})
  for (const from of [0, 512, 1_024, 1_536]) tell(named(from))
  assert.deepEqual([await hasHistory('s2046'), await hasHistory('s2047')], [true, false])
  for (let minute = 0; minute < 62; minute++) {
    clock.advance(60_000)
    tell({})
  }
  tell(named(3_000))
  assert.deepEqual([await hasHistory('honest'), await hasHistory('s3000'), await hasHistory('s0')], [true, true, false])
})

test('represents calls between nodes as edges from caller to callee', () => {
  const { clock, metrics } = startCluster()
  metrics.report('w1', report('w1', { called_by: { c1: 10, w2: 2 } }))
  assert.deepEqual(metrics.calls(), [
    { from: 'c1', to: 'w1', calls_per_s: 2.5 },
    { from: 'w2', to: 'w1', calls_per_s: 0.5 },
  ])
  clock.advance(15_000)
  assert.deepEqual(metrics.calls(), [])
})

test('retains the history of a dead node, and evicts that of a departed node', async () => {
  const { clock, membership, metrics } = startCluster()
  metrics.report('w1', report('w1'))
  metrics.report('w2', report('w2'))
  membership.set(identity('w1', 'worker'), [], 'dead')
  membership.set(identity('w2', 'worker'), [], 'left')
  assert.equal((await metrics.history('w1', '15m', 100))?.length, 1)
  assert.equal(await metrics.history('w2', '15m', 100), undefined)
  assert.deepEqual(metrics.recent('w2', 0, 100), [])
  const before = metrics.nodeHistories.bytes
  clock.advance(15_000)
  for (let i = 0; i < 64; i++) metrics.report('c1', report('c1'))
  assert.equal(metrics.nodeHistories.bytes, before, 'the coordinator was added and the departed node was evicted')
  assert.notEqual(metrics.stats().last_cleanup, null)
})

test('rejects reports beyond the membership limit', () => {
  const { metrics, membership } = startCluster()
  for (let i = 0; i < 4_096; i++) {
    membership.set(identity(`n${i}`, 'worker'), [])
    assert.equal(metrics.report(`n${i}`, report(`n${i}`)), true)
  }
  assert.equal(metrics.report('one-more', report('one-more')), false)
  assert.equal(metrics.report('n7', report('n7')), true)
})

test('clears the history but retains the latest reports', async () => {
  const { metrics } = startCluster()
  metrics.report('w1', report('w1'))
  assert.equal(await metrics.clear('nobody'), 0)
  assert.equal(await metrics.clear(), 1)
  assert.deepEqual(await metrics.history('w1', '1h', 10), [])
  assert.deepEqual(Object.keys(metrics.metrics().workers), ['w1'])
})

test('bounds the call graph and service list when a node reports bogus names', () => {
  const { metrics } = startCluster()
  metrics.report('c1', report('c1', { services: { honest: SHOP } }))
  for (const nodeId of ['w1', 'w2']) {
    const names = Array.from({ length: 1_500 }, (_, index) => `${nodeId}-${index}`)
    const services = Object.fromEntries(names.map((name) => [name, SHOP]))
    const callers = Object.fromEntries(names.map((name) => [name, 1]))
    metrics.report(nodeId, report(nodeId, { services, called_by: { ...callers, c1: 4 } }))
  }
  assert.deepEqual(metrics.calls(), [
    { from: 'c1', to: 'w1', calls_per_s: 1 },
    { from: 'c1', to: 'w2', calls_per_s: 1 },
  ])
  assert.equal(metrics.stats().total_services, 2_048)
  assert.deepEqual(
    metrics.services().map(({ name }) => name),
    ['shop'],
    "only the members' records name services",
  )
})

test('drops invalid service and node names from a report', () => {
  for (const name of ['a\nb', '<b>', '\u202e', '__proto__']) {
    const services = Object.fromEntries([
      [name, SHOP],
      ['shop', SHOP],
    ])
    const callers = Object.fromEntries([
      [name, 1],
      ['w2', 1],
    ])
    const read = NODE_REPORT.parse(report('w1', { services, called_by: callers }))
    assert.deepEqual([read.services, read.called_by], [{ shop: SHOP }, { w2: 1 }], name)
  }
})

test('accepts the rest of a report when one service entry is invalid', () => {
  const services = { shop: { ...SHOP, reason: 'no disk' }, desk: SHOP }
  fc.assert(
    fc.property(withBadPart(services), ({ path, message }) => {
      const read = NODE_REPORT.parse(report('w1', { services: message }))
      assert.deepEqual(read.metrics, machineMetrics())
      for (const name of ['shop', 'desk'] as const) {
        if (path[0] !== name) assert.deepEqual(read.services[name], services[name])
      }
      assert.ok((read.services.shop?.reason ?? '').length <= 500)
    }),
    FEW_RUNS,
  )
})

test('turns problems in the reports into findings', () => {
  const { clock, metrics } = startCluster()
  const failing = { ...SHOP, status: 'error', running: 0, healthy: 0, reason: 'no disk' }
  metrics.report('w1', report('w1', { sent_at: clock.wallMs() - 70_000, services: { shop: failing } }))
  metrics.report('w2', report('w2', { sent_at: clock.wallMs() }))
  assert.deepEqual(
    metrics
      .findings()
      .map(({ id, severity, detail }) => [id, severity, detail])
      .sort(),
    [
      [
        'clock/w1',
        'error',
        "The difference is measured against this coordinator's clock. Certificates and tokens can be verified only if the time is correct.",
      ],
      ['service/shop', 'error', 'no disk'],
    ],
  )
})

const nobody: Caller = { call: () => Promise.reject(new Error('nobody is called')) }

/** Calls a service method as the given caller. */
function ask(service: ReturnType<typeof createMetricsDashboardService>, name: string, params: object, caller: object) {
  const method = service.methods[name] as unknown as { params: { parse(value: unknown): object }; handler: Function }
  return method.handler(method.params.parse(params), { caller, traceId: TRACE })
}

test('accepts a report only from the node itself, not from a service or user', () => {
  const { clock, metrics } = startCluster()
  const service = createMetricsDashboardService(
    { clock, calls: nobody, metrics, nodeId: 'c1' },
    { softwareVersion: '3.0.0' },
  )
  const w1 = { kind: 'node', nodeId: 'w1', role: 'worker' }
  const answer = ask(service, 'report_metrics', { ...report('w1'), unknown_key: 1 }, w1)
  assert.deepEqual([answer.status, answer.worker_id, answer.next_report_interval], ['received', 'w1', 4])
  for (const caller of [{ ...w1, nodeId: 'w2' }, { ...w1, service: 'shop' }, ADMIN]) {
    assert.throws(() => ask(service, 'report_metrics', report('w1'), caller), { code: 'P2P_RPC_ACCESS_DENIED' })
  }
  assert.throws(() =>
    ask(service, 'report_metrics', { ...report('w1'), metrics: { ...machineMetrics(), cpu_percent: 101 } }, w1),
  )
  const many = Object.fromEntries(Array.from({ length: 513 }, (_, index) => [`s${index}`, SHOP]))
  assert.equal(Object.keys(NODE_REPORT.parse(report('w1', { services: many })).services).length, 512)
})

test('serves the methods of version 2 from the reports', async () => {
  const { clock, metrics } = startCluster()
  const service = createMetricsDashboardService(
    { clock, calls: nobody, metrics, nodeId: 'c1' },
    { softwareVersion: '3.0.0' },
  )
  metrics.report('c1', report('c1', { services: { shop: SHOP } }))
  const call = (name: string, params = {}) => ask(service, name, params, ADMIN)
  assert.equal(call('get_cluster_metrics').coordinator.node_id, 'c1')
  assert.equal((await call('get_metrics_history', { node_id: 'coordinator' })).count, 1)
  await assert.rejects(call('get_metrics_history', { node_id: 'w9' }), { code: 'P2P_NETWORK_NODE_UNKNOWN' })
  assert.equal(call('get_dashboard_stats').total_updates, 1)
  assert.equal(call('get_cluster_services').total, 1)
  assert.equal(call('get_service_metrics', { node_id: 'c1', service_name: 'shop' }).metrics.version, '1.0.0')
  for (const name of ['toString', 'none']) {
    assert.throws(() => call('get_service_metrics', { node_id: 'c1', service_name: name }), {
      code: 'P2P_SERVICE_NOT_FOUND',
    })
  }
  assert.deepEqual(Object.keys(call('get_service_data').service_data), ['c1'])
  assert.deepEqual(await call('clear_metrics_history', { node_id: 'coordinator' }), { success: true, cleared: 1 })
})

test('controls a service on the given node, on behalf of the caller', async () => {
  const { clock, metrics } = startCluster()
  const made: unknown[] = []
  const calls: Caller = {
    async call(method, params, { caller, traceId, parentSpanId, hops, deadlineMs }, target) {
      made.push({ method, params, caller, traceId, parentSpanId, hops, deadlineMs, target })
    },
  }
  const service = createMetricsDashboardService({ clock, calls, metrics, nodeId: 'c1' }, { softwareVersion: '3.0.0' })
  const { handler, params } = service.methods['control_service'] as unknown as {
    handler: Function
    params: { safeParse(value: unknown): { success: boolean } }
  }
  const call = { caller: ADMIN, traceId: TRACE, spanId: '00f067aa0ba902b7', deadlineMs: 7 }
  const asked = { worker_id: 'coordinator', service_name: 'shop', action: 'restart' }
  assert.deepEqual(await handler(asked, call), { ...asked, success: true, worker_id: 'c1' })
  assert.deepEqual(made, [
    {
      method: 'deploy_agent/control_service',
      params: { service_name: 'shop', action: 'restart' },
      caller: ADMIN,
      traceId: TRACE,
      parentSpanId: '00f067aa0ba902b7',
      hops: 1,
      deadlineMs: 7,
      target: 'c1',
    },
  ])
  assert.equal(params.safeParse({ ...asked, action: 'delete' }).success, false)
})

/** Starts a sampler on a machine whose values the test controls. */
function startSampler(clock: ManualClock) {
  const facts = { received: 1_000, disk: async () => ({ totalBytes: 100, freeBytes: 40 }), warnings: [] as string[] }
  const log = { ...silentLogger, warning: (message: string) => void facts.warnings.push(message), child: () => log }
  const sampler = new MachineSampler(
    {
      clock,
      log,
      machine: {
        cpuCount: 2,
        cpuPercent: () => 12.345,
        memory: () => ({ totalBytes: 1_000, availableBytes: 250 }),
        loadAverage: () => [1, 2, 3],
        processMemoryBytes: () => 3 * 1_048_576,
        disk: () => facts.disk(),
      },
      io: {
        network: async () => ({ receivedBytes: facts.received, sentBytes: 0 }),
        disk: async () => undefined,
        processCount: async () => 7,
      },
      openLoopLag: () => ({ takeMaxMs: () => 2.5, stop: () => {} }),
    },
    { statePath: '/' },
  )
  return { sampler, facts }
}

/** Lets background readings complete. */
const answered = () => new Promise((resolve) => setImmediate(resolve))

test('samples the machine every second, and reports counters as rates', async () => {
  const clock = new ManualClock()
  const { sampler, facts } = startSampler(clock)
  assert.equal(sampler.latest(), undefined)
  await sampler.start(AbortSignal.timeout(5_000))
  const { timestamp: _timestamp, ...first } = sampler.latest() ?? {}
  assert.deepEqual(first, {
    cpu_percent: 12.35,
    cpu_count: 2,
    memory: { percent: 75, available: 250, used: 750, total: 1_000 },
    memory_usage_mb: 3,
    disk: { percent: 60, free: 40, used: 60, total: 100 },
    disk_io: null,
    network_io: { bytes_recv: 1_000, bytes_sent: 0, rx_bytes_s: 0, tx_bytes_s: 0 },
    load_average: [1, 2, 3],
    process_count: 7,
    loop_lag_ms: 2.5,
  })
  facts.received = 3_000
  clock.advance(1_000)
  await answered()
  clock.advance(1_000)
  assert.equal(sampler.latest()?.network_io?.rx_bytes_s, 2_000)
  assert.equal(sampler.samples(120).length, 3)
  facts.received = 5
  await answered()
  clock.advance(1_000)
  await answered()
  assert.ok((sampler.latest()?.network_io?.rx_bytes_s ?? -1) >= 0, 'a counter reset does not produce a negative rate')
  await sampler.stop()
})

test('logs an unreadable source once, without affecting the others', async () => {
  const clock = new ManualClock()
  const { sampler, facts } = startSampler(clock)
  facts.disk = () => Promise.reject(new Error('gone'))
  await sampler.start(AbortSignal.timeout(5_000))
  for (let second = 0; second < 30; second++) {
    clock.advance(1_000)
    await answered()
  }
  assert.deepEqual(facts.warnings, ["Failed to read this machine's disk space"])
  assert.equal(sampler.latest()?.cpu_percent, 12.35)
  await sampler.stop()
})

function startReporter(role: NodeRole, calls: Caller) {
  const clock = new ManualClock()
  const membership = new StubMembership('n1')
  membership.set(identity('n1', role), [])
  membership.set(identity('c1', 'coordinator'), [])
  membership.set(identity('c2', 'coordinator'), [], 'dead')
  const own: MetricsReport[] = []
  const callers = new Map([['c1', 5]])
  const { sampler } = startSampler(clock)
  const reporter = new MetricsReporter(
    {
      clock,
      random: countingRandom,
      log: silentLogger,
      membership,
      calls,
      services: { list: () => [], get: () => undefined, methodMetrics: () => [] },
      host: { states: () => [] },
      sampler,
      certificate: () => ({ notBeforeMs: 1, notAfterMs: 2 }),
      callsByNode: () => callers,
      sandboxFailure: () => ({ isInstalled: true, reason: 'blocked', remedy: 'allow it' }),
      folderSizes: async () => ({ entries: [], isWhole: true }),
      diskFacts: async () => ({ totalBytes: 0, freeBytes: 0 }),
      ...(role === 'coordinator' && { own: { report: (_nodeId, told) => void own.push(told) } }),
    },
    { nodeId: 'n1', role, softwareVersion: '3.0.0', stateDirectory: '/state' },
  )
  return { clock, reporter, sampler, own, callers }
}

test('reports new calls to every live coordinator every four seconds', async () => {
  const sent: { params: MetricsReport; target: string | undefined }[] = []
  const started = startReporter('worker', {
    async call(method, params, { caller }, target) {
      assert.equal(method, 'metrics_dashboard/report_metrics')
      assert.deepEqual(caller, { kind: 'node', nodeId: 'n1', role: 'worker' })
      sent.push({ params: params as MetricsReport, target })
      return {}
    },
  })
  await started.sampler.start(AbortSignal.timeout(5_000))
  await started.reporter.start(AbortSignal.timeout(5_000))
  started.clock.advance(2_000)
  await answered()
  started.callers.set('c1', 9)
  started.clock.advance(4_000)
  await answered()
  assert.deepEqual(
    sent.map(({ target, params }) => [target, params.called_by, params.seconds, params.certificate]),
    [
      ['c1', { c1: 5 }, 4, { not_before: 1, not_after: 2 }],
      ['c1', { c1: 4 }, 4, { not_before: 1, not_after: 2 }],
    ],
  )
  assert.deepEqual(sent[0]?.params.no_sandbox, {
    is_installed: true,
    reason: 'blocked',
    remedy: 'allow it',
    programs: 0,
  })
  await started.reporter.stop()
  await started.sampler.stop()
  started.clock.advance(20_000)
  assert.equal(sent.length, 2)
})

test("records a coordinator's own report locally, even if other coordinators reject it", async () => {
  const started = startReporter('coordinator', { call: () => Promise.reject(new Error('away')) })
  await started.sampler.start(AbortSignal.timeout(5_000))
  await started.reporter.start(AbortSignal.timeout(5_000))
  for (let round = 0; round < 3; round++) {
    started.clock.advance(4_000)
    await answered()
  }
  assert.equal(started.own.length, 3)
  const state = ask(started.reporter.service, 'get_stats', {}, ADMIN)
  assert.deepEqual([state.reports_sent, state.reports_failed, state.last_failure], [0, 3, 'away'])
  ask(started.reporter.service, 'control_reporter', { action: 'stop' }, ADMIN)
  started.clock.advance(20_000)
  assert.equal(started.own.length, 3)
  await ask(started.reporter.service, 'control_reporter', { action: 'report_now' }, ADMIN)
  assert.equal(started.own.length, 4)
  const { history } = ask(started.reporter.service, 'get_samples', { points: 5 }, ADMIN)
  assert.equal(history.length, 5)
  await started.reporter.stop()
  await started.sampler.stop()
})

test('stops, starts, triggers and reschedules reports through the methods of version 2', async () => {
  let sent = 0
  const started = startReporter('worker', { call: async () => void sent++ })
  await started.sampler.start(AbortSignal.timeout(5_000))
  await started.reporter.start(AbortSignal.timeout(5_000))
  const methods = started.reporter.service.methods as unknown as Record<
    string,
    { handler: Function; params: { safeParse(value: unknown): { success: boolean } } }
  >
  const ask = async (name: string, params = {}) => methods[name]?.handler(params, { caller: ADMIN, traceId: TRACE })
  const pass = async (ms: number): Promise<number> => {
    started.clock.advance(ms)
    await answered()
    return sent
  }
  assert.equal(await pass(2_000), 1)
  assert.equal((await ask('control_reporter', { action: 'stop' })).running, false)
  assert.equal(await pass(60_000), 1)
  const { reports_sent: told, running } = await ask('control_reporter', { action: 'report_now' })
  assert.deepEqual([told, running], [2, false])
  assert.equal((await ask('control_reporter', { action: 'start' })).running, true)
  assert.equal(await pass(0), 3)
  assert.equal((await ask('set_interval', { interval: 30 })).interval_seconds, 30)
  assert.equal(await pass(29_000), 3)
  assert.equal(await pass(1_000), 4)
  const { reports_sent, reports_failed, coordinators } = await ask('get_stats')
  assert.deepEqual([reports_sent, reports_failed, coordinators], [4, 0, ['c1']])
  for (const interval of [0, 301, 1.5])
    assert.equal(methods['set_interval']?.params.safeParse({ interval }).success, false)
  await started.reporter.stop()
  await started.sampler.stop()
})
