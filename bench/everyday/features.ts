/* The everyday features, and how each interface uses them. */
import { setTimeout as pause } from 'node:timers/promises'
import * as inputs from './inputs.ts'
import { type Input, inShop, times } from './inputs.ts'
import type { Site } from './site.ts'

/** A value, or a function of the input's size and of what `before` returned. */
export type Sized<T> = T | ((count: number, prepared: string) => T)

export interface Feature {
  input: Input
  /** Runs before each use, and is not timed. */
  before?: (site: Site, count: number) => Promise<unknown>
  /** The arguments of `p2p`, separated by spaces. */
  command?: Sized<string>
  /** A route, and its body. */
  http?: Sized<[string, object?]>
  /** A method of both drivers in shop.ts. */
  sdk?: string
  /** A page, a text that it shows once it has its data, and a button to click and confirm. */
  dashboard?: Sized<[string, string, RegExp?]>
  /** Whether HTTP and the SDKs make one request for each item of the input. */
  isRepeated?: true
  /** The route that lists the operation which HTTP and the dashboard start, so that their time includes it. */
  operations?: string
}

const rows = (count: number) => ({ rows: times(count, (id) => ({ id, item: 'lamp', cents: 4900 })) })
const rpc = (method: string, params: object): [string, object] => [
  'POST /rpc',
  { jsonrpc: '2.0', id: 1, method: `shop-worker/${method}`, params },
]

/** A trace that has only just ended is shown after a fixed wait for its log lines, which would hide the work. @returns its ID */
async function traceCalls(site: Site, count: number): Promise<string> {
  const { result } = JSON.parse(await site.call('shop-typescript/calls', { count })) as { result: string }
  return pause(700, result)
}

let version = 0
const changeFile = (site: Site) => site.write({ 'site/app/page1': String(++version) })
const TEAM_OPERATIONS = 'GET /api/operations?subject=team'

/** In this order, a feature's input disturbs the later features least. */
export const FEATURES: Record<string, Feature> = {
  calls: { input: inShop(30, 'calls'), isRepeated: true, http: rpc('echo', { n: 1 }), sdk: 'calls' },
  'large-call': {
    input: inShop(250, 'rows'),
    command: (count) => `call shop-worker/echo --params ${JSON.stringify(rows(count))}`,
    http: (count) => rpc('echo', rows(count)),
    sdk: 'rows',
  },
  cache: {
    input: inShop(250, 'rows'),
    command: (count) => `call shop-worker/cached --params {"count":${count}}`,
    http: (count) => rpc('cached', { count }),
    sdk: 'cached',
  },
  stream: {
    input: inShop(500, 'items'),
    command: (count) => `call shop-worker/items --params {"count":${count}}`,
    http: (count) => rpc('items', { count }),
    sdk: 'stream',
  },
  publish: { input: inShop(30, 'events'), isRepeated: true, sdk: 'publish' },
  'queue-tasks': { input: inShop(20, 'tasks'), isRepeated: true, sdk: 'queue' },
  'task-results': { input: inShop(5, 'tasks'), isRepeated: true, sdk: 'results' },
  'record-metrics': { input: inShop(2_000, 'timings'), sdk: 'timings' },
  trace: {
    input: inShop(8, 'calls'),
    before: traceCalls,
    command: (_, id) => `trace ${id}`,
    http: (_, id) => [`GET /api/traces/${id}`],
    dashboard: (_, id) => [`traces/${id}`, 'Steps'],
  },
  traces: { input: inputs.FAILURES, command: 'trace', http: ['GET /api/traces'], dashboard: ['traces', 'no address'] },
  tasks: {
    input: inputs.TASKS,
    command: 'tasks',
    http: ['GET /api/tasks'],
    dashboard: ['projects/shop/tasks', 'Show more'],
  },
  logs: {
    input: inputs.LOG_LINES,
    command: 'logs shop',
    http: ['GET /api/logs?service=shop-typescript'],
    dashboard: ['projects/shop/logs', 'was paid'],
  },
  'quiet-logs': {
    input: inputs.LOG_LINES,
    command: 'logs shop-worker',
    http: ['GET /api/logs?service=shop-worker'],
  },
  'search-logs': {
    input: inputs.LOG_LINES,
    command: 'logs --grep 4321',
    http: ['GET /api/logs?search=4321'],
    dashboard: ['logs?search=4321', 'Order 4321'],
  },
  'export-logs': { input: inputs.LOG_LINES, command: (count) => `logs shop-typescript --limit ${count}` },
  'write-logs': { input: inShop(100, 'lines'), sdk: 'log' },
  audit: {
    input: inputs.AUDIT_RECORDS,
    command: 'audit',
    http: ['GET /api/audit'],
    dashboard: ['events?view=audit', 'shop-worker'],
  },
  'search-audit': { input: inputs.AUDIT_RECORDS, command: 'audit --who ada', http: ['GET /api/audit?who=ada'] },
  'export-audit': { input: inputs.AUDIT_RECORDS, command: 'audit --export' },
  'verify-audit': { input: inputs.AUDIT_RECORDS, command: 'audit --verify', http: ['POST /api/audit/verify'] },
  variables: {
    input: inputs.VARIABLES,
    command: 'env list settings',
    http: ['GET /api/projects/settings/variables'],
    dashboard: ['projects/settings/variables', 'SETTING_1'],
  },
  secrets: { input: inputs.SECRETS, command: 'secrets list', http: ['GET /api/secrets'] },
  plan: { input: inputs.FILES, command: 'plan site' },
  deploy: { input: inputs.FILES, before: changeFile, command: 'deploy site' },
  exec: { input: inputs.FILES, command: 'exec site-app -- true' },
  'set-variable': {
    input: inputs.TEAM,
    command: () => `env set team VERSION=${++version}`,
    http: () => ['POST /api/projects/team/variables', { variables: [{ name: 'VERSION', value: String(++version) }] }],
    operations: TEAM_OPERATIONS,
  },
  undo: {
    input: inputs.TEAM,
    before: (site) => site.run('env', 'set', 'team', `VERSION=${++version}`),
    command: 'undo team --yes',
    http: ['POST /api/projects/team/undo', {}],
    dashboard: ['projects/team/deploys', 'Undo revision', /^Undo revision/],
    operations: TEAM_OPERATIONS,
  },
  restart: {
    input: inputs.TEAM,
    command: 'restart team',
    http: ['POST /api/projects/team/restart'],
    dashboard: ['projects/team', 'Restart', /^Restart/],
    operations: TEAM_OPERATIONS,
  },
  backup: {
    input: inputs.VOLUME,
    command: 'backups run files',
    http: ['POST /api/backups/files_volumes/run'],
    dashboard: ['services/files-app?tab=backups', 'Back up now', /^Back up now/],
    operations: 'GET /api/backups/files_volumes',
  },
  status: { input: inputs.FLEET, command: 'status', http: ['GET /api/status'], dashboard: ['', 'fleet'] },
  services: { input: inputs.FLEET, command: 'services', http: ['GET /api/services'], dashboard: ['services', 'app5'] },
  project: {
    input: inputs.FLEET,
    command: 'projects',
    http: ['GET /api/projects/fleet'],
    dashboard: ['projects/fleet', 'app5'],
  },
  why: {
    input: inputs.FLEET,
    command: 'why fleet',
    http: ['GET /api/projects/fleet/why'],
    dashboard: ['services/fleet-app1', 'coordinator-1'],
  },
  history: {
    input: inputs.FLEET,
    command: 'history fleet',
    http: ['GET /api/projects/fleet/revisions'],
    dashboard: ['projects/fleet/deploys', 'Revision 1'],
  },
  events: { input: inputs.FLEET, command: 'events', http: ['GET /api/events'], dashboard: ['events', 'is deployed'] },
  metrics: {
    input: inputs.FLEET,
    command: 'top --once',
    http: ['GET /metrics'],
    dashboard: ['projects/fleet/metrics', 'CPU'],
  },
  nodes: { input: inputs.NODES, command: 'nodes', http: ['GET /cluster/nodes'], dashboard: ['nodes', 'coordinator-1'] },
}
