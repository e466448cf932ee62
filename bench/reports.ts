import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { readdir, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { WebSocket } from 'ws'
import type { TlsMaterial } from '../src/base/credentials.ts'
import { systemClock } from '../src/platform/index.ts'
import { createTokenIssuer } from '../src/api/coordinator/index.ts'
import type { MetricsReport } from '../src/telemetry/contract/dashboard-schemas.ts'
import {
  ClusterProblems,
  createAlerts,
  createClusterMetrics,
  createEventStore,
  createLogStore,
  createMetricsDashboardService,
  createMetricStore,
  storeThreads,
} from '../src/telemetry/coordinator/index.ts'
import { MemoryStore } from '../test/support/memory-store.ts'
import { createTestAuthority } from '../test/unit/transport/certificates.ts'
import { CLUSTER, createBenchApi, createBenchNode, needs } from './support/bench-node.ts'

/*
 * Measures the load on a coordinator when many nodes report metrics every four seconds. Each node uses its own mutual TLS channel and the real
 * call path. The coordinator stores history, evaluates alert rules and serves open dashboards. It runs in one process, and all other nodes
 * share a second one.
 *   node --conditions=source bench/reports.ts [--nodes 1000] [--seconds 30] [--services 8] [--pages 0,5]
 */

const EVERY_MS = 4_000

type Order =
  | { part: 'coordinator'; material: TlsMaterial; nodes: number; directory: string }
  | { part: 'nodes'; materials: TlsMaterial[]; port: number; services: number }

const nameOf = (index: number): string => `node-${String(index + 1).padStart(4, '0')}`
const { signal } = new AbortController()

/** Runs all nodes. Each opens a channel and then reports every four seconds, at a staggered offset. */
async function report({ materials, port, services }: Extract<Order, { part: 'nodes' }>): Promise<void> {
  let sent = 0
  let failed = 0
  const start = async (material: TlsMaterial, index: number): Promise<void> => {
    const nodeId = nameOf(index)
    const { identity, peers, membership, manager } = createBenchNode(nodeId, 'worker', material)
    membership.set(identity, [])
    for (const component of [peers, manager]) await component.start(signal)
    membership.set({ cluster: CLUSTER, role: 'coordinator', nodeId: 'c1' }, [])
    await peers.open({ nodeId: 'c1', addresses: [`127.0.0.1:${port}`] })
    const send = async (): Promise<void> => {
      const context = {
        caller: { kind: 'node', nodeId, role: 'worker' } as const,
        traceId: '0'.repeat(32),
        deadlineMs: systemClock.nowMs() + 10_000,
      }
      try {
        await manager.call('metrics_dashboard/report_metrics', reportOf(nodeId, services), context, 'c1')
        sent++
      } catch {
        failed++
      }
    }
    setTimeout(() => setInterval(() => void send(), EVERY_MS), (EVERY_MS * index) / materials.length)
  }
  // Connect a few at a time, because the coordinator cannot accept a thousand handshakes at once.
  const rest = materials.entries()
  const startRest = async (): Promise<void> => {
    for (const [index, material] of rest) await start(material, index)
  }
  await Promise.all(Array.from({ length: 8 }, startRest))
  process.on('message', () => process.send?.({ sent, failed }))
  process.send?.('ready')
}

/** Returns a typical report from a busy node. */
function reportOf(nodeId: string, services: number): MetricsReport {
  const bounds = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, null]
  const service = (): MetricsReport['services'][string] => ({
    status: 'running',
    version: '1.4.2',
    wanted: 2,
    running: 2,
    healthy: 2,
    restarts: 0,
    memory_bytes: 50_000_000 + Math.floor(Math.random() * 1_000_000),
    cpu_percent: Math.random() * 20,
    calls: 400,
    errors: 1,
    durations: bounds.map((bound) => [bound, Math.floor(Math.random() * 50)]),
  })
  const bytes = { available: 4e9, used: 4e9, total: 8e9, percent: 50 + Math.random() }
  return {
    worker_id: nodeId,
    sent_at: Date.now(),
    seconds: EVERY_MS / 1_000,
    metrics: {
      cpu_percent: Math.random() * 100,
      cpu_count: 8,
      memory: bytes,
      memory_usage_mb: 120,
      disk: { free: 5e10, used: 5e10, total: 1e11, percent: 50 + Math.random() },
      disk_io: { read_bytes: 1e9, write_bytes: 1e9, read_bytes_s: 1e5, write_bytes_s: 1e5 },
      network_io: { bytes_recv: 1e9, bytes_sent: 1e9, rx_bytes_s: 1e6 * Math.random(), tx_bytes_s: 1e6 },
      load_average: [Math.random(), 1, 1],
      process_count: 200,
      loop_lag_ms: Math.random() * 10,
      timestamp: new Date().toISOString(),
    },
    services: Object.fromEntries(Array.from({ length: services }, (_, index) => [`service_${index}`, service()])),
    called_by: Object.fromEntries(Array.from({ length: 10 }, (_, index) => [nameOf(index * 7), 40])),
    certificate: { not_before: Date.now() - 86_400_000, not_after: Date.now() + 60 * 86_400_000 },
  }
}

async function coordinate({ material, nodes, directory }: Extract<Order, { part: 'coordinator' }>): Promise<void> {
  const coordinator = createBenchNode('c1', 'coordinator', material, nodes + 256)
  const { identity, transport, peers, membership, manager } = coordinator
  membership.set(identity, [])
  for (let index = 0; index < nodes; index++) {
    membership.set({ cluster: CLUSTER, role: 'worker', nodeId: nameOf(index) }, [])
  }
  const openThread = storeThreads(new URL('../src/telemetry/logs/thread/main.ts', import.meta.url))
  const logs = createLogStore(
    { ...needs, openThread },
    { directory: join(directory, 'logs'), retentionMs: 86_400_000, bytesMax: 2 ** 30 },
  )
  const timeline = createEventStore({ ...needs, openThread }, { directory: join(directory, 'events') })
  const metrics = createClusterMetrics({ clock: systemClock, membership })
  const histories = {
    nodes: metrics.nodeHistories,
    services: metrics.serviceHistories,
    usage: metrics.usageHistories,
    hosts: metrics.hostHistories,
  }
  const metricStore = createMetricStore({ ...needs, openThread, histories }, { directory: join(directory, 'metrics') })
  const store = new MemoryStore()
  const deployments = { list: () => [], drains: () => new Map() }
  const alerts = createAlerts(
    {
      ...needs,
      store,
      membership,
      problems: new ClusterProblems({
        ...needs,
        store,
        membership,
        deployments,
        isRevoked: () => false,
        findings: () => metrics.findings(),
      }),
      logs,
      recorder: timeline,
      senders: [],
    },
    { cluster: CLUSTER },
  )
  manager.register(
    createMetricsDashboardService(
      { clock: systemClock, calls: manager, metrics, nodeId: 'c1' },
      { softwareVersion: '3.0.0' },
    ),
  )
  const tokenIssuer = createTokenIssuer({ ...needs, store }, { cluster: CLUSTER })
  const api = createBenchApi(coordinator, { logs, timeline, alerts, tokenIssuer, dashboard: metrics })
  for (const component of [transport, peers, logs, timeline, metricStore, alerts, manager, tokenIssuer, api]) {
    await component.start(signal)
  }
  await metrics.nodeHistories.restored()
  const credential = await tokenIssuer.ensureOperatorCredential(undefined)
  const { access_token: token } = await tokenIssuer.issue(credential, {
    role: 'viewer',
    record: async () => {},
    ttlS: 3_600,
  })
  const lag = monitorEventLoopDelay({ resolution: 1 })
  lag.enable()
  process.on('message', (told: string) => {
    if (told === 'begin') lag.reset()
    // Flush the completed rows, as normally happens once a minute.
    if (told === 'last') void metricStore.stop().then(() => process.send?.({}))
    if (told === 'last') return
    const { user, system } = process.cpuUsage()
    process.send?.({
      cpuS: (user + system) / 1e6,
      lagP99Ms: Math.max(0, lag.percentile(99) / 1e6 - 1),
      rssMiB: process.memoryUsage.rss() / 2 ** 20,
      heapMiB: process.memoryUsage().heapUsed / 2 ** 20,
      historyMiB: metrics.nodeHistories.bytes / 2 ** 20,
      reporting: metrics.stats().active_workers,
    })
  })
  process.send?.({ port: transport.address().port, token })
}

interface Cost {
  cpuS: number
  lagP99Ms: number
  rssMiB: number
  /** V8 heap usage, including garbage that has not been collected yet. */
  heapMiB: number
  historyMiB: number
  reporting: number
}

async function ask<T>(child: ChildProcess, question: string): Promise<T> {
  child.send(question)
  return ((await once(child, 'message')) as [T])[0]
}

/** The message that the coordinator sends when it is ready. */
interface Ready {
  port: number
  token: string
}

async function startChild(order: Order): Promise<{ child: ChildProcess; answer: unknown }> {
  const child = fork(import.meta.filename, { execArgv: process.execArgv, serialization: 'advanced' })
  child.send(order)
  const ended = once(child, 'exit').then(() => Promise.reject(new Error(`the ${order.part} process exited`)))
  ended.catch(() => {})
  return { child, answer: ((await Promise.race([once(child, 'message'), ended])) as [unknown])[0] }
}

async function bytesIn(directory: string): Promise<number> {
  const names = await readdir(directory, { recursive: true })
  const facts = await Promise.all(names.map((name) => stat(join(directory, name))))
  return facts.reduce((sum, file) => sum + (file.isFile() ? file.size : 0), 0)
}

/** Counts the node rows in the metrics database. */
function rowsIn(directory: string): number {
  const db = new DatabaseSync(join(directory, 'metrics.db'), { readOnly: true })
  const sql = 'SELECT (SELECT count(*) FROM nodes_minutes) + (SELECT count(*) FROM nodes_hours) AS rows'
  const rows = db.prepare(sql).get()?.['rows'] as number
  db.close()
  return rows
}

async function openPages(count: number, { port, token }: Ready): Promise<WebSocket[]> {
  const headers = { authorization: `Bearer ${token}` }
  const pages = Array.from(
    { length: count },
    () => new WebSocket(`wss://127.0.0.1:${port}/ws/dashboard?compact`, { headers, rejectUnauthorized: false }),
  )
  await Promise.all(pages.map((page) => once(page, 'message')))
  return pages
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      nodes: { type: 'string', default: '1000' },
      seconds: { type: 'string', default: '30' },
      services: { type: 'string', default: '8' },
      pages: { type: 'string', default: '0,5' },
    },
  })
  const nodes = Number(values.nodes)
  const seconds = Number(values.seconds)
  const directory = mkdtempSync(join(tmpdir(), 'p2p-bench-reports-'))
  const authority = await createTestAuthority()
  const material = await authority.issue({ cluster: CLUSTER, role: 'coordinator', nodeId: 'c1' })
  const materials: TlsMaterial[] = []
  for (let index = 0; index < nodes; index++) {
    materials.push(await authority.issue({ cluster: CLUSTER, role: 'worker', nodeId: nameOf(index) }))
  }
  const coordinator = await startChild({
    part: 'coordinator',
    material,
    nodes,
    directory,
  })
  const ready = coordinator.answer as Ready
  const { port } = ready
  const workers = await startChild({ part: 'nodes', materials, port, services: Number(values.services) })
  console.log(`${nodes} nodes with ${values.services} services each report every ${EVERY_MS / 1_000} s:`)
  try {
    // The first reports allocate the histories, so wait for the steady state.
    await pause(2 * EVERY_MS)
    for (const count of values.pages.split(',').map(Number)) {
      const pages = await openPages(count, ready)
      const before = await ask<Cost>(coordinator.child, 'begin')
      const sent = await ask<{ sent: number; failed: number }>(workers.child, '')
      await pause(seconds * 1_000)
      const after = await ask<Cost>(coordinator.child, 'end')
      const now = await ask<{ sent: number; failed: number }>(workers.child, '')
      const reports = now.sent - sent.sent
      const cpuS = after.cpuS - before.cpuS
      console.log(
        `${count} dashboards open, ${seconds} s: ${reports} reports, ${now.failed - sent.failed} failed, ${after.reporting} nodes reporting; coordinator ${((cpuS / seconds) * 100).toFixed(0)} % of a core (${((cpuS / reports) * 1e6).toFixed(0)} µs per report), event loop delay p99 ${after.lagP99Ms.toFixed(1)} ms, ${after.rssMiB.toFixed(0)} MiB of which heap ${after.heapMiB.toFixed(0)}, histories ${after.historyMiB.toFixed(1)}`,
      )
      for (const page of pages) page.terminate()
    }
    await ask(coordinator.child, 'last')
    const metricBytes = await bytesIn(join(directory, 'metrics'))
    const minutes = Math.max(1, rowsIn(join(directory, 'metrics')))
    const perDay = (metricBytes / minutes) * nodes * (24 * 60 + 24)
    console.log(
      `disk: ${(metricBytes / minutes).toFixed(0)} bytes per row, ${(perDay / 2 ** 20).toFixed(1)} MiB per day; minutes are retained for 24 hours and hours for 30 days`,
    )
  } finally {
    for (const { child } of [workers, coordinator]) {
      child.kill()
      await once(child, 'exit')
    }
    rmSync(directory, { recursive: true, force: true })
  }
}

if (process.send) {
  process.once('message', (order: Order) => {
    if (order.part === 'coordinator') void coordinate(order)
    else void report(order)
  })
} else await main()
