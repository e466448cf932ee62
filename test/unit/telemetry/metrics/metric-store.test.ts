import assert from 'node:assert/strict'
import { readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { test, type TestContext } from 'node:test'
import { StorageError } from '../../../../src/base/errors.ts'
import type { HistoryPoint } from '../../../../src/telemetry/contract/machine-metrics.ts'
import {
  ClusterMetrics,
  MetricStore,
  type OpenThread,
  storeThreads,
} from '../../../../src/telemetry/coordinator/index.ts'
import { failureOf } from '../../../../src/telemetry/logs/thread/failure.ts'
import { createHandler } from '../../../../src/telemetry/logs/thread/handlers.ts'
import { SimulatedClock } from '../../../../src/testing/index.ts'
import { machineMetrics } from '../../api/support/stub-dashboard.ts'
import { StubMembership } from '../../service/support/node.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { RecordingLogger } from '../../../support/recording-logger.ts'

const THREADS = storeThreads(new URL('../../../../src/telemetry/logs/thread/main.ts', import.meta.url))
const MINUTE_MS = 60_000
const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS

/** Runs the real databases in this thread, so that simulated time waits for them. */
class Databases {
  /** Every request waits for this promise. */
  gate: Promise<void> = Promise.resolve()
  failure: StorageError | undefined
  readonly requests: string[] = []
  open = 0

  readonly openThread: OpenThread = (kind) => {
    const handle = createHandler(kind)
    this.open++
    return {
      pending: 0,
      ask: async (type, request) => {
        this.requests.push(type)
        await this.gate
        if (this.failure) throw this.failure
        try {
          return handle(type, request) as never
        } catch (error) {
          const { kind: why, message } = failureOf(error)
          throw new StorageError(why === 'damaged' ? 'P2P_STORAGE_DAMAGED' : 'P2P_STORAGE_FAILED', message)
        }
      },
      end: async () => {
        this.open--
        try {
          handle('close', null)
        } catch {
          // Nothing was opened.
        }
      },
    }
  }
}

const FULL = new StorageError('P2P_STORAGE_FULL', 'database or disk is full')

/** A coordinator's machine, whose disk persists across restarts. */
function machine(t: TestContext, nodes = ['w1', 'w2']) {
  const folder = temporaryDirectory(t, 'p2p-metrics-')
  const directory = join(folder, 'metrics')
  const clock = new SimulatedClock()
  const databases = new Databases()
  const log = new RecordingLogger()
  const membership = new StubMembership('c1')
  membership.set({ cluster: 'blue', role: 'coordinator', nodeId: 'c1' }, [])
  for (const nodeId of nodes) membership.set({ cluster: 'blue', role: 'worker', nodeId }, [])
  let reports = 0
  const open = async (openThread = databases.openThread) => {
    const metrics = new ClusterMetrics({ clock, membership })
    const histories = {
      nodes: metrics.nodeHistories,
      services: metrics.serviceHistories,
      usage: metrics.usageHistories,
      hosts: metrics.traffic.histories,
    }
    const store = new MetricStore({ clock, log, openThread, histories }, { directory })
    await store.start(new AbortController().signal)
    return { metrics, store }
  }
  /** Makes all nodes report repeatedly. */
  const report = async (metrics: ClusterMetrics, forMs: number, everyMs = MINUTE_MS): Promise<void> => {
    for (const untilMs = clock.nowMs() + forMs; clock.nowMs() < untilMs; ) {
      for (const nodeId of nodes) {
        const shown = { ...machineMetrics(), cpu_percent: reports++ % 97 }
        metrics.report(nodeId, {
          worker_id: nodeId,
          sent_at: clock.wallMs(),
          seconds: 4,
          metrics: shown,
          services: {},
          called_by: {},
        })
      }
      await clock.run(everyMs)
    }
  }
  return { clock, databases, directory, log, membership, open, report }
}

const cpu = (points: readonly HistoryPoint[] | undefined): [string, number][] =>
  (points ?? []).map(({ timestamp, cpu_percent: percent }) => [timestamp, Math.round(percent)])

test('restores weeks of history by minute and hour after a restart', async (t) => {
  const { databases, open, report } = machine(t)
  const first = await open()
  // Weeks simulate faster with the disk failing. Everything is written at the end.
  databases.failure = FULL
  await report(first.metrics, 20 * DAY_MS, 10 * MINUTE_MS)
  databases.failure = undefined
  await report(first.metrics, HOUR_MS, 4_000)
  await first.store.stop()
  const second = await open()
  for (const range of ['6h', '1d', '30d'] as const) {
    const before = cpu(await first.metrics.history('w1', range, 1_000))
    assert.ok(before.length >= 19, range)
    assert.deepEqual(cpu(await second.metrics.history('w1', range, 1_000)).slice(0, -1), before.slice(0, -1), range)
  }
  assert.equal((await second.metrics.history('w1', '15m', 100))?.length, 0, 'the finest ring is not persisted')
  await report(second.metrics, 5 * MINUTE_MS)
  assert.equal((await second.metrics.history('w1', '15m', 100))?.length, 5)
})

test('loses only the last minute when killed, and rebuilds the current hour from its minutes', async (t) => {
  const { open, report } = machine(t)
  const first = await open()
  await report(first.metrics, 2 * HOUR_MS + 30 * MINUTE_MS, 4_000)
  const second = await open()
  const minutes = async (metrics: ClusterMetrics) => cpu(await metrics.history('w2', '6h', 1_000))
  const before = await minutes(first.metrics)
  const after = await minutes(second.metrics)
  assert.ok(before.length - after.length <= 2, `${after.length} of ${before.length} minutes`)
  assert.deepEqual(after, before.slice(0, after.length))
  const hours = cpu(await second.metrics.history('w2', '7d', 100))
  assert.equal(hours.length, (await first.metrics.history('w2', '7d', 100))?.length)
})

test('stores only the rows that graphs show, in a compact file', async (t) => {
  const { databases, directory, open, report } = machine(t)
  const { metrics, store } = await open()
  await report(metrics, 3 * HOUR_MS, 10 * MINUTE_MS)
  databases.failure = FULL
  await report(metrics, 31 * DAY_MS, 10 * MINUTE_MS)
  databases.failure = undefined
  await report(metrics, HOUR_MS, 10 * MINUTE_MS)
  await store.stop()
  assert.deepEqual(readdirSync(directory), ['metrics.db'])
  const path = join(directory, 'metrics.db')
  const db = new DatabaseSync(path)
  t.after(() => db.close())
  const count = (table: string) => db.prepare(`SELECT count(*) AS rows FROM ${table}`).get()?.['rows'] as number
  assert.ok(Math.abs(count('nodes_hours') - 2 * 720) <= 4, `${count('nodes_hours')} hours`)
  assert.ok(Math.abs(count('nodes_minutes') - 2 * 144) <= 4, `${count('nodes_minutes')} minutes`)
  assert.ok(statSync(path).size < 300_000, `${statSync(path).size} bytes`)
  if (process.platform !== 'win32') assert.equal(statSync(path).mode & 0o777, 0o600)
})

test('restores the call history of services', async (t) => {
  const { clock, log, open } = machine(t, [])
  const shop = { status: 'running', version: '1.0.0', wanted: 1, running: 1, healthy: 1, restarts: 0 }
  const first = await open()
  for (let minute = 0; minute < 90; minute++) {
    const calls = minute % 2 === 0 ? { calls: 8, errors: 2, durations: [], fine_durations: [160, 8] } : undefined
    const services = { shop: { ...shop, ...(calls ?? { calls: 0, errors: 0, durations: [] }) } }
    const told = { sent_at: clock.wallMs(), seconds: 4, metrics: machineMetrics(), called_by: {} }
    first.metrics.report('c1', { ...told, worker_id: 'c1', services })
    await clock.run(MINUTE_MS)
  }
  await first.store.stop()
  const second = await open()
  const before = await first.metrics.serviceHistory('shop', '6h', 1_000)
  assert.deepEqual(
    before?.slice(0, 2).map(({ calls_per_s: calls, p99_ms: high }) => [calls, high]),
    [
      [2, 10.2],
      [0, null],
    ],
  )
  assert.deepEqual(await second.metrics.serviceHistory('shop', '6h', 1_000), before)
  assert.deepEqual(log.messages, [])
})

test('adds the usage tables to an older database, and preserves its rows', async (t) => {
  const { clock, directory, open, report } = machine(t)
  const first = await open()
  await report(first.metrics, 10 * MINUTE_MS)
  await first.store.stop()
  const db = new DatabaseSync(join(directory, 'metrics.db'))
  db.exec('DROP TABLE usage_minutes; DROP TABLE usage_hours')
  db.close()

  const second = await open()
  assert.deepEqual(
    cpu(await second.metrics.history('w1', '6h', 100)).slice(0, -1),
    cpu(await first.metrics.history('w1', '6h', 100)).slice(0, -1),
  )
  for (let restarts = 0; restarts < 5; restarts++) {
    // There is no process to measure between two starts.
    const process = restarts % 2 === 0 ? { memory_bytes: 2 ** 20 * 64, cpu_percent: 30 } : {}
    const instances = { status: 'running', version: '1.0.0', wanted: 1, running: 1, healthy: 1, restarts }
    const services = { shop: { ...instances, ...process, calls: 0, errors: 0, durations: [] } }
    const told = { sent_at: clock.wallMs(), seconds: 4, metrics: machineMetrics(), called_by: {} }
    second.metrics.report('c1', { ...told, worker_id: 'c1', services })
    await clock.run(MINUTE_MS)
  }
  await second.store.stop()
  const usage = await (await open()).metrics.serviceUsage('shop', '6h', 100)
  assert.deepEqual(
    usage.map(({ restarts, memory_bytes: memory, cpu_percent: percent }) => [restarts, memory, percent]),
    [0, 1, 2, 3, 4].map((restarts) => (restarts % 2 === 0 ? [restarts, 2 ** 26, 30] : [restarts, null, null])),
  )
})

test('logs a disk failure once, keeps the graphs intact, and writes when the disk recovers', async (t) => {
  const { databases, open, report, log } = machine(t)
  const first = await open()
  await report(first.metrics, 30 * MINUTE_MS)
  databases.failure = FULL
  await report(first.metrics, 30 * MINUTE_MS)
  assert.equal(log.messages.length, 1)
  databases.failure = undefined
  await report(first.metrics, 10 * MINUTE_MS)
  assert.equal(log.messages.length, 2)
  await first.store.stop()
  const before = cpu(await first.metrics.history('w1', '6h', 1_000))
  assert.equal(before.length, 70)
  assert.deepEqual(cpu(await (await open()).metrics.history('w1', '6h', 1_000)).slice(0, -1), before.slice(0, -1))
})

test('loses nothing after a single failed read', async (t) => {
  const { databases, open, report } = machine(t)
  const first = await open()
  await report(first.metrics, 30 * MINUTE_MS)
  await first.store.stop()
  databases.failure = new StorageError('P2P_STORAGE_FAILED', 'disk I/O error')
  const blind = await open()
  assert.equal(await blind.metrics.history('w1', '6h', 1_000), undefined)
  databases.failure = undefined
  await report(blind.metrics, 3 * MINUTE_MS)
  await blind.store.stop()
  assert.equal((await (await open()).metrics.history('w1', '6h', 1_000))?.length, 33)
})

test('moves a damaged file aside and starts a new one', async (t) => {
  const { directory, open, report } = machine(t)
  const path = join(directory, 'metrics.db')
  const first = await open()
  await report(first.metrics, 3 * MINUTE_MS)
  await first.store.stop()
  writeFileSync(path, 'no database at all, but some text that is long enough to have a header of its own'.repeat(20))
  const second = await open()
  await report(second.metrics, 10 * MINUTE_MS)
  await second.store.stop()
  assert.ok(readdirSync(directory).includes('metrics.db.damaged'))
  assert.equal((await (await open()).metrics.history('w1', '6h', 1_000))?.length, 10)
})

test('restores everything except cleared histories', async (t) => {
  const { clock, open, report } = machine(t)
  const first = await open()
  await report(first.metrics, 30 * MINUTE_MS)
  assert.equal(await first.metrics.clear('w1'), 1)
  await clock.run(1)
  await first.store.stop()
  const second = await open()
  assert.equal(await second.metrics.history('w1', '6h', 1_000), undefined)
  assert.ok(((await second.metrics.history('w2', '6h', 1_000))?.length ?? 0) >= 29)
})

test('hides nodes that left since the restart, and drops rows from a clock that was ahead', async (t) => {
  const { clock, directory, membership, open, report } = machine(t)
  const first = await open()
  await report(first.metrics, 30 * MINUTE_MS)
  await first.store.stop()
  const db = new DatabaseSync(join(directory, 'metrics.db'))
  db.prepare('INSERT INTO nodes_minutes SELECT time + ?, name, samples FROM nodes_minutes').run(1_000 * 86_400)
  db.close()
  membership.set({ cluster: 'blue', role: 'worker', nodeId: 'w1' }, [], 'left')
  const second = await open()
  assert.equal(await second.metrics.history('w1', '6h', 1_000), undefined)
  const points = (await second.metrics.history('w2', '6h', 1_000)) ?? []
  assert.ok(points.length >= 29 && points.length <= 31, `${points.length} minutes`)
  assert.ok(Date.parse(points.at(-1)?.timestamp as string) <= clock.wallMs())
})

test('reads nothing at startup or during a very short run, and preserves the stored data', async (t) => {
  const { databases, open, report } = machine(t)
  const first = await open()
  await report(first.metrics, 30 * MINUTE_MS)
  await first.store.stop()
  databases.requests.length = 0
  const short = await open()
  await report(short.metrics, 1, 1)
  await short.store.stop()
  assert.deepEqual(databases.requests, [])
  assert.equal((await (await open()).metrics.history('w1', '6h', 1_000))?.length, 30)
  assert.equal(databases.open, 0, 'the thread is held only while it is used')
})

test('makes queries wait for the restore, and appends reports received in the meantime', async (t) => {
  const { databases, open, report } = machine(t)
  const first = await open()
  await report(first.metrics, 30 * MINUTE_MS)
  await first.store.stop()
  const { promise: gate, resolve: letRead } = Promise.withResolvers<void>()
  databases.gate = gate
  const { metrics } = await open()
  const answered: string[] = []
  const answers = ['w1', 'w2'].map(async (nodeId) => {
    const points = await metrics.history(nodeId, '6h', 1_000)
    answered.push(nodeId)
    return points ?? []
  })
  await report(metrics, 2 * MINUTE_MS)
  assert.deepEqual(answered, [], 'no query sees a partial history')
  assert.equal(metrics.recent('w1', 0, 10).length, 2)
  letRead()
  for (const points of await Promise.all(answers)) assert.equal(points.length, 32)
  assert.equal((await metrics.history('w1', '15m', 10))?.length, 2)
  const reads = databases.requests.filter((type) => type === 'read').length
  await metrics.history('w1', '30d', 10)
  assert.equal(databases.requests.filter((type) => type === 'read').length, reads, 'it is read once')
})

test('shares a thread between events and metrics, and lets either close first', async (t) => {
  const { directory, open, report } = machine(t)
  const first = await open()
  await report(first.metrics, 30 * MINUTE_MS)
  await first.store.stop()
  const events = THREADS<{ open: { request: object; answer: { latest: number } } }>('events', directory)
  const path = join(directory, 'events.db')
  const opening = events.ask('open', { path })
  const { metrics, store } = await open(THREADS)
  assert.equal((await metrics.history('w1', '6h', 1_000))?.length, 30)
  assert.equal((await opening).latest, 0)
  await store.stop()
  assert.equal((await events.ask('open', { path: `${path}-2` })).latest, 0, 'the thread is still running')
  await events.end()
  await assert.rejects(events.ask('open', { path }), { code: 'P2P_STORAGE_CLOSED' })
})
