/*
 * Visitors place numbered orders, download a file and keep a WebSocket open during routine operations. P2P_TEST_SEED chooses another order of
 * operations, and P2P_TEST_MEGABYTES the size of the uploads.
 */
import '../e2e/support/own-network.ts'
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { RESTIC } from '../../scripts/parts.ts'
import { shuffle } from '../../src/base/random.ts'
import { SimulatedRandom } from '../../src/testing/simulated-random.ts'
import { startCluster } from '../e2e/support/cluster.ts'
import { eventually, freePort, makeHome, p2pRunner } from '../e2e/support/node-process.ts'
import { SEED } from '../support/seed.ts'
import { scenario } from './support/scenario.ts'
import { Visitors } from './support/visitors.ts'

const MEGABYTES = Number(process.env['P2P_TEST_MEGABYTES'] ?? 16)

const FILES = {
  'p2p.yaml': `name: shop
x-program: &program { path: ., label: { node: w1 }, grant: [net] }
services:
  db: { <<: *program, command: node db.mjs, ports: { sql: 0 }, env: { FILE: "{data}/orders", SQL_PORT: "{port:sql}" } }
  web:
    <<: *program
    command: node web.mjs
    hosts: [shop.example]
    uses: { db: "db:sql" }
    env: { DB_HOST: "{uses:db.host}", DB_PORT: "{uses:db.port}", UPLOADS: "{data}" }
`,
  'db.mjs': `import { appendFileSync, readFileSync } from 'node:fs'
import { createServer } from 'node:net'
const { FILE, SQL_PORT } = process.env
appendFileSync(FILE, '')
const server = createServer((socket) => socket.on('error', () => {}).once('data', (order) => {
  if (String(order) === 'list') return socket.end(readFileSync(FILE))
  appendFileSync(FILE, order + ' ')
  socket.end('stored')
})).listen(SQL_PORT, '127.0.0.1')
process.on('SIGTERM', () => server.close(() => process.exit()))
`,
  'web.mjs': `import { readdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
const { DB_HOST, DB_PORT, PORT, UPLOADS } = process.env
const sockets = new Set()
writeFileSync(UPLOADS + '/started', '')
const server = createServer(({ url }, response) => {
  if (url === '/uploads') return response.end(String(readdirSync(UPLOADS).length))
  if (url === '/download') {
    const timer = setInterval(() => response.write(Buffer.alloc(4096)), 100)
    return response.on('close', () => clearInterval(timer))
  }
  writeFileSync(UPLOADS + '/latest', url)
  const socket = connect(DB_PORT, DB_HOST)
  socket.write(url.slice(1))
  text(socket).then((reply) => response.end(reply), ({ code }) => response.writeHead(500).end(code))
}).on('upgrade', (_request, socket) => {
  sockets.add(socket.on('error', () => {}).on('end', () => socket.end()).resume())
  socket.write('HTTP/1.1 101 Switching Protocols\\r\\nconnection: Upgrade\\r\\nupgrade: websocket\\r\\n\\r\\n')
}).listen(PORT)
process.on('SIGTERM', () => {
  server.close(() => process.exit())
  for (const socket of sockets) socket.destroy()
})
`,
}

scenario('routine-operations', 'no order fails, is lost or is applied twice', async (cleanup) => {
  const home = makeHome(cleanup)
  const cwd = join(home.directory, 'shop')
  mkdirSync(cwd)
  for (const [name, text] of Object.entries(FILES)) writeFileSync(join(cwd, name), text)
  const stateOf = (nodeId: string) => ({ state_directory: join(home.directory, `state-${nodeId}`) })
  const cluster = await startCluster(cleanup, home, {
    coordinatorId: 'c1',
    workers: { w1: stateOf('w1'), w2: stateOf('w2') },
    config: { rate_limit_enabled: false },
    start: { env: { PATH: `${RESTIC.oldest}:${process.env['PATH']}` } },
  })
  const run = p2pRunner({ cwd: home.directory })
  const port = await freePort()
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'c1', '--http-port', String(port), '--https-port', String(await freePort()))
  await run('deploy', 'shop', '--healthy-for', '1s', '--deadline', '2m')
  const megabyte = randomBytes(2 ** 20)
  for (let i = 0; i < MEGABYTES; i++)
    writeFileSync(join(stateOf('w1').state_directory, 'services/shop-web/data', `photo-${i}`), megabyte)
  await run('backups', 'set', 'shop', '--to', 'node:c1', '--cron', '0 0 29 2 *')

  const nodes = { 'shop-web': 'w1', 'shop-db': 'w1' }
  const move = (service: keyof typeof nodes): string[] => {
    nodes[service] = nodes[service] === 'w1' ? 'w2' : 'w1'
    return ['move', service, nodes[service], '--yes']
  }
  const operations: Record<string, () => string[]> = {
    'update the site': () => ['env', 'set', 'shop-web', 'VERSION=2'],
    'update the database': () => ['env', 'set', 'shop-db', 'VERSION=2'],
    'restart the project': () => ['restart', 'shop'],
    'move the site': () => move('shop-web'),
    'move the database': () => move('shop-db'),
    // The orders are not among the uploads, so this loses none.
    'restore the uploads': () => ['backups', 'restore', 'shop-web', '--yes'],
  }
  const sequence = [
    ['back up the site', () => ['backups', 'run', 'shop-web']] as const,
    ['back up the database', () => ['backups', 'run', 'shop-db']] as const,
    ...shuffle(new SimulatedRandom(SEED), Object.entries(operations)),
  ]
  const visitors = new Visitors(port)
  cleanup.after(() => visitors.leave())
  await eventually(
    () => visitors.ask('/uploads'),
    ({ status }) => status === 200,
  )
  visitors.arrive()
  const report: string[] = []
  for (const [name, args] of sequence) {
    const { failed, gapMs } = await visitors.during(() => run(...args()))
    report.push(
      `${name} (site on ${nodes['shop-web']}, database on ${nodes['shop-db']}): ${failed} failed orders, longest gap ${(gapMs / 1_000).toFixed(1)} s`,
    )
  }
  await visitors.leave()
  const summary = `Seed ${SEED}, ${MEGABYTES} MB\n${report.join('\n')}`
  assert.deepEqual(visitors.failures, [], summary)
  const stored = (await visitors.ask('/list')).body.trim().split(' ').map(Number)
  assert.deepEqual(
    stored.sort((a, b) => a - b),
    Array.from({ length: visitors.placed }, (_, i) => i + 1),
    summary,
  )
  assert.equal((await visitors.ask('/uploads')).body, String(MEGABYTES + 2))
  return summary
})
