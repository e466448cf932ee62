import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join, resolve } from 'node:path'
import { stubStates, type StubCluster } from './dashboard-states.ts'
import { type WebSocket, WebSocketServer } from 'ws'
import { systemFiles } from '../../../src/platform/index.ts'
import { readDashboardFile } from '../../../src/api/dashboard/dashboard-files.ts'
import { DASHBOARD_POLICY } from '../../../src/api/dashboard/dashboard-page-routes.ts'
import {
  CONNECTED,
  NODE_CHECK,
  ZONES,
  PROJECT,
  PROJECT_LINES,
  PROJECT_ROUTES,
  SITES,
  restorePlan,
  STAGING,
} from './dashboard-project.ts'
import { taskResponse } from './dashboard-tasks.ts'
import type { Cleanup } from './node-process.ts'
import type { ApiGateway, ApiHost, WhyAnswer } from '../../../src/api/types.ts'

const assetsDirectory = resolve(import.meta.dirname, '../../../dist/assets')

/** Options for the cluster that the stub simulates. */
export interface StubOptions {
  /** If false, WebSocket upgrades are refused, as on a node without WebSocket support. */
  hasSocket: boolean
  /** If false, there are no session routes, and an operator credential is exchanged for a token. */
  hasSessions: boolean
  /** If false, alerts and events are not pushed, so the page has to poll. */
  pushes: boolean
  role: 'viewer' | 'operator' | 'admin'
  /** Log lines that exist when the page opens. */
  lines: StubLine[]
  /** If true, there are no problems, running rollouts or pending nodes. */
  isCalm: boolean
  /** If false, the payments alert is neither acknowledged nor silenced. */
  isTaken: boolean
  /** Number of additional services, some with long names. */
  services: number
  /** If true, there is also a project, and some services have backups. */
  hasProject: boolean
}

export interface StubLine {
  timestamp: string
  node_id: string
  level: string
  logger_name: string
  message: string
  fields?: Record<string, unknown>
  trace_id?: string
  seq: number
}

interface StubEvent {
  id: string
  time: string
  kind: string
  severity: string
  title: string
}

/** A stub coordinator whose data covers every cluster state that the dashboard shows. Serves plain HTTP on loopback. */
export interface DashboardStub {
  url: string
  /** Mutating requests received so far: `POST /api/… {body}`. */
  acts: string[]
  /** WebSocket subscriptions received from the page, oldest first. */
  subscriptions: Record<string, unknown>[]
  /** Returns the most recently uploaded bundle. */
  uploaded: () => Buffer | undefined
  /** Replaces the response of a GET route. */
  respond: (path: string, body: object) => void
  /** Sends a message to every connected page. */
  push: (message: object) => void
  /** Drops every WebSocket and rejects all requests until `recover` is called. */
  fail: () => void
  recover: () => void
}

/** Credentials that the stub accepts. */
export const STUB_CREDENTIAL = 'P2PO1-stub'
export const STUB_LINK = 'one-time'
export const STUB_INVITATION = 'welcome'
/** The user ada needs only the password; grace also needs the code. */
export const STUB_PASSWORD = 'correct horse battery staple'
export const STUB_CODE = '123456'

const NOW_MS = Date.now()
const ago = (s: number): string => new Date(NOW_MS - s * 1000).toISOString()

const GIB = 2 ** 30
const HOSTILE = '<img src=x onerror="window.wasRun=true">'

/** A service name that a deployment would reject, but that a forged node record could contain. */
export const HOSTILE_SERVICE = HOSTILE

type Health = [version: string, status: string, description: string]
const served = (services: Record<string, Health>) =>
  Object.fromEntries(
    Object.entries(services).map(([name, [version, status, description]]) => [
      name,
      { version, status, description, methods: ['list'] },
    ]),
  )

const SYSTEM: Health = ['3.0.0', 'healthy', 'Node information and health']
const LOGS: Health = ['3.0.0', 'healthy', 'Node logs']
const SHOP: Health = ['2.4.1', 'healthy', 'Orders and carts of the web shop']
const SEARCH: Health = ['1.12.0', 'healthy', 'Finds products']

function node(index: number, name: string, status: string, services: Record<string, Health>) {
  return {
    node_id: name,
    address: `10.20.0.${10 + index}`,
    port: 8002,
    role: name.startsWith('coordinator') ? 'coordinator' : 'worker',
    status,
    services: served({ system: SYSTEM, log_collector: LOGS, ...services }),
    addresses: [`10.20.0.${10 + index}`, `fd00::${10 + index}`],
    last_seen: status === 'alive' ? ago(0) : ago(95),
    metadata: {
      started_at: ago(86_400 * (index + 1)),
      version: '3.0.0',
      cpus: 8,
      memory_bytes: 32 * GIB,
      labels: index % 2 === 0 ? { rack: 'a', disk: 'ssd' } : { rack: 'b' },
    },
  }
}

type Node = ReturnType<typeof node>
const NODES: Node[] = [
  node(0, 'coordinator-1', 'alive', { inventory: ['1.3.0', 'healthy', 'Stock of all warehouses'] }),
  node(1, 'worker-berlin-1', 'alive', { shop: SHOP, search: SEARCH }),
  node(2, 'worker-berlin-2', 'alive', { shop: SHOP, search: SEARCH, [HOSTILE]: ['0.0.1', 'healthy', HOSTILE] }),
  node(3, 'worker-oslo-1', 'suspected', { shop: SHOP, payments: ['5.0.2', 'failing', 'Processes card payments'] }),
  node(4, 'worker-oslo-2', 'alive', { shop: SHOP, search: SEARCH }),
  node(5, 'worker-lisbon-1', 'dead', { search: SEARCH }),
]

/** Per-node service stats: resource usage and restart counts. */
function nodeServices({ node_id: nodeId, services }: (typeof NODES)[number]) {
  return Object.fromEntries(
    Object.entries(services).map(([name, { version, status }]) => {
      const isProgram = name !== 'system' && name !== 'log_collector'
      const isIll = status === 'failing'
      const told = {
        version,
        status: isIll ? 'error' : 'running',
        wanted: 1,
        running: 1,
        healthy: isIll ? 0 : 1,
        restarts: isIll ? 14 : 0,
        ...(isIll && { reason: REFUSED, next_start: ago(-20) }),
        ...(isProgram && { memory_bytes: (90 + nodeId.length * 7) * 2 ** 20, cpu_percent: nodeId.length / 2 }),
      }
      return [name, told]
    }),
  )
}
const REFUSED = 'Error: connect ECONNREFUSED 10.20.0.40:5432'

/** A deterministic curve, which keeps screenshots reproducible. */
const wave = (index: number, at: number, base: number, swing: number): number =>
  Math.max(0.5, base + swing * (Math.sin(at / 9 + index) + 0.45 * Math.sin(at / 2.3 + index * 2)))

function historyOf(index: number, points: number, seconds: number) {
  return Array.from({ length: points }, (_, at) => ({
    timestamp: ago((points - 1 - at) * seconds),
    cpu_percent: wave(index, at, 24 + index * 6, 9),
    memory_percent: wave(index, at / 4, 46 + index * 4, 3),
    disk_percent: 38 + index * 4 + at / points,
    network_rx_bytes_s: wave(index, at, 8, 4) * 2 ** 20,
    network_tx_bytes_s: wave(index + 2, at, 5, 2) * 2 ** 20,
    load_1: wave(index, at, 1.9, 0.6),
    loop_lag_ms: wave(index, at, 3, 1.5),
  }))
}

function usageOf(index: number, points: number, seconds: number) {
  return Array.from({ length: points }, (_, at) => ({
    timestamp: ago((points - 1 - at) * seconds),
    cpu_percent: wave(index, at, 12 + index, 5),
    memory_bytes: wave(index, at / 4, 180 + index * 20, 8) * 2 ** 20,
    // A failing service started crashing a while ago.
    restarts: SERVICES[index]?.healthy === 0 ? Math.max(0, Math.floor((at - points * 0.52) / 7)) : 0,
  }))
}

/** Includes an error spike and a period without calls. */
function callsOf(index: number, points: number, seconds: number) {
  const { calls_per_s: rate, p50_ms: median, p99_ms: high } = SERVICES[index] as (typeof SERVICES)[number]
  return Array.from({ length: points }, (_, at) => {
    const isIdle = at > points * 0.3 && at < points * 0.36
    const isBad = at > points * 0.7 && at < points * 0.8
    const calls = isIdle ? 0 : wave(index, at, rate, rate / 5)
    return {
      timestamp: ago((points - 1 - at) * seconds),
      calls_per_s: calls,
      errors_per_s: isBad ? calls * 0.3 : 0,
      p50_ms: isIdle ? null : wave(index, at, median ?? 2, (median ?? 2) / 5),
      p99_ms: isIdle ? null : wave(index, at, (high ?? 9) * (isBad ? 4 : 1), (high ?? 9) / 4),
    }
  })
}

function metricsOf(index: number) {
  const { cpu_percent, memory_percent, disk_percent, load_1 } = historyOf(index, 100, 4).at(-1) as ReturnType<
    typeof historyOf
  >[number]
  const used = (32 * GIB * memory_percent) / 100
  return {
    cpu_percent,
    cpu_count: 8,
    memory: { percent: memory_percent, available: 32 * GIB - used, used, total: 32 * GIB },
    disk: { percent: disk_percent, free: 300 * GIB, used: 200 * GIB, total: 500 * GIB },
    load_average: [load_1, load_1 * 0.9, load_1 * 0.8],
    process_count: 212,
    timestamp: ago(0),
  }
}

const figures = (calls: number, errors: number, p50: number, p99: number) => ({
  calls_per_s: calls,
  error_ratio: errors,
  p50_ms: p50,
  p99_ms: p99,
})
const ALL = NODES.map(({ node_id }) => node_id)
const SERVICES = [
  {
    name: 'inventory',
    wanted: 1,
    running: 1,
    healthy: 1,
    versions: ['1.3.0'],
    nodes: ALL.slice(0, 1),
    ...figures(3.2, 0, 1.8, 9.4),
  },
  {
    name: 'log_collector',
    wanted: 6,
    running: 5,
    healthy: 5,
    versions: ['3.0.0'],
    nodes: ALL,
    ...figures(0.3, 0, 0.9, 2),
  },
  {
    name: 'payments',
    wanted: 1,
    running: 1,
    healthy: 0,
    versions: ['5.0.2'],
    nodes: ['worker-oslo-1'],
    ...figures(0.8, 0.31, 84, 1900),
  },
  {
    name: 'search',
    wanted: 4,
    running: 3,
    healthy: 3,
    versions: ['1.12.0'],
    nodes: ALL.slice(1, 5),
    ...figures(212, 0.001, 6.1, 44),
  },
  {
    name: 'shop',
    wanted: 4,
    running: 4,
    healthy: 4,
    versions: ['2.4.1', '2.5.0'],
    nodes: ALL.slice(1, 5),
    ...figures(1840, 0, 3.4, 21),
  },
  {
    name: 'reports',
    wanted: 0,
    running: 0,
    healthy: 0,
    versions: ['0.9.0'],
    nodes: [],
    calls_per_s: 0,
    error_ratio: 0,
    p50_ms: null,
    p99_ms: null,
  },
  {
    name: HOSTILE,
    wanted: 1,
    running: 1,
    healthy: 1,
    versions: ['0.0.1'],
    nodes: ['worker-berlin-2'],
    ...figures(0, 0, 0, 0),
  },
]

const SUBJECTS = ['catalogue', 'customer', 'invoice', 'order-fulfilment-tracking', 'stock', 'supplier-contract']
const TASKS = ['api', 'cleaner', 'importer', 'indexer', 'sync-eu-north', 'webhook-relay']

/** Ordinary services with realistic names. */
function manyServices(count: number) {
  return Array.from({ length: count }, (_, index) => {
    const name = `${SUBJECTS[index % 6]}-${TASKS[Math.floor(index / 6) % 6]}${index < 36 ? '' : `-${Math.floor(index / 36)}`}`
    const wanted = index % 29 === 7 ? 0 : 1 + (index % 4)
    return {
      name,
      wanted,
      running: wanted,
      healthy: wanted,
      nodes: ALL.slice(1, 1 + wanted),
      versions: [`${index % 7}.${(index * 5) % 31}.${index % 10}`],
      ...figures((index * 37) % 61, index % 23 === 3 ? 0.003 : 0, 2, 4 + ((index * 13) % 200)),
    }
  })
}

const CALLS = [
  { from: 'worker-berlin-1', to: 'worker-berlin-2', calls_per_s: 212 },
  { from: 'worker-berlin-2', to: 'worker-oslo-2', calls_per_s: 1_340 },
  { from: 'worker-oslo-2', to: 'worker-berlin-1', calls_per_s: 87 },
  { from: 'worker-berlin-1', to: 'coordinator-1', calls_per_s: 3.2 },
  { from: 'worker-berlin-2', to: 'worker-oslo-1', calls_per_s: 0.8 },
  { from: 'worker-oslo-2', to: 'worker-berlin-2', calls_per_s: 410 },
]

export const ALERTS = [
  {
    id: 'node/worker-lisbon-1',
    rule: 'node',
    state: 'firing',
    severity: 'error',
    title: 'Node worker-lisbon-1 is not responding',
    brief: 'is not responding',
    detail: 'No other node can reach it.',
    node_id: 'worker-lisbon-1',
    remedy: 'Check that the machine is running and connected; the node rejoins automatically.',
    since: ago(95),
    fired_at: ago(85),
    is_flapping: false,
  },
  {
    id: 'service/payments',
    rule: 'service',
    state: 'firing',
    severity: 'error',
    title: 'Service payments is failing on worker-oslo-1',
    brief: 'is failing',
    detail: 'connect ECONNREFUSED 10.20.0.40:5432',
    service: 'payments',
    remedy: 'Check its logs from that time. Restart it, or roll it back if it was just deployed.',
    since: ago(420),
    fired_at: ago(405),
    is_flapping: true,
    acknowledged: { by: 'person:grace', at: ago(300), note: 'on my way' },
    silenced_until: ago(-3_600),
  },
  {
    id: 'disk/worker-madrid-2',
    rule: 'disk',
    state: 'resolved',
    severity: 'warning',
    title: 'The disk of worker-madrid-2 is 91 % full',
    brief: 'disk is 91 % full',
    detail: '',
    node_id: 'worker-madrid-2',
    since: ago(9_000),
    fired_at: ago(8_800),
    resolved_at: ago(4_000),
    is_flapping: false,
  },
]
export const SILENCES = [
  { id: '3f0a9c21b7d4', alert_id: 'service/payments', until: ago(-3_600), by: 'person:grace', reason: 'new database' },
]
export const TARGETS = [
  { name: 'webhook hooks.example.org', waiting: 0, lost: 0, last_sent: ago(85) },
  { name: 'e-mail mail.example.org', waiting: 2, lost: 0, failure: 'connect ECONNREFUSED 10.20.0.9:587' },
]
const WHY_SHOP = {
  kind: 'service',
  name: 'shop',
  state: 'degraded',
  problems: [],
  summary: 'shop: 4 of 5 instances are healthy. The problem began 2 minutes after this event: ada deployed shop 2.5.0.',
  cause: { what: 'out-of-memory', text: 'On worker-oslo-1: killed: out of memory.', since: ago(240) },
  before: [
    {
      id: '2',
      time: ago(240),
      kind: 'health',
      severity: 'error',
      title: 'shop failed and will not be restarted on worker-oslo-1',
      service: 'shop',
    },
    { id: '1', time: ago(360), kind: 'deploy', severity: 'info', title: 'ada deployed shop 2.5.0', service: 'shop' },
  ],
  logs: [
    {
      timestamp: ago(241),
      node_id: 'worker-oslo-1',
      level: 'ERROR',
      logger_name: 'shop',
      message: 'heap out of memory',
    },
  ],
  parts: {
    symptom: 'On worker-oslo-1: killed: out of memory.',
    evidence: [],
    next_step: 'Raise limits.memoryMb in manifest.json and redeploy.',
  },
  remedy: 'Raise limits.memoryMb in manifest.json and redeploy.',
}
const WHY_PAYMENTS = {
  kind: 'service',
  name: 'payments',
  state: 'down',
  problems: [],
  summary: 'payments: 0 of 1 instances are healthy, 1 is not healthy (on worker-oslo-1).',
  cause: {
    code: 'exit',
    what: 'exit',
    text: `On worker-oslo-1: ${REFUSED}`,
    instance: { node_id: 'worker-oslo-1', reason: REFUSED },
    since: ago(420),
  },
  before: [],
  logs: ['retrying 3 refunds', REFUSED].map((message, index) => ({
    timestamp: ago(20 - index),
    node_id: 'worker-oslo-1',
    level: 'ERROR',
    logger_name: 'Service.payments',
    message,
  })),
  remedy: 'Read the latest logs: p2p logs payments',
}
/** Builds one of the coordinator's grouped problems. */
export function stubProblem(kind: 'node' | 'service', name: string, note: string, seconds: number, more: object = {}) {
  const id = `${kind}/${name}`
  return {
    id,
    ids: [id],
    cause: kind === 'node' ? 'node-down' : 'exit',
    subject: { kind, name },
    ...(kind === 'node'
      ? { node_id: name, services: [], nodes: [name] }
      : { service: name, services: [name], nodes: [] }),
    hosts: [],
    impact: kind === 'node' ? 'indirect' : 'service-down',
    severity: 'error',
    title: `${name} ${note}`,
    headline: `${name} ${note}`,
    note,
    is_restarting: false,
    detail: 'No other node can reach it.',
    remedy: `Find the cause: p2p why ${name}`,
    since: ago(seconds),
    ...more,
  }
}
const PROBLEMS = [
  stubProblem('service', 'payments', 'is down', 420, { detail: REFUSED, nodes: ['worker-oslo-1'] }),
  stubProblem('node', 'worker-lisbon-1', 'is not responding', 95, { services: ['search'] }),
  stubProblem('node', 'worker-oslo-1', 'may be down', 6, { cause: 'node-suspect', severity: 'warning' }),
]

const WORDS = [
  ['INFO', 'Service.shop', 'order 48213 placed, 3 items, 129.90 EUR'],
  ['INFO', 'Gossip', 'push-pull with coordinator-1 in 4 ms'],
  ['INFO', 'Service.search', 'index of 48,112 products refreshed in 212 ms'],
  ['WARNING', 'Gossip', 'worker-oslo-1 did not respond to a probe; trying indirect probes'],
  ['INFO', 'Http', 'GET /services 200 in 2 ms'],
  ['ERROR', 'Service.payments', 'connect ECONNREFUSED 10.20.0.40:5432'],
  ['INFO', 'Renewal', 'certificate is valid for another 16 h'],
] as const

/** Generates typical log lines with a few errors, oldest first and ending at the current time. */
export function stubLines(count: number): StubLine[] {
  return Array.from({ length: count }, (_, index) => {
    const [level, logger, message] = WORDS[(index * 5 + (index >> 3)) % WORDS.length] as (typeof WORDS)[number]
    const nodeIndex = (index * 7) % 5
    return {
      timestamp: new Date(NOW_MS - (count - index) * 130).toISOString(),
      node_id: ALL[nodeIndex] as string,
      level,
      logger_name: logger,
      message,
      fields: { took_ms: index % 40 },
      ...(level === 'ERROR' && { trace_id: 'c0ffee'.repeat(5) + String(10 + (index % 90)) }),
      seq: index + 1,
    }
  })
}

const DAY_MS = 86_400_000
const PENDING = {
  request_id: 'r-1',
  node_id: 'worker-madrid-1',
  role: 'worker',
  fingerprint: '4f1c9a07b2d3e8566a90cf1122aa87ee0b4d5c6f7081929394a5b6c7d8e9f012',
  remote_address: '10.20.4.7',
  ip_addresses: ['10.20.4.7'],
  dns_names: ['worker-madrid-1'],
  requested_at_ms: NOW_MS - 40_000,
}

const user = (name: string, role: string, rest: object) => ({
  name,
  role,
  created_at_ms: NOW_MS - 40 * DAY_MS,
  created_by: 'person:operator',
  has_password: true,
  has_code: false,
  passkeys: 0,
  sessions: 0,
  ...rest,
})
const USERS = [
  user('ada', 'admin', { has_code: true, sessions: 2 }),
  user('grace@example.org', 'operator', { sessions: 1 }),
  user('linus', 'viewer', {}),
  user('margaret', 'operator', { has_password: false, invitation_ends_ms: NOW_MS + 2 * DAY_MS }),
]
const RECOVERY = Array.from({ length: 10 }, (_, index) => `aaaa-bbbb-cccc-ddd${'abcdefghij'[index]}`)
const userSession = (id: string, kind: string, from: string, hours: number) => ({
  id,
  kind,
  from,
  created_at_ms: NOW_MS - hours * 3_600_000,
  ends_at_ms: NOW_MS + (12 - hours) * 3_600_000,
  is_current: id === 's-1',
})
const ACCOUNT = {
  name: 'ada',
  role: 'admin',
  is_user: true,
  has_code: false,
  passkeys: [
    {
      id: 'pk-1',
      label: 'Laptop',
      host: 'harbour.example.org',
      created_at_ms: NOW_MS - 9 * DAY_MS,
      used_at_ms: NOW_MS - 7_200_000,
    },
  ],
  sessions: [userSession('s-1', 'browser', '10.20.7.31', 1), userSession('s-2', 'program', '10.20.7.31', 5)],
}

const deployment = (generation: number, version: string, secondsAgo: number, reason: string) => ({
  service: 'shop',
  generation,
  artifact: generation === 7 ? 'b'.repeat(64) : 'a'.repeat(64),
  version,
  count: 4,
  is_stopped: false,
  by: 'operator',
  at_ms: NOW_MS - secondsAgo * 1000,
  reason,
  config: { page_size: generation === 7 ? 50 : 20, currency: 'EUR' },
  env_names: ['LOG_LEVEL'],
  secrets: { card_key: 'shop-card-key' },
  granted: { net: true, child_process: false, read: [], write: [] },
  placement: { labels: { disk: 'ssd' } },
  reserve: { memory_mb: 256, cpus: 0 },
})
const SHOP_STATUS = {
  deployment: deployment(7, '2.5.0', 50, 'faster cart'),
  healthy: 4,
  running: 4,
  wanted: 4,
  instances: ALL.slice(1, 5).map((nodeId, index) => ({
    node_id: nodeId,
    id: `shop-${index}`,
    version: index < 1 ? '2.5.0' : '2.4.1',
    generation: index < 1 ? 7 : 6,
    state: 'running',
    health: 'healthy',
    restarts: index === 3 ? 2 : 0,
  })),
  rollout: {
    generation: 7,
    from_version: '2.4.1',
    to_version: '2.5.0',
    state: 'running',
    done: 1,
    wanted: 4,
    started_at_ms: NOW_MS - 50_000,
    nodes: ALL.slice(1, 5).map((nodeId, index) => ({
      node_id: nodeId,
      state: ['done', 'starting', 'waiting', 'waiting'][index],
    })),
  },
  problems: [],
}

const PAYMENTS_STATUS = {
  ...SHOP_STATUS,
  deployment: {
    ...deployment(3, '5.0.2', 660, 'new bank'),
    config: { ledger_port: 5433 },
    service: 'payments',
    artifact: 'c'.repeat(64),
    count: 1,
    by: 'person:grace',
  },
  data: { node_ids: ['worker-oslo-1'] },
  healthy: 0,
  running: 1,
  wanted: 1,
  instances: [
    {
      node_id: 'worker-oslo-1',
      id: 'payments#1',
      version: '5.0.2',
      generation: 3,
      state: 'backoff',
      health: 'failing',
      restarts: 14,
      reason: REFUSED,
    },
  ],
  rollout: { generation: 3, from_version: '5.0.1', to_version: '5.0.2', state: 'succeeded', done: 1, wanted: 1 },
}
const PAYMENTS_HISTORY = [
  { deployment: PAYMENTS_STATUS.deployment, state: 'succeeded' },
  {
    deployment: {
      ...PAYMENTS_STATUS.deployment,
      generation: 2,
      version: '5.0.1',
      artifact: 'f'.repeat(64),
      at_ms: NOW_MS - 800_000_000,
      reason: 'refunds in francs',
      config: { ledger_port: 5432 },
    },
    state: 'succeeded',
  },
]
const LEDGER_STATUS = {
  ...PAYMENTS_STATUS,
  deployment: { ...PAYMENTS_STATUS.deployment, service: 'ledger', generation: 1, version: '0.1.0', reason: '' },
  wanted: 0,
  running: 0,
  instances: [],
  rollout: {
    generation: 1,
    to_version: '0.1.0',
    state: 'failed',
    reason: 'worker-oslo-2: exited with code 1: Cannot find module "./books.js" (main.js:1:1)',
    done: 0,
    wanted: 1,
  },
}
const artifact = (service: string, version: string, digit: string, secondsAgo: number, kib: number) => ({
  digest: digit.repeat(64),
  size_bytes: kib * 1_024,
  service,
  version,
  asks: version === '5.1.0' ? ['net', 'write=/var/lib/payments'] : [],
  stored_at_ms: NOW_MS - secondsAgo * 1_000,
})
const ARTIFACTS = [
  artifact('shop', '2.5.0', 'b', 55, 412),
  artifact('payments', '5.1.0', 'e', 4_000, 97),
  artifact('payments', '5.0.2', 'c', 86_400, 96),
  artifact('shop', '2.4.1', 'a', 90_000, 408),
  artifact('reports', '0.9.0', 'd', 400_000, 1_730),
]
const PLAN = {
  service: 'shop',
  from_version: '2.5.0',
  to_version: '2.4.1',
  changes: [{ path: 'version', from: '2.5.0', to: '2.4.1' }],
  nodes: ALL.slice(1, 5).map((nodeId) => ({ node_id: nodeId, from: 1, to: 1, replaces: true })),
  incompatible: [],
  refusals: [],
  warnings: [],
}

/** A new bundle of payments is refused until its permissions are granted. */
function planFor(pathname: string, body: string): object {
  if (pathname === '/api/restores/plan') return restorePlan(JSON.parse(body))
  if (!pathname.includes('/payments/') || body.includes('"granted"')) return PLAN
  const grant = ['net', 'write=/var/lib/payments']
  return { ...PLAN, refusals: [{ code: 'P2P_DEPLOY_REFUSED', message: 'permissions are not granted', grant }] }
}

function rollback(service: string, from: [number, string], to: [number, string], fields: object): object {
  const [current, target] = [from, to].map(([generation, version]) => ({ generation, version }))
  const summary = `Roll back ${service} to generation ${to[0]} (${to[1]})`
  return { service, current, target, summary, restored: [], notes: [], refusals: [], fingerprint: 'f', ...fields }
}

const STRING = { type: 'string' }
const SHOP_DETAILS = {
  status: 'running',
  health: 'healthy',
  info: { name: 'shop', version: '2.4.1', description: 'Orders and carts', metadata: { failure: null } },
  method_details: [
    {
      name: 'list_orders',
      description: 'Orders, newest first',
      params: {
        type: 'object',
        properties: {
          customer: { ...STRING, description: 'Filter by customer' },
          state: { enum: ['open', 'paid', 'sent'] },
          limit: { type: 'integer', default: 20, minimum: 1 },
          with_items: { type: 'boolean' },
          between: { type: 'object' },
        },
        required: ['customer'],
      },
      result: null,
      required_role: 'viewer',
    },
    { name: 'cancel_all', description: 'Cancels every order', params: null, result: null, required_role: 'admin' },
  ],
}

const EVENTS = [
  ['info', 'deploy', 'shop 2.5.0 is deployed', 50, { service: 'shop', detail: 'by operator: faster cart' }],
  ['error', 'member', 'worker-lisbon-1 stopped responding', 95, { node_id: 'worker-lisbon-1' }],
  ['error', 'health', 'payments is failing', 420, { service: 'payments', node_id: 'worker-oslo-1' }],
  ['info', 'certificate', 'The certificate of worker-berlin-2 was renewed', 3_600, { node_id: 'worker-berlin-2' }],
  ['info', 'person', 'operator approved worker-oslo-2', 7_200, { node_id: 'worker-oslo-2' }],
  ['warning', 'member', HOSTILE, 9_000, {}],
] as const

/** A root certificate like those that a cluster creates. Its private key was discarded. */
const STUB_ROOT_PEM = `-----BEGIN CERTIFICATE-----
MIIBiTCCAS+gAwIBAgIUeCqVeF//R2fR8U8j8GhnczKjuPEwCgYIKoZIzj0EAwIw
GzEZMBcGA1UEAxMQUDJQIENvcmUgcm9vdCBDQTAeFw0yNjExMjMxMzQxMzFaFw0z
NjExMjAxMzQ2MzFaMBsxGTAXBgNVBAMTEFAyUCBDb3JlIHJvb3QgQ0EwWTATBgcq
hkjOPQIBBggqhkjOPQMBBwNCAATOBABaUOLqNF49rGbGfNJmgH9In6YtniU4+JM6
ivjyJvRe/KKcMDgz0DkcUQAFvI624uUWbgtUknDlfeO+cmLao1EwTzASBgNVHRMB
Af8ECDAGAQH/AgEBMA4GA1UdDwEB/wQEAwIBBjApBgNVHQ4EIgQg8l4yZluxeBB7
ctoHfSZMIdQd0T5xqHmXFOY9hFY3WGgwCgYIKoZIzj0EAwIDSAAwRQIhANLYQrek
K448qyXc0T42nkmx/RD1V94Nb4kEZaZKFC5gAiBG3PKgv3TM5hQRg+isPoCYC+NC
n9G4KHlld8RqD1H7cw==
-----END CERTIFICATE-----
`

const certificate = (nodeId: string, index: number) => ({
  serial: `5b${index}d0c19a7e4f2063c1`,
  node_id: nodeId,
  role: nodeId.startsWith('coordinator') ? 'coordinator' : 'worker',
  not_before_ms: NOW_MS - (index === 4 ? 0.95 : 0.3) * DAY_MS,
  not_after_ms: NOW_MS + (index === 4 ? 0.05 : 0.7) * DAY_MS,
  ...(index === 5 && { revoked_at_ms: NOW_MS - 60_000 }),
})

const WORKING = { certificate: { ends_at_ms: NOW_MS + 61 * DAY_MS, is_public: true }, state: 'well' } as const
const SET = { by: 'person:grace', set_at_ms: NOW_MS - 40 * DAY_MS }

/** Sample hosts: one whose service is down, one that is waiting for DNS, and several healthy ones. */
const HOSTS: ApiHost[] = [
  {
    ...WORKING,
    ...SET,
    host: 'pay.harbour.example',
    service: 'payments',
    state: 'down',
    trouble: {
      what: 'instance',
      text: 'No instance of payments is running.',
      remedy: 'Find the cause: p2p why payments',
    },
    requests_per_s: 3.2,
    error_ratio: 1,
    p50_ms: 10_000,
    p99_ms: 10_004,
  },
  {
    ...WORKING,
    ...SET,
    host: 'harbour.example',
    service: 'shop',
    requests_per_s: 41,
    error_ratio: 0.002,
    p50_ms: 18,
    p99_ms: 140,
  },
  {
    ...SET,
    host: 'harbour.example/guides/for-those-who-arrive-by-ship',
    service: 'search',
    state: 'degraded',
    certificate: { is_public: false, problem: 'waiting for DNS: the hostname does not resolve yet' },
    trouble: {
      what: 'certificate',
      text: 'No publicly trusted certificate yet: waiting for DNS: the hostname does not resolve yet',
      remedy: 'p2p hosts check harbour.example/guides/for-those-who-arrive-by-ship',
    },
    requests_per_s: 0,
    error_ratio: 0,
    p50_ms: null,
    p99_ms: null,
  },
  {
    ...WORKING,
    ...SET,
    host: 'www.harbour.example',
    redirect: 'https://harbour.example',
    requests_per_s: 0.4,
    error_ratio: 0,
    p50_ms: 1,
    p99_ms: 2,
  },
  {
    ...WORKING,
    ...SET,
    host: 'staff.harbour.example',
    service: 'search',
    state: 'paused',
    is_paused: true,
    login: 'viewer',
    requests_per_s: 0,
    error_ratio: 0,
    p50_ms: null,
    p99_ms: null,
  },
]
const GATEWAYS: ApiGateway[] = [
  { node_id: 'worker-madrid-1', http_port: 80, https_port: 443, trusted_proxies: [] },
  {
    node_id: 'worker-lisbon-1',
    http_port: 80,
    https_port: 443,
    trusted_proxies: [],
    problem: 'Its node is offline',
  },
]
const WHY_HOST: WhyAnswer = {
  kind: 'host',
  name: 'pay.harbour.example',
  state: 'down',
  summary: 'pay.harbour.example is not responding.',
  cause: {
    code: 'exit',
    what: 'exit',
    text: 'payments: 0 of 2 instances are healthy. Connection refused by 10.20.0.40:5432.',
  },
  problems: [],
  before: [],
  logs: [
    {
      timestamp: ago(12),
      node_id: 'worker-madrid-1',
      level: 'WARNING',
      logger_name: 'Requests',
      message: 'POST /refunds: No instance of payments is accepting requests',
    },
  ],
  remedy: 'Read the latest logs: p2p logs --logger Service.payments',
}

/** The GET routes. Any other request is recorded as an action and returns an empty object. */
function answersOf(options: StubOptions): Record<string, unknown> {
  return {
    '/cluster/nodes': { nodes: NODES },
    '/api/status': {
      node_id: 'coordinator-1',
      cluster: 'harbour',
      version: '3.0.0',
      role: 'coordinator',
      problems: PROBLEMS,
    },
    '/api/deployments': { deployments: [LEDGER_STATUS, PAYMENTS_STATUS, SHOP_STATUS] },
    '/api/artifacts': { artifacts: ARTIFACTS },
    '/api/projects': { projects: [] },
    '/api/outdated': { items: [] },
    '/api/proposals': { proposals: [] },
    '/api/repos': { repositories: [] },
    '/api/templates': { templates: [] },
    '/api/previews': { previews: [], settings: [] },
    '/api/operations': { operations: [] },
    '/api/backups': { directories: [] },
    '/api/data-safety': { data: [] },
    '/api/ca/rotation': { rotation: null },
    '/api/nodes/banned': {
      banned: [
        {
          node_id: 'worker-porto-9',
          reason: 'machine was stolen',
          key_fingerprints: [],
          banned_at_ms: NOW_MS - DAY_MS,
        },
      ],
    },
    '/api/deployments/shop': SHOP_STATUS,
    '/api/deployments/payments': PAYMENTS_STATUS,
    '/api/deployments/payments/history': { history: PAYMENTS_HISTORY },
    '/api/deployments/payments/rollback': rollback('payments', [3, '5.0.2'], [2, '5.0.1'], {
      changes: [{ path: 'config.ledger_port', from: '5433', to: '5432' }],
    }),
    '/api/deployments/shop/rollback': rollback('shop', [7, '2.5.0'], [6, '2.4.1'], {
      changes: [
        { path: 'secrets.CARD_KEY', from: 'secret shop-card-key, value 2', to: 'secret shop-card-key, value 1' },
      ],
      restored: ['shop gets value 1 of the secret shop-card-key, which has been replaced by value 2'],
    }),
    '/api/deployments/shop/history': {
      history: [
        { deployment: deployment(7, '2.5.0', 50, 'faster cart'), state: 'running' },
        { deployment: deployment(6, '2.4.1', 90_000, 'fixes totals'), state: 'succeeded' },
        {
          deployment: deployment(5, '2.4.0', 180_000, ''),
          state: 'rolled-back',
          reason: '3 of 4 instances did not become healthy in time',
        },
      ],
    },
    '/api/users': { users: USERS },
    '/auth/account': { ...ACCOUNT, role: options.role },
    '/api/ca': {
      cluster: 'harbour',
      ca_certificate: STUB_ROOT_PEM,
      issuing_certificate: STUB_ROOT_PEM,
      ca_fingerprint: 'a1b2c3d4e5f60718293a4b5c6d7e8f90a1b2c3d4e5f60718293a4b5c6d7e8f90',
      not_after_ms: NOW_MS + 3_600 * DAY_MS,
      leaf_lifetime_ms: DAY_MS,
      issued: ALL.map(certificate),
    },
    '/api/hosts': { hosts: HOSTS },
    '/api/node-check': NODE_CHECK,
    '/api/projects/tickets/loss': { loss: { survives: true, text: 'tickets survives the loss of any one machine' } },
    '/api/coordinators': {
      store: 'etcd',
      leader: 'coordinator-1',
      term: 7,
      failures_tolerated: 0,
      coordinators: [
        { node_id: 'coordinator-1', state: 'leader', address: '10.20.0.2:8001', etcd_version: '3.4.23', problems: [] },
        {
          node_id: 'coordinator-2',
          state: 'standby',
          address: '10.20.0.3:8001',
          etcd_version: '3.4.23',
          problems: ['Its clock is 60 min behind that of coordinator-1'],
        },
        {
          node_id: 'coordinator-3',
          state: 'unreachable',
          address: '10.20.0.4:8001',
          etcd_version: null,
          problems: ['It does not respond. Start it, or run: p2p coordinators remove coordinator-3'],
        },
      ],
    },
    '/api/gateways': { gateways: GATEWAYS },
    '/api/zones': ZONES,
    '/api/domain-grants': {
      grants: [{ domain: 'shop.example', project: 'shop', is_project_known: true, by: 'ada', set_at_ms: 0 }],
    },
    '/api/why/host/pay.harbour.example': WHY_HOST,
    '/api/nodes/pending': { pending: [PENDING] },
    '/api/tokens': { tokens: [{ token_id: 't-19ac', role: 'worker', uses_left: 3, expires_at_ms: NOW_MS + 540_000 }] },
    '/api/alerts': {
      alerts: options.isTaken
        ? ALERTS
        : ALERTS.map(({ acknowledged: _taken, silenced_until: _until, ...alert }) => alert),
      silences: SILENCES,
      targets: TARGETS,
    },
    '/api/why/service/shop': WHY_SHOP,
    '/api/why/service/payments': WHY_PAYMENTS,
    '/api/audit': {
      records: [
        {
          seq: 12,
          time: ago(50),
          phase: 'outcome',
          act: 'PUT /api/deployments/{service}',
          who: 'operator',
          target: 'shop',
          outcome: 'succeeded',
          detail: '202',
        },
        {
          seq: 11,
          time: ago(50),
          phase: 'intent',
          act: 'PUT /api/deployments/{service}',
          who: 'operator',
          target: 'shop',
        },
        {
          seq: 10,
          time: ago(900),
          phase: 'outcome',
          act: 'DELETE /api/logs',
          who: 'viewer',
          outcome: 'refused',
          detail: 'P2P_RPC_ACCESS_DENIED',
        },
      ],
    },
    ...Object.fromEntries(
      ALL.map((nodeId, index) => [
        `/api/dashboard/history/${nodeId}`,
        { node_id: nodeId, history: historyOf(index, 240, 15) },
      ]),
    ),
    ...Object.fromEntries(HOSTS.map(({ host }) => [`/api/hosts/${host}/routes`, HOST_ROUTES])),
    ...Object.fromEntries(
      HOSTS.map(({ host }, index) => [
        `/api/dashboard/hosts/${host}/history`,
        { host, history: callsOf(index + 1, 240, 15), count: 240 },
      ]),
    ),
    ...Object.fromEntries(
      SERVICES.map(({ name }, index) => [
        `/api/dashboard/services/${name}/history`,
        { service: name, history: callsOf(index, 240, 15), usage: usageOf(index, 240, 15) },
      ]),
    ),
  }
}

const HOST_ROUTES = {
  routes: [
    { route: 'GET /events/:id', requests: 43_200, requests_per_s: 12, errors: 0, client_errors: 12, p95_ms: 42 },
    { route: 'POST /cart/pay', requests: 720, requests_per_s: 0.2, errors: 9, client_errors: 0, p95_ms: 870 },
  ],
  span_ms: 3_600_000,
  missing_gateways: [],
}

function initialOf(options: StubOptions): object {
  const [coordinator, ...workers] = ALL
  return {
    me: { name: 'operator', role: options.role },
    cluster: { name: 'harbour', node_id: coordinator, version: '3.0.0', coordinators: [coordinator] },
    metrics: {
      coordinator: { node_id: coordinator, metrics: metricsOf(0), services: nodeServices(NODES[0] as Node) },
      workers: Object.fromEntries(
        workers
          .slice(0, 4)
          .map((nodeId, index) => [
            nodeId,
            { metrics: metricsOf(index + 1), services: nodeServices(NODES[index + 1] as Node) },
          ]),
      ),
      stats: { uptime_start: ago(400_000), next_full_disk: { node_id: 'worker-oslo-2', full_at: ago(-49 * 86_400) } },
    },
    nodes: NODES,
    history: Object.fromEntries(ALL.slice(0, 5).map((nodeId, index) => [nodeId, historyOf(index, 100, 4)])),
    services: [...SERVICES, ...manyServices(options.services)],
    calls: CALLS,
    problems: PROBLEMS,
    logs: { logs: options.lines.slice(-100).reverse() },
    log_sources: { nodes: ALL, loggers: WORDS.map(([, logger]) => logger) },
  }
}

/** The same cluster when it is healthy. */
const calmServices = () =>
  SERVICES.filter(({ wanted, name }) => wanted > 0 && name !== HOSTILE).map((service) => ({
    ...service,
    running: service.wanted,
    healthy: service.wanted,
    error_ratio: 0,
    versions: service.versions.slice(-1),
    p99_ms: Math.min(service.p99_ms ?? 0, 210),
  }))
const calmNodes = () =>
  NODES.map((one) => ({
    ...one,
    status: 'alive',
    services: Object.fromEntries(Object.entries(one.services).filter(([name]) => name !== HOSTILE)),
  }))

function calmData(): object {
  const [coordinator, ...workers] = calmNodes().map((one, index) => ({
    node_id: one.node_id,
    metrics: metricsOf(index),
    services: Object.fromEntries(
      Object.entries(nodeServices(one)).map(([name, told]) => [
        name,
        { ...told, status: 'running', healthy: 1, restarts: 0, reason: undefined, next_start: undefined },
      ]),
    ),
  }))
  return {
    problems: [],
    nodes: calmNodes(),
    services: calmServices(),
    metrics: {
      coordinator,
      workers: Object.fromEntries(workers.map((worker) => [worker.node_id, worker])),
      stats: { uptime_start: ago(400_000), next_full_disk: { node_id: 'worker-oslo-2', full_at: ago(-49 * 86_400) } },
    },
  }
}

function calmAnswers(): Record<string, unknown> {
  const shop = { ...SHOP_STATUS, rollout: { ...SHOP_STATUS.rollout, state: 'succeeded', done: 4 } }
  const rest = { rollout: undefined, problems: [] }
  const backup = {
    ...PAYMENTS_STATUS,
    ...rest,
    running: 0,
    wanted: 0,
    healthy: 0,
    deployment: { ...deployment(4, '1.0.4', 4_000_000, 'nightly backup'), service: 'backup' },
    job: {
      next_run_ms: NOW_MS + 40_000_000,
      runs: [{ at_ms: NOW_MS - 46_000_000, node_id: ALL[1], state: 'succeeded' }],
    },
  }
  const payments = {
    ...PAYMENTS_STATUS,
    ...rest,
    healthy: 1,
    instances: PAYMENTS_STATUS.instances.map((each) => ({
      ...each,
      state: 'running',
      health: 'healthy',
      reason: undefined,
    })),
    deployment: { ...PAYMENTS_STATUS.deployment, at_ms: NOW_MS - 21_000_000 },
  }
  return {
    '/api/deployments': { deployments: [backup, payments, shop] },
    '/api/deployments/backup': backup,
    '/api/deployments/shop': shop,
    '/api/deployments/payments': payments,
    '/api/nodes/pending': { pending: [] },
    '/api/alerts': { alerts: ALERTS.slice(2), silences: [], targets: TARGETS.slice(0, 1) },
  }
}

function addProject(answers: Record<string, unknown>): void {
  const projects = [PROJECT, STAGING, ...SITES]
  const members = projects.flatMap(({ name, services }) => services.map((service) => ({ project: name, service })))
  const statuses = members.map(({ project, service }) => ({
    deployment: {
      ...deployment(3, '1.8.0', project === PROJECT.name ? 7_200 : 90_000, ''),
      service,
      project,
      count: 1,
      ...(PROJECT.services.indexOf(service) > 0 && {
        uses: { db: 'tickets-db:sql' },
        volumes: { uploads: { name: 'uploads', directory: 'tickets_volumes', folder: 'uploads' } },
      }),
      ...(service === 'tickets-db' && { database: { kind: 'postgres', version: '17', form: 'container' } }),
    },
    ...(service.endsWith('-db') && { container: { image: 'postgres:17' } }),
    wanted: 1,
    running: 1,
    healthy: 1,
    instances: [{ ...SHOP_STATUS.instances[0], id: `${service}#1`, version: '1.8.0', generation: 3 }],
    problems: [],
  }))
  const { deployments } = answers['/api/deployments'] as { deployments: object[] }
  Object.assign(answers, PROJECT_ROUTES, { '/api/deployments': { deployments: [...deployments, ...statuses] } })
  const sites = projects.map(({ name, hosts: [host] }) => ({ ...HOSTS[1], host, service: `${name}-web` }))
  answers['/api/hosts'] = { hosts: [...sites, ...HOSTS.filter(({ redirect }) => redirect)] }
  answers['/api/users'] = { users: [...USERS, user('member', 'operator', { projects: ['tickets'] })] }
  answers['/api/dashboard/services/tickets-web/history'] = { history: [], usage: usageOf(0, 240, 15) }
  for (const status of statuses) answers[`/api/deployments/${status.deployment.service}`] = status
}

/** Starts the stub, which stops when the test finishes. */
export async function startDashboardStub(t: Cleanup, chosen: Partial<StubOptions> = {}): Promise<DashboardStub> {
  const options: StubOptions = {
    hasSocket: true,
    hasSessions: true,
    pushes: true,
    role: 'admin',
    lines: stubLines(300),
    isCalm: false,
    isTaken: true,
    services: 0,
    hasProject: false,
    ...chosen,
  }
  const answers = { ...answersOf(options), ...(options.isCalm && calmAnswers()) }
  if (options.hasProject) addProject(answers)
  const acts: string[] = []
  const subscriptions: DashboardStub['subscriptions'] = []
  /** Oldest first. */
  const written: StubLine[] = [...options.lines, ...(options.hasProject ? PROJECT_LINES : [])]
  /** Newest first. */
  const events: StubEvent[] = EVENTS.map(([severity, kind, title, s, more], id) => ({
    id: String(id),
    time: ago(s),
    kind,
    severity,
    title,
    ...more,
  }))
  const initial = { ...initialOf(options), ...(options.isCalm && calmData()) } as StubCluster
  /** Works out the services' states as a coordinator does, with the changes that a test pushes. */
  const statesWith = (changes: Partial<StubCluster> = {}): object[] =>
    stubStates(initial, changes, (answers['/api/deployments'] as { deployments: object[] }).deployments)
  answers['/api/services'] = { services: statesWith() }
  let isDown = false
  let uploaded: Buffer | undefined

  const server = createServer((request, response) => {
    if (isDown) request.socket.destroy()
    else void answer(request, response)
  })
  const sockets = new WebSocketServer({ noServer: true })

  async function answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pathname, searchParams } = new URL(request.url ?? '/', 'http://stub')
    const json = (status: number, body: unknown, headers: Record<string, string> = {}): void => {
      response.writeHead(status, { 'content-type': 'application/json', ...headers })
      response.end(status === 204 ? '' : JSON.stringify(body))
    }
    if (pathname.startsWith('/dashboard')) return sendPage(request, response, pathname)
    if (request.method === 'PUT' && pathname.startsWith('/api/artifacts/')) {
      uploaded = Buffer.concat(await request.toArray())
      const asked = { asks: ['net', 'write=/var/lib/payments'], digest: pathname.slice('/api/artifacts/'.length) }
      const kept = { ...artifact('payments', '5.1.0', '0', 0, 1), ...asked }
      answers['/api/artifacts'] = { artifacts: [kept, ...ARTIFACTS] }
      return json(200, { ...kept, offset: uploaded.byteLength, artifact: kept })
    }
    const body = await textOf(request)
    if (options.hasSessions && pathname === '/auth/session') return session(request, body, json)
    if (pathname === '/auth/methods')
      return json(200, { password: true, passkey: true, oidc: { issuer: 'https://id.example.org/team' } })
    if (pathname === '/auth/invitation') {
      if (body.includes('password')) acts.push(`POST ${pathname}`)
      return body.includes(STUB_INVITATION)
        ? json(200, { name: 'ada', role: 'operator' })
        : json(401, { code: 'P2P_AUTH_CREDENTIAL_INVALID', detail: 'The invitation has expired or was already used' })
    }
    if (pathname === '/auth/token') {
      return body.includes(STUB_CREDENTIAL)
        ? json(200, { access_token: tokenOf(options.role), token_type: 'bearer', expires_in: 600, role: options.role })
        : json(401, { code: 'P2P_AUTH_CREDENTIAL_INVALID', detail: 'Invalid operator credential' })
    }
    if (!isKnown(request)) return json(401, { code: 'P2P_RPC_AUTHENTICATION_REQUIRED', detail: 'Run "p2p login"' })
    if (request.method !== 'GET') {
      if (!isQuestion(pathname, body)) acts.push(`${request.method} ${pathname} ${body}`.trim())
      if (pathname === '/rpc') return json(200, { jsonrpc: '2.0', id: 1, result: rpcResult(body) })
      if (pathname.endsWith('/plan')) return json(200, planFor(pathname, body))
      if (pathname === '/auth/totp') {
        return json(200, {
          secret: 'GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ',
          address: 'otpauth://totp/x',
          recovery_codes: RECOVERY,
        })
      }
      if (pathname === '/api/users' || pathname.endsWith('/reset')) {
        return json(201, { user: USERS[3], invitation: { secret: 'x'.repeat(43), ends_at_ms: NOW_MS + 3 * DAY_MS } })
      }
      if (pathname === '/api/alerts/test') {
        const results = TARGETS.map(({ name, failure }) => ({ target: name, sent: !failure, duration_ms: 84, failure }))
        return json(200, { results })
      }
      if (pathname.startsWith('/api/tasks/')) return json(200, { changed: 1, unknown: [] })
      if (pathname === '/api/repos') return json(200, CONNECTED)
      if (pathname === '/api/artifacts') return json(201, { offset: 0 })
      if (pathname === '/api/tokens') return json(201, { token: 'P2PJ1-join-token', facts: {} })
      return json(200, {})
    }
    if (pathname.endsWith('/variables')) {
      const common = { services: ['tickets-web'], is_secret: false }
      const variables = [
        { ...common, name: 'BANNER', value: 'Winter sale', source: 'project', changed_at_ms: 1 },
        { ...common, name: 'LOG_LEVEL', value: 'info', source: 'file' },
      ]
      return json(200, { variables, for_previews: [], changed: [], warnings: [] })
    }
    if (pathname.endsWith('/env')) return json(200, { env: { LOG_LEVEL: 'info' } })
    if (pathname === '/api/secrets')
      return json(200, {
        secrets: [
          {
            name: 'shop-card-key',
            version: 2,
            updated_at_ms: NOW_MS - DAY_MS,
            by: 'person:ada',
            used_by: ['shop', 'payments'],
          },
        ],
      })
    if (pathname === '/api/logs') return json(200, logPage(written, searchParams))
    if (pathname === '/api/traces') return json(200, { traces: [] })
    if (pathname === '/api/flows') return json(200, { flows: [], notes: [] })
    if (pathname === '/api/events') {
      const kind = searchParams.get('kind')
      return json(200, { events: events.filter((event) => kind === null || event.kind === kind) })
    }
    const known = answers[decodeURIComponent(pathname)] ?? taskResponse(pathname, searchParams)
    return known === undefined
      ? json(404, { code: 'P2P_HTTP_NOT_FOUND', detail: `Not found: ${pathname}` })
      : json(200, known)
  }

  function session(
    request: IncomingMessage,
    body: string,
    json: (status: number, body: unknown, headers?: Record<string, string>) => void,
  ): void {
    if (request.method === 'DELETE') return json(204, undefined, { 'set-cookie': 'p2p_session=; Path=/; Max-Age=0' })
    if (request.method === 'POST') {
      const { name, code } = JSON.parse(body) as { name?: string; code?: string }
      const isPerson = body.includes(STUB_PASSWORD)
      if (isPerson && name === 'grace' && code === undefined) {
        return json(401, { code: 'P2P_AUTH_CODE_REQUIRED', detail: 'An authenticator code is required' })
      }
      const isRight =
        body.includes(STUB_CREDENTIAL) ||
        body.includes(STUB_LINK) ||
        (isPerson && (code === undefined || code === STUB_CODE))
      const cookie = { 'set-cookie': 'p2p_session=yes; Path=/; HttpOnly; SameSite=Strict' }
      return isRight
        ? json(200, {}, cookie)
        : json(401, { code: 'P2P_AUTH_CREDENTIAL_INVALID', detail: 'Invalid operator credential' })
    }
    return isKnown(request)
      ? json(200, { name: 'operator', role: options.role, expires_at: ago(-600) })
      : json(401, { code: 'P2P_RPC_AUTHENTICATION_REQUIRED', detail: 'No session' })
  }

  server.on('upgrade', (request, socket, head) => {
    if (isDown || !options.hasSocket || !isKnown(request)) {
      socket.end('HTTP/1.1 404 Not Found\r\nconnection: close\r\n\r\n')
      return
    }
    sockets.handleUpgrade(request, socket, head, (webSocket) => serve(webSocket))
  })
  function serve(webSocket: WebSocket): void {
    webSocket.send(
      JSON.stringify({
        type: 'initial',
        timestamp: ago(0),
        data: { ...initial, services: statesWith() },
        cursor: 'c1',
      }),
    )
    webSocket.on('message', (data) => {
      const text = (data as Buffer).toString()
      if (text === 'ping') {
        webSocket.send('{"type":"pong"}')
        return
      }
      const asked = JSON.parse(text) as Record<string, unknown>
      subscriptions.push(asked)
      if (!options.pushes) return
      if (asked['alerts'] === true) webSocket.send(JSON.stringify({ type: 'alerts', data: answers['/api/alerts'] }))
      if (asked['events']) webSocket.send(JSON.stringify({ type: 'new_events', events: [], cursor: '1' }))
    })
  }

  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const cut = (): void => {
    for (const client of sockets.clients) client.terminate()
    server.closeAllConnections()
  }
  t.after(() => {
    cut()
    server.close()
  })
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    acts,
    subscriptions,
    uploaded: () => uploaded,
    respond: (path, body) => {
      answers[path] = body
    },
    push: (message) => {
      // Pages that connect or subscribe later receive the same state.
      if ('logs' in message) for (const line of message.logs as StubLine[]) written.push(line)
      if ('events' in message) events.unshift(...(message.events as StubEvent[]))
      if ('type' in message && message.type === 'alerts') {
        answers['/api/alerts'] = (message as unknown as { data: unknown }).data
      }
      const { type, data } = message as { type?: string; data?: Partial<StubCluster> }
      const sent = type === 'update' ? { ...message, data: { ...data, services: statesWith(data) } } : message
      for (const client of sockets.clients) client.send(JSON.stringify(sent))
    },
    fail: () => {
      isDown = true
      cut()
    },
    recover: () => {
      isDown = false
    },
  }
}

const DISK_USE = {
  parts: [
    { name: 'search', bytes: 148 * GIB, service: true },
    { name: 'logs', bytes: 38 * GIB, service: false },
    { name: 'shop', bytes: 9 * GIB, service: true },
    { name: 'artifacts', bytes: 2 * GIB, service: false },
  ],
  is_whole: true,
}

const LEVELS = ['DEBUG', 'INFO', 'WARNING', 'ERROR', 'CRITICAL']

/** Builds the response of `GET /api/logs`, using the line index as the cursor. */
function logPage(written: readonly StubLine[], query: URLSearchParams): object {
  const least = LEVELS.indexOf(query.get('level') ?? 'DEBUG')
  const words = (query.get('search') ?? '').toLowerCase().split(' ').filter(Boolean)
  const limit = Number(query.get('limit') ?? 100)
  const since = query.get('since') ?? ''
  const until = query.get('until') ?? '9'
  const logs: StubLine[] = []
  let at = Math.min(written.length, Number(query.get('cursor') ?? written.length)) - 1
  for (; at >= 0 && logs.length < limit; at--) {
    const line = written[at] as StubLine
    const isChosen =
      LEVELS.indexOf(line.level) >= least &&
      line.timestamp >= since &&
      line.timestamp <= until &&
      [null, line.node_id].includes(query.get('node_id')) &&
      [null, line.trace_id].includes(query.get('trace_id')) &&
      (query.get('service')?.split(',').includes(line.logger_name.replace('Service.', '')) ?? true) &&
      words.every((word) => `${line.message} ${JSON.stringify(line.fields ?? {})}`.toLowerCase().includes(word))
    if (isChosen) logs.push(line)
  }
  return { logs, total: logs.length, next_cursor: at >= 0 ? at + 1 : null }
}

/** Requests that use POST but change nothing. */
function isQuestion(pathname: string, body: string): boolean {
  return (
    pathname.endsWith('/plan') ||
    body.includes('"dry_run":true') ||
    (pathname === '/rpc' && /get_upgrade|describe_service|get_disk_use/.test(body))
  )
}

function rpcResult(body: string): unknown {
  if (body.includes('get_upgrade')) return null
  if (body.includes('describe_service')) return SHOP_DETAILS
  if (body.includes('get_disk_use')) return DISK_USE
  return { orders: [{ id: 48_213, total: 129.9 }] }
}

async function sendPage(request: IncomingMessage, response: ServerResponse, pathname: string): Promise<void> {
  const isAsset = pathname.startsWith('/dashboard/assets/')
  const path = isAsset ? pathname.slice('/dashboard/'.length) : 'index.html'
  const accepted = request.headers['accept-encoding']
  const file = await readDashboardFile(
    { files: systemFiles, assetsDirectory: join(assetsDirectory) },
    path,
    typeof accepted === 'string' ? accepted : '',
  )
  response.writeHead(200, {
    'content-type': file.contentType,
    'content-security-policy': DASHBOARD_POLICY,
    ...(file.encoding !== undefined && { 'content-encoding': file.encoding }),
  })
  response.end(file.body)
}

function isKnown({ headers }: IncomingMessage): boolean {
  return headers.cookie?.includes('p2p_session=yes') || headers.authorization?.startsWith('Bearer stub.') || false
}

function tokenOf(role: string): string {
  return `stub.${Buffer.from(JSON.stringify({ sub: 'operator', role })).toString('base64url')}.sig`
}

async function textOf(request: IncomingMessage): Promise<string> {
  let text = ''
  for await (const chunk of request) text += String(chunk)
  return text
}
