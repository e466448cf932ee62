import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type GatewayTraffic, noTraffic } from '../../../../src/gateway/contract/host-traffic.ts'
import { type GatewayReport, NODE_REPORT } from '../../../../src/telemetry/contract/dashboard-schemas.ts'
import { ClusterHosts, type RoutingView } from '../../../../src/telemetry/metrics/cluster-hosts.ts'
import { emptySums } from '../../../../src/telemetry/metrics/call-stats.ts'
import { HostMeter } from '../../../../src/telemetry/metrics/measuring/host-meter.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { machineMetrics } from '../../api/support/stub-dashboard.ts'
import { StubMembership } from '../../service/support/node.ts'

const DAY_MS = 86_400_000
const RUNNING = new Map([['shop', { running: 2 }]])

function start(more: Partial<ReturnType<RoutingView['hosts']>[number]> = {}) {
  const clock = new ManualClock()
  const membership = new StubMembership('c1')
  for (const nodeId of ['edge-1', 'edge-2']) membership.set({ cluster: 'blue', role: 'worker', nodeId }, [])
  const gateways: { nodeId: string; isDrained?: boolean }[] = [{ nodeId: 'edge-1' }, { nodeId: 'edge-2' }]
  const gatewayAdmin = {
    gateways: () => gateways,
    hosts: () => [{ host: 'shop.example', name: 'shop.example', service: 'shop', ...more }],
  }
  return {
    clock,
    membership,
    gateways,
    hosts: new ClusterHosts({ projectOf: (service) => service, clock, membership, gatewayAdmin }),
  }
}

/** Builds a gateway report with the given number of 20 ms requests. */
function told(calls: number, errors = 0, host = 'shop.example'): GatewayReport {
  return {
    connections: 1,
    hosts: { [host]: { calls, errors, durations: [], fine_durations: calls > 0 ? [176, calls] : [] } },
  }
}

test('sums requests by host across all gateways, and ignores unconfigured hosts', async () => {
  const { clock, hosts } = start()
  hosts.report('edge-1', told(8), 4)
  hosts.report('edge-2', told(4, 3), 4)
  hosts.report('edge-3', told(400), 4)
  hosts.sample()
  const [shop, ...others] = hosts.stats(RUNNING)
  assert.deepEqual(others, [])
  assert.deepEqual(shop, {
    host: 'shop.example',
    service: 'shop',
    state: 'well',
    requests_per_s: 3,
    error_ratio: 0.25,
    p50_ms: 20.5,
    p99_ms: 20.5,
  })
  assert.equal((await hosts.history('shop.example', '15m', 10))[0]?.errors_per_s, 0.75)
  hosts.report('edge-1', told(8, 0, 'made-up.example'), 4)
  assert.equal(hosts.stats(RUNNING).length, 1)
  clock.advance(15_000)
  assert.equal(hosts.stats(RUNNING)[0]?.requests_per_s, 0, 'stale gateway reports are ignored')
})

test('reports a host with failing requests, including the counts', () => {
  const { clock, hosts } = start()
  hosts.report('edge-1', told(100, 9), 4)
  assert.deepEqual(hosts.findings(RUNNING), [], 'a few failures are not a problem')
  hosts.report('edge-2', told(20, 5), 4)
  const [trouble] = hosts.findings(RUNNING)
  assert.deepEqual([trouble?.id, trouble?.severity, trouble?.host], ['host/shop.example', 'warning', 'shop.example'])
  assert.equal(trouble?.detail, '14 of 120 requests (12 %) failed in the last 5 minutes.')
  assert.equal(hosts.stats(RUNNING)[0]?.state, 'degraded')
  hosts.report('edge-1', told(200, 200), 4)
  assert.equal(hosts.findings(RUNNING)[0]?.severity, 'error')
  clock.advance(5 * 60_000)
  assert.deepEqual(hosts.findings(RUNNING), [])
})

test('clears failing requests 10 s after the last failure, but only if requests have succeeded since', () => {
  const { clock, hosts } = start()
  hosts.report('edge-1', told(40, 40), 4)
  clock.advance(60_000)
  assert.equal(hosts.findings(RUNNING).length, 1, 'no traffic proves nothing')
  hosts.report('edge-1', told(40, 20), 4)
  hosts.report('edge-1', told(5), 4)
  clock.advance(9_000)
  assert.equal(hosts.findings(RUNNING).length, 1)
  clock.advance(1_000)
  assert.deepEqual(hosts.findings(RUNNING), [])
})

test('does not mistake a gap between occasional failures for a recovery', () => {
  const { clock, hosts } = start()
  hosts.report('edge-1', told(100, 10), 4)
  clock.advance(12_000)
  hosts.report('edge-1', told(10), 4)
  assert.equal(hosts.findings(RUNNING).length, 1)
  hosts.report('edge-1', told(20), 4)
  assert.deepEqual(hosts.findings(RUNNING), [])
})

test("counts a host's requests and failures for its service", () => {
  const { hosts } = start()
  hosts.report('edge-1', told(8, 8), 4)
  hosts.report('edge-2', told(4, 1), 4)
  const shop = { calls: emptySums() }
  const other = { calls: emptySums() }
  hosts.addRequests(new Map(Object.entries({ shop, other })))
  assert.deepEqual([shop.calls.callsPerS, shop.calls.errors, other.calls.calls], [3, 9, 0])
})

test('reports a gateway that is not accepting requests, as an error if it is the only one', () => {
  const { membership, gateways, hosts } = start()
  const problem = 'Port 80 is taken by another program'
  hosts.report('edge-1', { connections: 0, problem, hosts: {} }, 4)
  const [one] = hosts.findings(RUNNING)
  assert.deepEqual([one?.id, one?.severity], ['gateway/edge-1', 'warning'])
  assert.equal(one?.detail, `${problem}. Clients can still use edge-2.`)
  assert.equal(hosts.stats(RUNNING)[0]?.state, 'well')

  membership.set({ cluster: 'blue', role: 'worker', nodeId: 'edge-2' }, [], 'dead')
  assert.deepEqual(
    hosts.findings(RUNNING).map(({ severity, detail }) => [severity, detail]),
    [
      ['error', `${problem}. Clients cannot reach shop.example.`],
      ['error', 'Its node is offline. Clients cannot reach shop.example.'],
      ['error', `Gateway edge-1 is not accepting requests: ${problem}.`],
    ],
  )
  const [shop] = hosts.stats(RUNNING)
  assert.deepEqual([shop?.state, shop?.trouble?.what], ['down', 'gateway'])

  gateways.length = 0
  assert.match(hosts.stats(RUNNING)[0]?.trouble?.remedy ?? '', /p2p gateways add/)
})

test('raises an alert and degrades the hosts when a gateway has crashed and restarted', () => {
  const { hosts } = start()
  const crashes = 'crashed (SIGKILL) and was restarted'
  const report = new HostMeter(() => ({ connections: 0, crashes, hosts: new Map() })).take()
  hosts.report('edge-1', report, 4)
  const [alert] = hosts.findings(RUNNING)
  assert.deepEqual([alert?.id, alert?.title], ['gateway/edge-1', 'Gateway edge-1 was restarted'])
  const [shop] = hosts.stats(RUNNING)
  assert.deepEqual([shop?.state, shop?.trouble?.what], ['degraded', 'crash'])
  assert.match(shop?.trouble?.text ?? '', /edge-1 crashed \(SIGKILL\)/)

  hosts.report('edge-1', told(1), 4)
  assert.deepEqual(hosts.findings(RUNNING), [])
})

test('reports a cleanly stopped gateway only if no other gateway is working', () => {
  const { membership, gateways, hosts } = start()
  membership.set({ cluster: 'blue', role: 'worker', nodeId: 'edge-1' }, [], 'left')
  assert.deepEqual(hosts.findings(RUNNING), [])
  gateways.pop()
  assert.equal(hosts.findings(RUNNING)[0]?.id, 'gateway/edge-1')
})

test('does not report paused hosts or drained gateways', () => {
  assert.deepEqual(start({ isPaused: true }).hosts.stats(new Map())[0]?.state, 'paused')
  const { gateways, membership, hosts } = start()
  gateways[0] = { nodeId: 'edge-1', isDrained: true }
  assert.deepEqual(hosts.findings(RUNNING), [])
  membership.set({ cluster: 'blue', role: 'worker', nodeId: 'edge-2' }, [], 'dead')
  assert.equal(hosts.findings(RUNNING)[0]?.severity, 'error', 'a drained gateway is not a fallback')
})

test('names a service that has no instances or that no node reports', () => {
  const { hosts } = start()
  assert.equal(hosts.stats(new Map([['shop', { running: 0 }]]))[0]?.trouble?.text, 'No instance of shop is running.')
  assert.equal(hosts.stats(new Map())[0]?.trouble?.text, 'No node is running shop.')
})

test('recognises a newly started service before the next report', () => {
  const { membership, hosts } = start()
  const shop = { name: 'shop', version: '1.0.0', description: '', methods: [] }
  const node = { cluster: 'blue', role: 'worker', nodeId: 'worker-1' } as const
  membership.set(node, [{ ...shop, health: 'starting' }])
  assert.equal(hosts.stats(new Map())[0]?.state, 'down')
  membership.set(node, [{ ...shop, health: 'healthy' }])
  assert.equal(hosts.stats(new Map())[0]?.state, 'well')
  membership.set(node, [{ ...shop, health: 'healthy' }], 'dead')
  assert.equal(hosts.stats(new Map())[0]?.state, 'down')
})

test('reports an expiring public certificate with the reason that renewal failed', () => {
  const nowMs = new ManualClock().wallMs()
  const certificate = { beganMs: nowMs - 80 * DAY_MS, endsMs: nowMs + 10 * DAY_MS, problem: 'waiting for DNS' }
  const [trouble] = start({ certificate }).hosts.findings(RUNNING)
  assert.equal(trouble?.id, 'certificate/host/shop.example')
  assert.equal(trouble?.title, 'The certificate of shop.example expires in 10 days')
  assert.equal(trouble?.detail, 'Renewal failed: waiting for DNS.')
  const renewed = { beganMs: nowMs - 50 * DAY_MS, endsMs: nowMs + 40 * DAY_MS }
  assert.deepEqual(start({ certificate: renewed }).hosts.findings(RUNNING), [])
})

test("reports a gateway's counts since the previous report, in a form that coordinators accept", () => {
  const counted = { ...noTraffic(), requests: [0, 5, 0, 0, 2], failures: 2, open: 1 }
  const traffic: { connections: number; hosts: Map<string, typeof counted> } & GatewayTraffic = {
    connections: 3,
    hosts: new Map([['shop.example/a,b', counted]]),
  }
  const meter = new HostMeter(() => traffic)
  const gateway = meter.take()
  const report = { worker_id: 'edge-1', sent_at: 0, seconds: 4, metrics: machineMetrics(), services: {}, called_by: {} }
  const taken = NODE_REPORT.parse({ ...report, gateway })
  assert.deepEqual(taken.gateway, gateway)
  assert.equal(gateway?.hosts['shop.example/a,b']?.calls, 7)
  assert.deepEqual(meter.take()?.hosts, {})
  traffic.hosts.set('shop.example/a,b', { ...counted, requests: [0, 5, 0, 0, 3], failures: 3 })
  assert.deepEqual(meter.take()?.hosts['shop.example/a,b']?.errors, 1)
  assert.equal(new HostMeter(() => undefined).take(), undefined)
})
