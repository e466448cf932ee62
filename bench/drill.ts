import './support/prepare.ts'
import { execFileSync, spawn } from 'node:child_process'
import { Resolver } from 'node:dns/promises'
import { request } from 'node:http'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { ApiCoordinators } from '../src/api/types.ts'
import { type Cleanup, eventually, p2p } from '../test/e2e/support/node-process.ts'
import { shopOwner } from '../test/e2e/support/server-shop.ts'
import { bootServers, cutPower, type Laptop, reinstall, type Server } from '../test/e2e/support/ssh-servers.ts'
import { startDnsServer, ZONE } from '../test/e2e/support/zones/dns-servers.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { commitFolder, runGit } from '../test/support/git-repository.ts'
import { writeFolder } from '../test/unit/bundles/archive/support.ts'
import { log, read, report, secondsSince } from './support/server-report.ts'

/*
 * Follows docs/guides/machine-loss.md: `p2p setup` for three machines, a zone on Knot DNS, and a pushed app whose database has three copies. While
 * a visitor resolves the name and writes rows, each machine, or each one named, loses its power and is replaced. With `reboot`, all are rebooted
 * instead. Needs root.
 *   node --conditions=source bench/drill.ts [reboot | a b c]
 */

const TARGETS = { dnsS: 20, writeS: 30 }
const VISIT_EVERY_MS = 500
const PATIENCE_MS = 60_000

const SHOP = {
  'p2p.yaml': `name: shop
services:
  db: { database: "postgres:15", copies: 3, healthy-for: 0s }
  web: { path: ., command: node server.js, count: 2, hosts: [${ZONE}], healthy-for: 0s, env: { DATABASE_URL: "{url:db}" } }`,
  'server.js': `const SQL = { PUT: 'CREATE TABLE IF NOT EXISTS orders (id uuid)', POST: 'INSERT INTO orders VALUES (gen_random_uuid()) RETURNING id', GET: 'TABLE orders' }
require('http').createServer(({ method, url }, response) => {
  if (url !== '/orders') return response.end()
  require('child_process').execFile('/usr/lib/postgresql/15/bin/psql', ['-qAtc', SQL[method], process.env.DATABASE_URL], (error, rows) => response.writeHead(error ? 500 : 200).end(rows))
}).listen(process.env.PORT)`,
}

/** Keeps an answer for its TTL, uses its addresses in turn, and never retries. */
class Visitor {
  readonly visits: { startMs: number; endMs: number; row: string | undefined }[] = []
  readonly resolver = new Resolver()
  readonly #servers: readonly Server[]
  #cache = { addresses: [''], untilMs: 0 }
  #turn = 0

  constructor(servers: readonly Server[], nameServer: string) {
    this.#servers = servers
    this.resolver.setServers([nameServer])
  }

  async during(work: () => Promise<unknown>): Promise<void> {
    const running: Promise<unknown>[] = []
    const visit = async (startMs: number): Promise<void> => {
      const row = await this.ask('POST')
      this.visits.push({ startMs, endMs: performance.now(), row })
    }
    const timer = setInterval(() => running.push(visit(performance.now())), VISIT_EVERY_MS)
    await work().finally(() => clearInterval(timer))
    await Promise.all(running)
  }

  /** @returns the body, or undefined unless the status is 200 */
  async ask(method: string): Promise<string | undefined> {
    if (performance.now() >= this.#cache.untilMs) {
      const records = await this.resolver.resolve4(ZONE, { ttl: true })
      this.#cache = {
        addresses: records.map(({ address }) => address),
        untilMs: performance.now() + (records[0]?.ttl ?? 0) * 1_000,
      }
    }
    const address = this.#cache.addresses[this.#turn++ % this.#cache.addresses.length]
    const { host } = this.#servers.find((server) => server.host.address === address) as Server
    const options = { method, headers: { host: ZONE }, agent: false, signal: AbortSignal.timeout(PATIENCE_MS) }
    return new Promise((resolve) => {
      const fail = (): void => resolve(undefined)
      request(`http://${host.controlAddress}/orders`, options, (response) => {
        text(response).then(response.statusCode === 200 ? resolve : fail, fail)
      })
        .on('error', fail)
        .end()
    })
  }
}

await withCleanup(async (cleanup) => {
  const { servers, laptop } = await bootServers(cleanup, ['a', 'b', 'c'], { hasPackages: true })
  const { run } = shopOwner(laptop)
  const setup = ['setup', ...servers.map(({ host }) => `root@${host.address}`), '--without=docker', '--yes']
  log('Setting up three machines')
  await run(...setup)
  const dns = await startDnsServer(cleanup, 'knot', laptop.host)
  const nameServer = `${laptop.host.address}:${dns.port}`
  execFileSync('ip', ['route', 'add', laptop.host.address, 'via', laptop.host.controlAddress])
  await p2p(['secrets', 'set', 'dns/key'], { ...laptop, input: dns.secret })
  await run('zones', 'add', ZONE, '--rfc2136', nameServer, '--secret', 'dns/key', '--yes')
  await run('repos', 'add', await serveRepository(cleanup, laptop, servers), '--project', 'shop', '--branch', 'main')
  const visitor = new Visitor(servers, nameServer)
  await untilWhole(laptop, visitor)
  await eventually(
    () => visitor.ask('PUT'),
    (body) => body !== undefined,
  )
  log(`The shop is open\n${await run('nodes', 'check')}`)

  await visitor.during(async () => {
    if (process.argv[2] === 'reboot') return log(await run('nodes', 'reboot', '--all', '--yes'))
    for (const lost of servers.filter(({ name }) => process.argv.length === 2 || process.argv.includes(name))) {
      await measureLoss(lost, laptop, visitor)
      await reinstall(lost)
      const startMs = performance.now()
      await run(...setup, '--replace', lost.name)
      await untilWhole(laptop, visitor)
      log(`  Seconds until its replacement has a copy and is in DNS: ${secondsSince(startMs).toFixed(0)}`)
    }
  })
  const confirmed = visitor.visits.flatMap(({ row }) => row ?? [])
  const stored = (await eventually(() => visitor.ask('GET'), Boolean)) ?? ''
  log(`Failed writes: ${visitor.visits.length - confirmed.length} of ${visitor.visits.length}`)
  report(`Lost rows, of ${confirmed.length} confirmed`, confirmed.filter((row) => !stored.includes(row)).length, 0)
})

/** A repository without encryption must be on loopback, so each machine's network gets its own server. @returns the URL */
async function serveRepository(cleanup: Cleanup, { cwd }: Laptop, servers: readonly Server[]): Promise<string> {
  await writeFolder(join(cwd, 'shop'), SHOP)
  commitFolder(join(cwd, 'shop'))
  runGit(join(cwd, 'shop'), 'branch', '-M', 'main')
  const daemon = [
    join(runGit(cwd, '--exec-path'), 'git-daemon'),
    '--listen=127.0.0.1',
    '--export-all',
    `--base-path=${cwd}`,
  ]
  for (const { host } of servers) {
    const child = spawn('env', [...host.prefix, ...daemon], { stdio: 'ignore' })
    cleanup.after(() => void child.kill())
  }
  return 'git://127.0.0.1/shop'
}

interface Copies {
  failures_tolerated: number
  copies: { node_id: string; role: string }[]
}

async function measureLoss(lost: Server, laptop: Laptop, { resolver, visits }: Visitor): Promise<void> {
  const leader = (await read<ApiCoordinators>(laptop, 'coordinators'))?.leader
  const role = (await read<Copies>(laptop, 'db', 'status', 'shop-db'))?.copies.find(
    ({ node_id: id }) => id === lost.name,
  )?.role
  log(
    `Cutting the power of ${lost.name} (${role}${lost.name === leader ? ', leader' : ''}) at a load average of ${loadavg()[0]?.toFixed(0)}`,
  )
  const lostMs = performance.now()
  const reconnect = await cutPower(lost)
  await eventually(
    () => resolver.resolve4(ZONE),
    (addresses) => !addresses.includes(lost.host.address),
  )
  report('  Seconds until it has left DNS', secondsSince(lostMs), TARGETS.dnsS)
  const since = async () => visits.filter(({ startMs }) => startMs > lostMs)
  const seen = await eventually(since, (some) => some.length > 10 && some.slice(-10).every(({ row }) => row))
  report(
    '  Seconds until a write succeeds',
    ((seen.find(({ row }) => row)?.endMs ?? 0) - lostMs) / 1_000,
    TARGETS.writeS,
  )
  const lastMs = Math.max(lostMs, ...seen.flatMap(({ row, startMs }) => (row ? [] : startMs)))
  log(`  Seconds until all succeed, with cached DNS: ${((lastMs - lostMs) / 1_000).toFixed(0)}`)
  reconnect()
}

async function untilWhole(laptop: Laptop, { resolver }: Visitor): Promise<void> {
  await eventually(
    () => resolver.resolve4(ZONE).catch(() => []),
    ({ length }) => length === 3,
  )
  for (const command of [['coordinators'], ['db', 'status', 'shop-db']])
    await eventually(
      () => read<Copies>(laptop, ...command),
      (view) => view?.failures_tolerated === 1,
    )
  await eventually(
    () => read<{ healthy: number; wanted: number }[]>(laptop, 'services'),
    (services) => services?.every(({ healthy, wanted }) => healthy === wanted) === true,
  )
}
