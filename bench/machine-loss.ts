import './support/prepare.ts'
import { get } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import type { ApiAlerts, ApiCoordinators } from '../src/api/types.ts'
import { eventually, p2pRunner } from '../test/e2e/support/node-process.ts'
import { bootServers, type Laptop, reinstall, type Server } from '../test/e2e/support/ssh-servers.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { writeFolder } from '../test/unit/bundles/archive/support.ts'
import { log, read, report, secondsSince } from './support/server-report.ts'

/*
 * Cuts off each of three machines that `p2p setup` made by dropping its packets, replaces the last one, and reboots all. Visitors request an app
 * with two instances and no data. A second project holds a PostgreSQL lock from every machine. Needs root, and what test/e2e/machines/setup.test.ts needs.
 *   node --conditions=source bench/machine-loss.ts
 */

const TARGETS = { answerS: 5, locksS: 20, replaceS: 90 }
const VISIT_EVERY_MS = 200
/** A slower request counts as affected by the loss. */
const SLOW_MS = 1_000
const OUTAGE_MS = 12_000
const PATIENCE_MS = 20_000

/** Responses take long enough to overlap, so that every gateway uses both instances. */
const SHOP = {
  'p2p.yaml':
    'name: shop\nservices:\n  web: { path: ., command: node server.js, count: 2, hosts: [shop.example], healthy-for: 0s }',
  'server.js':
    "require('http').createServer((_, response) => setTimeout(() => response.end('hello'), 300)).listen(process.env.PORT)",
}
/** Each instance holds a lock, and responds with the sessions that hold one. */
const LOCKS = {
  'p2p.yaml': `name: locks
services:
  db: { database: "postgres:15", label: { node: c }, healthy-for: 0s }
  app: { path: ., command: node server.js, count: 3, hosts: [locks.example], healthy-for: 0s, env: { DATABASE_URL: "{url:db}" } }`,
  'server.js': `const psql = (args, done) => require('child_process').execFile('/usr/lib/postgresql/15/bin/psql', [...args, process.env.DATABASE_URL], done)
const hold = () => psql([], () => setTimeout(hold, 1000)).stdin.on('error', () => {}).write('SELECT pg_advisory_lock_shared(1) \\\\watch 5\\n')
hold()
require('http').createServer((_, response) => {
  psql(['-Atc', "SELECT pid FROM pg_locks WHERE locktype = 'advisory'"], (error, pids) => response.writeHead(error ? 500 : 200).end(pids))
}).listen(process.env.PORT)`,
}

interface Visit {
  startMs: number
  endMs: number
  isGood: boolean
}

await withCleanup(async (cleanup) => {
  const { servers, laptop } = await bootServers(cleanup, ['a', 'b', 'c'], { hasPackages: true })
  const [a, b, c] = servers as [Server, Server, Server]
  const run = p2pRunner(laptop)
  const setup = [
    'setup',
    ...servers.map(({ host }) => `root@${host.address}`),
    '--without=docker',
    '--without=git',
    '--yes',
  ]
  log('Setting up three machines')
  await run(...setup)
  await Promise.all(
    Object.entries({ shop: SHOP, locks: LOCKS }).map(async ([name, files]) => {
      await writeFolder(join(laptop.cwd, name), files)
      await run('deploy', name)
    }),
  )
  await untilWhole(laptop, servers)
  const before = await visitDuring(servers, () => pause(3_000))
  log(`Baseline: the slowest of ${before.length} requests took ${Math.max(...before.map(durationMs)).toFixed(0)} ms`)

  for (const lost of [a, c]) {
    await measureLoss(laptop, servers, lost, c)
    for (const { host } of servers) host.filter()
    // TCP can stay silent for as long again, which would give the next measurement a head start.
    await pause(1.5 * OUTAGE_MS)
    await untilWhole(laptop, servers)
  }
  await measureLoss(laptop, servers, b, c)
  await reinstall(b)
  for (const { host } of servers) host.filter()
  const alerts = (await read<ApiAlerts>(laptop, 'alerts', 'list', '--all'))?.alerts ?? []
  for (const { severity, title, detail } of alerts) log(`Alert (${severity}): ${title}. ${detail}`)
  const replacedMs = performance.now()
  await run(...setup, '--replace', b.name)
  await untilWhole(laptop, servers)
  report('Seconds until the replacement of b is whole', secondsSince(replacedMs), TARGETS.replaceS)

  const visits = await visitDuring(servers, () => run('nodes', 'reboot', '--all', '--yes'), isReady)
  report(`Failures among ${visits.length} requests at ready gateways while all reboot`, failuresOf(visits), 0)
})

/** Leaves the machine cut off. */
async function measureLoss(laptop: Laptop, servers: Server[], lost: Server, database: Server): Promise<void> {
  const survivors = servers.filter((server) => server !== lost)
  const holders = async (): Promise<string[] | undefined> =>
    (await request(database, 'locks.example'))?.trim().split('\n')
  const held = (await eventually(holders, (pids) => pids?.length === servers.length)) ?? []
  const leader = (await read<ApiCoordinators>(laptop, 'coordinators'))?.leader
  const services = await read<{ service: string; nodes: string[] }[]>(laptop, 'services')
  const own =
    services?.flatMap(({ service, nodes }) =>
      /^(shop|locks)-/.test(service) && nodes.includes(lost.name) ? service : [],
    ) ?? []
  log(`Cutting off ${lost.name}${lost.name === leader ? ', the leader' : ''}, which runs ${own.join(', ')}`)
  let lostMs = 0
  const visits = await visitDuring(survivors, async () => {
    await pause(1_000)
    lostMs = performance.now()
    lost.host.filter('drop')
    for (const { host } of survivors) host.filter(`ip saddr ${lost.host.address} drop`)
    await pause(OUTAGE_MS)
    if (lost === database) return
    await eventually(holders, (pids) => pids !== undefined && held.some((pid) => !pids.includes(pid)))
    report('  Seconds until its database lock is released', secondsSince(lostMs), TARGETS.locksS)
  })
  const affected = visits.filter((visit) => !visit.isGood || durationMs(visit) > SLOW_MS)
  const answerMs = Math.max(lostMs, ...affected.map(({ endMs }) => endMs)) - lostMs
  report(
    `  Seconds until the last slow or failed request ends (${failuresOf(visits)} of ${visits.length} failed)`,
    answerMs / 1_000,
    TARGETS.answerS,
  )
}

/** Waits for three healthy coordinators, three gateways that serve the app, and exactly the wanted instances. */
async function untilWhole(laptop: Laptop, servers: readonly Server[]): Promise<void> {
  await eventually(
    () => read<ApiCoordinators>(laptop, 'coordinators'),
    (view) => view?.failures_tolerated === 1,
  )
  await eventually(
    () => read<{ healthy: number; wanted: number }[]>(laptop, 'services'),
    (services) => services?.every(({ healthy, wanted }) => healthy === wanted) === true,
  )
  for (const server of servers)
    await eventually(async () => (await isReady(server)) && request(server, 'shop.example'), Boolean)
}

/** Sends requests to each gateway at a fixed rate, however long earlier ones take. */
async function visitDuring(
  gateways: readonly Server[],
  work: () => Promise<unknown>,
  mayVisit?: (gateway: Server) => Promise<boolean>,
): Promise<Visit[]> {
  const visit = async (gateway: Server): Promise<Visit[]> => {
    if (mayVisit && !(await mayVisit(gateway))) return []
    const startMs = performance.now()
    const isGood = (await request(gateway, 'shop.example')) === 'hello'
    return [{ startMs, endMs: performance.now(), isGood }]
  }
  const visits: Promise<Visit[]>[] = []
  const timer = setInterval(() => visits.push(...gateways.map(visit)), VISIT_EVERY_MS)
  await work().finally(() => clearInterval(timer))
  return (await Promise.all(visits)).flat()
}

/** @returns the body, or undefined unless the status is 200 */
function request(gateway: Server, host: string, path = '/'): Promise<string | undefined> {
  const options = { headers: { host }, agent: false, signal: AbortSignal.timeout(PATIENCE_MS) }
  return new Promise((resolve) => {
    const fail = (): void => resolve(undefined)
    get(`http://${gateway.host.controlAddress}${path}`, options, (response) => {
      text(response).then(response.statusCode === 200 ? resolve : fail, fail)
    }).on('error', fail)
  })
}

async function isReady(gateway: Server): Promise<boolean> {
  return (await request(gateway, gateway.host.address, '/.well-known/p2p/ready')) !== undefined
}

function durationMs({ startMs, endMs }: Visit): number {
  return endMs - startMs
}

function failuresOf(visits: readonly Visit[]): number {
  return visits.filter(({ isGood }) => !isGood).length
}
