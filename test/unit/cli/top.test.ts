import assert from 'node:assert/strict'
import { before, suite, test, type TestContext } from 'node:test'
import { bar, sparkline, spans } from '../../../src/cli/output/graph.ts'
import { type FakeUser, fakeUser, NOW_MS } from './fake-context.ts'
import { problem, type StubNode, stubNode, type TestAuthority, testAuthority, writeOperatorFile } from './stub-node.ts'

let authority: TestAuthority
before(async () => {
  authority = await testAuthority()
})

const iso = (ageS: number): string => new Date(NOW_MS - ageS * 1_000).toISOString()

const machine = (cpu: number, memory: number) => ({
  cpu_percent: cpu,
  memory: { percent: memory },
  disk: { percent: 50 },
  network_io: { rx_bytes_s: 2_048, tx_bytes_s: 1_024 },
  load_average: [1.25, 1, 1],
  loop_lag_ms: 2.4,
})

const service = (more: object = {}) => ({
  wanted: 1,
  running: 1,
  healthy: 1,
  restarts: 0,
  calls_per_s: 0,
  error_ratio: 0,
  p50_ms: null,
  p99_ms: null,
  ...more,
})

const METRICS = {
  timestamp: iso(0),
  coordinator: {
    node_id: 'c1',
    timestamp: iso(1),
    metrics: machine(10, 80),
    services: { shop: service({ calls_per_s: 5, p99_ms: 3, memory_bytes: 1_024, cpu_percent: 1 }) },
    cluster_state: { total_nodes: 3, nodes: ['c1', 'w1', 'w2'] },
  },
  workers: {
    w1: {
      metrics: machine(95, 20),
      timestamp: iso(70),
      services: {
        shop: service({ calls_per_s: 1, error_ratio: 0.5, p99_ms: 9, healthy: 0, memory_bytes: 1_024 }),
        system: service({ calls_per_s: 9 }),
      },
    },
  },
}

async function cluster(t: TestContext): Promise<[FakeUser, StubNode]> {
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  node.answers['POST /auth/token'] = {
    body: { access_token: 't', token_type: 'bearer', expires_in: 43_200, role: 'admin' },
  }
  node.answers['GET /api/dashboard/metrics'] = { body: METRICS }
  writeOperatorFile(user, node.url, authority)
  return [user, node]
}

suite('p2p top', () => {
  test('prints one sorted snapshot when piped', async (t) => {
    const [user] = await cluster(t)
    const { code, output, stderr } = await user.run('top')
    assert.equal(code, 0, stderr)
    assert.equal(
      output,
      `03:04:05 UTC  1 of 3 nodes, 2 services, 15.0 calls/s  sorted by cpu
NODE  CPU▼            MEMORY         DISK        LOAD     IN/S    OUT/S   LAG  CALLS/S  REPORTED
w1    ███████▋  95 %  █▋       20 %  ████  50 %  1.25  2.0 KiB  1.0 KiB  2 ms     10.0  1 min ago
c1    ▊         10 %  ██████▍  80 %  ████  50 %  1.25  2.0 KiB  1.0 KiB  2 ms      5.0  now
w2                 -              -           -     -        -        -     -        -  never

SERVICE  HEALTHY  NODES  CALLS/S  ERRORS/S  P50     P99   CPU▼   MEMORY  RESTARTS
shop      1 of 2      2      6.0       0.5    -  9.0 ms  1.0 %  2.0 KiB         0
system    1 of 1      1      9.0         0    -       -      -        -         0
`,
    )
  })

  test('prints the metrics as JSON in the requested order', async (t) => {
    const [user] = await cluster(t)
    const { output } = await user.run('top', '--sort', 'calls', '--output', 'json')
    const data = JSON.parse(output) as { nodes: { node_id: string }[]; services: { name: string }[] }
    assert.deepEqual(
      data.nodes.map(({ node_id: id }) => id),
      ['w1', 'c1', 'w2'],
    )
    assert.deepEqual(data.services[0], {
      name: 'system',
      nodes: 1,
      wanted: 1,
      running: 1,
      healthy: 1,
      restarts: 0,
      calls_per_s: 9,
      errors_per_s: 0,
      p50_ms: null,
      p99_ms: null,
      cpu_percent: null,
      memory_bytes: null,
    })
  })

  test('refreshes on a terminal, sorts on a key press and quits on q', async (t) => {
    const [user, node] = await cluster(t)
    user.terminal = { columns: 140, rows: 40 }
    user.environment = { NO_COLOR: '1' }
    user.keys = ['m', 'q']
    const { code, output } = await user.run('top')
    assert.equal(code, 0)
    assert.equal(node.requests.filter(({ path }) => path === '/api/dashboard/metrics').length, 2)
    const byMemory = output.slice(output.indexOf('by memory'))
    assert.ok(byMemory.indexOf('\nc1') < byMemory.indexOf('\nw1'), 'sorted by memory use')
    assert.ok(output.endsWith('\u001B[?25h'), 'the cursor is restored')
  })

  test('quits on Ctrl-C in raw mode', async (t) => {
    const [user] = await cluster(t)
    user.terminal = { columns: 100, rows: 20 }
    user.keys = ['\u0003']
    assert.equal((await user.run('top')).code, 0)
  })

  test('retries a briefly unreachable node and exits on a non-retryable error', async (t) => {
    const [user, node] = await cluster(t)
    user.terminal = { columns: 140, rows: 40 }
    let asked = 0
    node.answers['GET /api/dashboard/metrics'] = () => {
      asked++
      if (asked === 2) return problem('P2P_RPC_OVERLOADED', 503)
      return asked < 4 ? { body: METRICS } : problem('P2P_RPC_ACCESS_DENIED', 403)
    }
    const { code, output } = await user.run('top')
    assert.equal(code, 77)
    assert.match(output, /refused with P2P_RPC_OVERLOADED; retrying/)
  })

  test('counts the rows that do not fit the terminal', async (t) => {
    const [user, node] = await cluster(t)
    const names = Array.from({ length: 50 }, (_, index) => `s${index}`)
    const services = Object.fromEntries(names.map((name) => [name, service()]))
    node.answers['GET /api/dashboard/metrics'] = {
      body: { ...METRICS, coordinator: { ...METRICS.coordinator, services } },
    }
    user.terminal = { columns: 140, rows: 24 }
    user.environment = { NO_COLOR: '1' }
    user.keys = ['q']
    const { output } = await user.run('top')
    assert.match(output, /… and \d+ more/)
    assert.match(output, /\[q\]uit/)
    assert.ok(output.split('\n').length <= 25)
  })

  test('shows full names and fewer columns at 80 characters', async (t) => {
    const [user] = await cluster(t)
    user.terminal = { columns: 80, rows: 24 }
    user.environment = { NO_COLOR: '1', TERM: 'dumb' }
    const { output } = await user.run('top')
    assert.match(output, /^SERVICE {2}HEALTHY {2}CALLS\/S {2}ERRORS\/S {5}P99 {3}CPU▼ {3}MEMORY$/m)
    assert.match(output, /^w1 {4}95 % {4}20 % {2}50 %/m)
    assert.ok(output.split('\n').every((line) => line.length <= 80))
  })

  test('rejects an unknown sort key', async (t) => {
    const [user] = await cluster(t)
    assert.equal((await user.run('top', '--sort', 'mood')).code, 2)
  })

  test('strips control characters from node names', async (t) => {
    const [user, node] = await cluster(t)
    const evil = 'w\u001b[2J\nx'
    node.answers['GET /api/dashboard/metrics'] = {
      body: { ...METRICS, workers: { [evil]: METRICS.workers.w1 } },
    }
    const { output } = await user.run('top')
    // oxlint-disable-next-line no-control-regex
    assert.doesNotMatch(output, /\u001b/)
  })
})

suite('p2p metrics', () => {
  const point = (ageS: number, cpu: number) => ({
    timestamp: iso(ageS),
    cpu_percent: cpu,
    memory_percent: 50,
    disk_percent: 100,
    network_rx_bytes_s: 1_024,
    network_tx_bytes_s: 0,
    load_1: 1,
    loop_lag_ms: 2,
  })

  test('graphs each metric over the range, with gaps for missing data', async (t) => {
    const [user, node] = await cluster(t)
    const history = [point(450, 100), point(0, 25)]
    node.answers['GET /api/dashboard/history/w1'] = { body: { node_id: 'w1', history, count: 2 } }
    const { code, output } = await user.run('metrics', 'w1')
    assert.equal(code, 0)
    assert.match(node.requests.at(-1)?.path ?? '', /range=15m&points=1000$/)
    const cpu = output.split('\n').find((line) => line.startsWith('CPU')) ?? ''
    assert.equal(cpu, `CPU       ${' '.repeat(30)}█${' '.repeat(28)}▃          25.0 %          62.5 %         100.0 %`)
    assert.match(output, /^w1, now/)
    // A terminal that reports no size gets graphs as wide as a pipe does.
    user.terminal = { columns: 0, rows: 0 }
    assert.match((await user.run('metrics', 'w1')).output, /█ {28}▃/)
  })

  test('succeeds for a node that has not reported yet', async (t) => {
    const [user, node] = await cluster(t)
    node.answers['GET /api/dashboard/history/w1'] = { body: { node_id: 'w1', history: [], count: 0 } }
    assert.match((await user.run('metrics', 'w1', '--range', '7d')).output, /No metrics from w1 for the last 7d yet/)
  })

  test("graphs a service's calls, failures and latency, with gaps where there were no calls", async (t) => {
    const [user, node] = await cluster(t)
    const calls = (ageS: number, more: object) => ({ timestamp: iso(ageS), errors_per_s: 0, ...more })
    const history = [
      calls(450, { calls_per_s: 12, p50_ms: 2, p99_ms: 40 }),
      calls(0, { calls_per_s: 0, p50_ms: null, p99_ms: null }),
    ]
    node.answers['GET /api/dashboard/services/shop/history'] = { body: { service: 'shop', history, count: 2 } }
    const { code, output } = await user.run('metrics', '--service', 'shop', '--range', '15m')
    assert.equal(code, 0)
    const line = (name: string) => output.split('\n').find((one) => one.startsWith(name)) ?? ''
    assert.match(output, /^shop, now/)
    assert.match(line('Calls'), /█ +▁ +0\.00\/s +6\.00\/s +12\/s$/)
    assert.match(line('p99'), /^p99 {35}█ +– +40\.0 ms +40\.0 ms$/)
    assert.equal((await user.run('metrics')).code, 2)
    assert.equal((await user.run('metrics', 'w1', '--service', 'shop')).code, 2)
  })

  test('rejects an unknown node or range', async (t) => {
    const [user, node] = await cluster(t)
    node.answers['GET /api/dashboard/history/w9'] = problem('P2P_NETWORK_NODE_UNKNOWN', 404)
    assert.notEqual((await user.run('metrics', 'w9')).code, 0)
    assert.equal((await user.run('metrics', 'w1', '--range', '2d')).code, 2)
  })
})

suite('text graphs', () => {
  test('a bar is filled in eighths and stays within its bounds', () => {
    assert.equal(bar(0, 4), '')
    assert.equal(bar(50, 4), '██')
    assert.equal(bar(53.2, 4), '██▏')
    assert.equal(bar(250, 4), '████')
    assert.equal(bar(-5, 4), '')
  })

  test('scales a sparkline to its top, or by default to the largest value', () => {
    assert.equal(sparkline([0, 25, 50, 100], 100), '▁▃▅█')
    assert.equal(sparkline([1, undefined, 2]), '▅ █')
    assert.equal(sparkline([0, 0]), '▁▁')
    assert.equal(sparkline([]), '')
  })

  test('buckets values by time and ignores those out of range', () => {
    const points = [
      { timeMs: 0, value: 9 },
      { timeMs: 100, value: 1 },
      { timeMs: 149, value: 3 },
      { timeMs: 200, value: 5 },
      { timeMs: 201, value: 7 },
    ]
    assert.deepEqual(spans(points, { endMs: 200, lengthMs: 100, width: 2 }), [2, 5])
  })
})
