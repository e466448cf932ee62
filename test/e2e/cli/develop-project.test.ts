/* Runs whole projects under `p2p dev`, with a real PostgreSQL, Express, Knex, Vite and Flask. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import {
  appendFileSync,
  chmodSync,
  cpSync,
  globSync,
  mkdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { createServer } from 'node:net'
import { dirname, join, resolve } from 'node:path'
import { test, type TestContext } from 'node:test'
import { EXPRESS, KNEX } from '../../../scripts/parts.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { processesIn, startDev, visit } from '../support/dev-process.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort, p2p, p2pRunner } from '../support/node-process.ts'

const root = resolve(import.meta.dirname, '../../..')
const NO_POSTGRES = isLeftOut('nginx, mosquitto, gunicorn, postgres')

async function projectFolder(t: TestContext) {
  const top = temporaryDirectory(t, 'p2p-develop-')
  // If the tests run as root, PostgreSQL runs as nobody.
  chmodSync(top, 0o755)
  const cwd = join(top, 'project')
  mkdirSync(cwd)

  // Debian's Python has Flask.
  const PATH = `${dirname(process.execPath)}:/usr/bin:${process.env['PATH']}`
  const env = { XDG_CONFIG_HOME: join(top, 'xdg'), PATH }
  const sitePort = await freePort()
  const flags = ['--port', String(await freePort()), '--site-port', String(sitePort)]
  return {
    cwd,
    env,
    sitePort,
    run: (...args: string[]) => p2pRunner({ cwd, env })(args[0] as string, '--profile', 'dev', ...args.slice(1)),
    start: (more: string[] = [], variables = {}) => startDev(t, [...flags, ...more], { ...env, ...variables }, cwd),
    edit: (path: string, from: string, to: string): void => {
      const text = readFileSync(join(cwd, path), 'utf8')
      assert.ok(text.includes(from), from)
      writeFileSync(join(cwd, path), text.replace(from, to))
    },
    /** In place of `npm install`. */
    install: (path: string, target: string): void => {
      mkdirSync(dirname(join(cwd, path)), { recursive: true })
      symlinkSync(target, join(cwd, path))
    },
  }
}

test('the whole shop runs unchanged, keeps its data, and leaves no process behind', {
  skip: NO_POSTGRES,
}, async (t) => {
  const { cwd, sitePort, run, start, edit } = await projectFolder(t)
  cpSync(join(root, 'examples/shop'), cwd, { recursive: true })
  // A sandboxed service cannot follow a link to our packages.
  for (const path of globSync('node_modules/{pg*,postgres-*,split2,xtend}', { cwd: root }))
    cpSync(join(root, path), join(cwd, path), { recursive: true })
  const order = (item: string) => visit(`http://localhost:${sitePort}/orders`, `item=${item}`)

  // The shell's variables may be those of a real cluster.
  let connections = 0
  const cluster = createServer((socket) => void (connections++, socket.destroy())).listen(await freePort(), '127.0.0.1')
  t.after(() => cluster.close())
  await once(cluster, 'listening')
  const { port } = cluster.address() as { port: number }
  const dev = start([], { P2P_URL: `https://127.0.0.1:${port}`, P2P_TOKEN: 'production' })

  await dev.said(new RegExp(`Preview shop-web at http://localhost:${sitePort}/\n`))
  await dev.said(/shop is ready/)
  assert.match(await order('chair'), /^200 .*129\.00 EUR, and it arrives on \d{4}-\d\d-\d\d/)
  assert.match(await order('chair'), /^409 /)
  await eventually(
    () => run('call', 'shop-stock/shipped'),
    (shipped) => shipped.includes('chair'),
  )
  assert.match(await run('tasks', '-o', 'json'), /^[{[]/)

  edit('delivery/main.py', 'days=days))', 'days=days)')
  await dev.said(/shop-delivery not reloaded: .*SyntaxError.*main\.py:\d+/)
  await dev.said(/> \d+ \| +return Estimate/)
  await dev.said(/The previous version is still running/)
  edit('delivery/main.py', 'date.today() + timedelta(days=days)', 'date(2030, 1, 2))')
  await dev.said(/shop-delivery reloaded/)
  assert.match(await order('lamp'), /arrives on 2030-01-02/)

  edit('delivery/main.py', 'Returns the day', 'Returns the date')
  await dev.said(/Updated services\.ts/)

  edit('web/server.js', '<h1>Shop', '<h1>Store')
  await dev.said(/shop-web reloaded/)
  assert.match(await visit(`http://localhost:${sitePort}/`), /<h1>Store/)
  appendFileSync(join(cwd, 'database.ts'), '\n')
  await dev.said(/shop-stock reloaded/)

  await dev.stop('SIGKILL')
  await eventually(
    async () => processesIn(cwd),
    (left) => left.length === 0,
  )
  assert.equal(connections, 0)

  // A mistake that was made between two runs holds back only its own service.
  edit('orders/main.ts', 'export default', 'export default default')
  const again = start()
  await again.said(/shop-orders cannot start: .*main\.ts:\d+/)
  await again.said(/shop is incomplete/)
  edit('orders/main.ts', 'default default', 'default')
  await again.said(/shop is ready/)
  assert.match(await order('chair'), /^409 /)
  assert.equal(await again.stop(), 0)
  assert.deepEqual(processesIn(cwd), [])

  const reset = start(['--reset'])
  await reset.said(/shop is ready/)
  assert.match(await order('chair'), /^200 /)
  assert.equal(await reset.stop(), 0)
})

const APP = `name: app
services:
  db: { database: "postgres:15" }
  api:
    path: api
    build: true
    count: 3
    hosts: [app.example/api]
    strip-prefix: /api
    release: knex migrate:latest
    env-file: production.env
    env: { DATABASE_URL: "{url:db}", ORIGIN: "https://{host:front}", MAIL: real }
  front: { path: front, build: true, hosts: [app.example] }
  admin: { path: admin, build: true, hosts: [admin.app.example], login: admin, secrets: { KEY: key } }
  seed: { path: api, command: echo seeded, once: true }
  mail: { image: "localhost/mail" }
environments:
  local:
    services:
      api: { env: { MAIL: none }, env-file: null }
`

const API = `const knex = require('knex')(require('./knexfile.js'))
const { ORIGIN, MAIL, LIVE_KEY, NODE_ENV } = process.env
require('node:fs').writeFileSync('started.log', 'Programs write beside their code')
require('express')()
  .get('/notes', async (_, response) => response.json({ ORIGIN, MAIL, LIVE_KEY, NODE_ENV, notes: await knex('notes') }))
  .listen(process.env.PORT, process.env.HOST, () => console.log('Listening'))`

const ADMIN = `import os
from flask import Flask
app = Flask(__name__)

@app.get("/")
def home():
    return os.environ["KEY"]

@app.get("/broken")
def broken():
    return 1 / 0
`

const migration = (sql: string): string => `exports.up = (knex) => knex.raw("${sql}")\nexports.down = () => {}`

test('programs run from their source, and what cannot run waits for its fix', {
  skip: NO_POSTGRES || isLeftOut('knex') || isLeftOut('express'),
}, async (t) => {
  const { cwd, env, sitePort, run, start, edit, install } = await projectFolder(t)
  await writeFolder(cwd, {
    'p2p.yaml': APP,
    'production.env': 'LIVE_KEY=live',
    'api/package.json': '{ "scripts": { "start": "node server.js" }, "dependencies": { "express": "*", "knex": "*" } }',
    'api/knexfile.js': `module.exports = { client: 'pg', connection: process.env.DATABASE_URL }`,
    'api/migrations/1.js': migration('CREAT TABLE notes (text text)'),
    'api/server.js': API,
    'front/package.json': '{ "scripts": { "dev": "vite" }, "devDependencies": { "vite": "*" } }',
    'front/index.html': '<h1>Front</h1>',
    'admin/requirements.txt': 'flask',
    'admin/app.py': ADMIN,
  })
  install('api/node_modules/express', EXPRESS)
  install('api/node_modules/knex', KNEX)
  install('api/node_modules/.bin/knex', join(KNEX, 'bin/cli.js'))
  edit('p2p.yaml', 'MAIL: real', `MAIL: real, NODE_PATH: ${JSON.stringify(join(root, 'node_modules'))}`)
  const notes = async () => JSON.parse((await visit(`http://localhost:${sitePort}/api/notes`)).slice(4))

  const dev = start()
  await dev.said(/app is incomplete: waiting for a fix to .*\n/)
  for (const line of [
    /These keys apply only to a cluster: count\n/,
    /admin needs no sign-in here/,
    /app-front cannot start: the package vite is not installed\. Run "npm install" in front/,
    /app-admin cannot start: p2p\.yaml:\d+:\d+: .*p2p secrets set app\/key --profile dev/,
    /app-mail cannot start: p2p\.yaml:\d+:\d+: it is a container.*"mail: null" under environments\.local/,
    /app-api cannot start: the release command .*syntax error at or near "CREAT"/,
    /app-seed seeded/,
  ])
    assert.match(dev.output(), line)

  edit('api/migrations/1.js', 'CREAT', 'CREATE')
  await dev.said(/Preview app-api at /)
  await dev.said(/app is incomplete/)
  const origin = `http://localhost:${sitePort}`
  assert.deepEqual(await notes(), { ORIGIN: origin, MAIL: 'none', NODE_ENV: 'development', notes: [] })

  await p2pRunner({ cwd, env, input: 'hunter2-hunter2' })('secrets', 'set', 'app/key', '--profile', 'dev')
  await dev.said(/Preview app-admin at http:\/\/admin\.localhost:\d+\/\n/)
  assert.equal(await visit(`http://admin.localhost:${sitePort}/`), '200 hunter2-hunter2')
  assert.match(await visit(`http://admin.localhost:${sitePort}/broken`), /^500 /)
  await dev.said(/> 11 \| +return 1 \/ 0/)

  edit('p2p.yaml', 'services:\n      api:', 'services:\n      mail: nul\n      api:')
  await dev.said(/Not applied: p2p\.yaml:\d+:\d+: .*mail/)
  install('front/node_modules/vite', join(root, 'node_modules/vite'))
  install('front/node_modules/.bin/vite', join(root, 'node_modules/vite/bin/vite.js'))
  edit('p2p.yaml', 'mail: nul', 'mail: null')
  await dev.said(/app is ready/)
  assert.match(await visit(`${origin}/`), /@vite\/client.*<h1>Front/s)

  // Vite updates the page through its own WebSocket, and is not restarted.
  const socket = new WebSocket(`ws://localhost:${sitePort}/`, 'vite-hmr')
  await once(socket, 'message')
  const update = once(socket, 'message')
  edit('front/index.html', 'Front', 'Edited')
  assert.match(((await update)[0] as MessageEvent).data, /full-reload/)
  socket.close()

  // A new migration may still be empty, so it waits.
  await writeFolder(cwd, { 'api/migrations/2.js': migration("INSERT INTO notes VALUES ('first')") })
  await dev.said(/A migration of app-api has changed/)
  await dev.said(/app-api reloaded/)
  assert.deepEqual((await notes()).notes, [])
  appendFileSync(join(cwd, 'p2p.yaml'), '\n')
  await dev.said(/app is ready/)
  const shell = ['db', 'shell', 'app-db', '--profile', 'dev', '--', '-Atc', 'TABLE notes']
  assert.equal(await p2pRunner({ cwd, env })(...shell), 'first\n')
  assert.match(await run('logs', 'app-api'), /Listening/)

  edit('api/server.js', 'const knex =', 'const knex knex =')
  await dev.said(/> 1 \| const knex knex/)
  await dev.said(/The previous version is still running/)
  assert.deepEqual((await notes()).notes, [{ text: 'first' }])

  edit('p2p.yaml', 'mail: null', 'mail: null\n      admin: null')
  edit('api/server.js', 'const knex knex =', 'const knex =')
  await dev.said(/app is ready/)
  await eventually(
    () => visit(`http://admin.localhost:${sitePort}/`),
    (page) => page.startsWith('404 '),
  )

  assert.equal(await dev.stop(), 0)
  assert.deepEqual(processesIn(cwd), [])
  assert.doesNotMatch(dev.output(), /app-front reloaded|hunter2/)
  assert.equal(dev.output().match(/app-seed seeded/g)?.length, 1)
})

test('a server that is not installed leaves out only the services that need it', async (t) => {
  const { cwd, env, sitePort, start } = await projectFolder(t)
  await writeFolder(cwd, {
    'p2p.yaml': `name: site
services:
  cache: { database: "valkey:8" }
  worker: { path: docs, command: sleep 1000, env: { CACHE: "{url:cache}" } }
  docs: { path: . }`,
    'index.html': '<h1>Docs</h1>',
    'docs/empty': '',
  })

  const dev = start()
  await dev.said(/site-cache cannot start: p2p\.yaml:3:\d+: Valkey 8 is not installed\. Install it/)
  await dev.said(/site-worker cannot start: it needs site-cache/)
  await dev.said(/site is incomplete/)
  assert.match(await visit(`http://localhost:${sitePort}/`), /^200 <h1>Docs/)
  assert.match(await visit(`http://localhost:${sitePort}/.p2p/plot`), /^404 /)

  const second = await p2p(['dev', '--port', String(await freePort()), '--reset'], { cwd, env })
  assert.notEqual(second.code, 0)
  assert.match(second.stderr, /in use|already running|locked/)
  assert.match(await visit(`http://localhost:${sitePort}/`), /^200 /)
  assert.equal(await dev.stop(), 0)
})
