/* Real clients reach their databases on the usual ports and over TLS: from programs and containers, on nodes with and without a shim. */
import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:net'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2pRunner } from '../support/node-process.ts'

const MODULES = join(import.meta.dirname, '../../../node_modules')
const PG_MODULES =
  'pg pg-connection-string pg-int8 pg-pool pg-protocol pg-types pgpass postgres-array postgres-bytea postgres-date postgres-interval split2 xtend'
const PSQL = '/usr/lib/postgresql/15/bin/psql'

/** Each client ignores the port, and prints `ok`. */
const FILES = {
  'package.json': '{"name":"app","version":"1.0.0"}',
  'pg.js': `const { Client } = require('./modules/node_modules/pg')
const { DATABASE_URL } = process.env
const ways = [{}, { ssl: true }, { connectionString: DATABASE_URL, ssl: true }, { connectionString: DATABASE_URL + '?sslmode=require' }]
Promise.all(ways.map(async (way) => {
  const client = new Client(way)
  await client.connect()
  const { rows } = await client.query('SELECT length($1::text) AS sent, repeat($1, 2) AS back', ['x'.repeat(1e6)])
  if (rows[0].sent !== 1e6 || rows[0].back.length !== 2e6) throw new Error('truncated')
  await client.end()
})).then(() => console.log('ok'))`,
  'other-name.js': `const { Client } = require('./modules/node_modules/pg')
const { connect } = require('net')
const stream = () => Object.assign(connect(5432, process.env.PGHOST), { connect() {} })
new Client({ host: process.argv[2], stream, ssl: true }).connect().catch((error) => console.log(error.code)).then(() => process.exit())`,
  'authority.js': `const text = require('fs').readFileSync(process.env.NODE_EXTRA_CA_CERTS, 'utf8')
console.log(text.includes('PRIVATE'), /BEGIN/.test(text) && new (require('crypto').X509Certificate)(text).ca)`,
  'client.py': `import psycopg2
assert psycopg2.connect(sslmode='require').info.ssl_in_use
print('ok')`,
}
const SDK_SERVICE = `import { once } from 'node:events'
import { connect } from 'node:tls'
import { defineService } from 'p2p-core/service'
export default defineService({
  name: 'sdk',
  version: '1.0.0',
  methods: {},
  async initialize() {
    const socket = connect(6379, process.env.REDIS_HOST)
    await once(socket, 'secureConnect')
    socket.destroy()
    console.log('verified', socket.authorized)
  },
})`
const PARTS = { PGHOST: 'host', PGUSER: 'user', PGPASSWORD: 'password', PGDATABASE: 'name' }

const missing = ['redis-server', 'nginx, mosquitto, gunicorn, postgres', 'django, psycopg2, tcpdump'].find(isLeftOut)

/** Listens as the machine's own PostgreSQL does with `listen_addresses = '*'`. */
async function listenOnAll(): Promise<Server> {
  const server = createServer((socket) => socket.destroy()).unref()
  await once(server.listen(5432, '0.0.0.0'), 'listening')
  return server
}

test('databases are where apps expect them', { skip: NO_ENGINE || (missing && `needs ${missing}`) }, async (t) => {
  const engine = await startEngine('docker')
  const host = `unix://${engine.socketPath}`
  await engine.load(await busyboxImage({ Cmd: ['sleep', '3600'], StopSignal: 'SIGKILL' }), 'localhost/app:1')

  const home = makeHome(t)
  const cwd = home.directory
  const app = join(cwd, 'app')
  mkdirSync(app)
  mkdirSync(join(cwd, 'sdk'))
  writeFileSync(join(cwd, 'sdk/main.ts'), SDK_SERVICE)
  for (const [name, content] of Object.entries(FILES)) writeFileSync(join(app, name), content)
  for (const name of PG_MODULES.split(' '))
    cpSync(join(MODULES, name), join(cwd, 'modules/node_modules', name), { recursive: true })
  for (const name of ['pg.js', 'other-name.js'] as const)
    writeFileSync(join(app, name), FILES[name].replace('./modules', join(cwd, 'modules')))

  const cluster = await startCluster(t, home, {
    workers: { w1: { container_engine: host } },
    config: { rate_limit_enabled: false },
  })
  const run = p2pRunner({ cwd, env: { DOCKER_HOST: host } })
  await run('login', '--credential-file', cluster.operatorFile)
  const restartWorker = async (whileStopped?: () => Promise<void>): Promise<void> => {
    await cluster.nodes['w1']?.stop()
    await whileStopped?.()
    cluster.launch('w1', { isAlone: true })
  }
  // Only a node without an IPC channel has a shim.
  await restartWorker()
  await eventually(() => run('ping', 'w1').catch(() => ''), Boolean)

  const folders = ['/usr', '/lib', '/lib64', dirname(process.execPath), app, join(cwd, 'modules')]
  const on = (node: string) => ({ label: { node }, 'healthy-for': '1s' })
  const env = {
    ...Object.fromEntries(Object.entries(PARTS).map(([name, part]) => [name, `{url:db.${part}}`])),
    DATABASE_URL: '{url:db}',
    REDIS_HOST: '{url:cache.host}',
    REDISCLI_AUTH: '{url:cache.password}',
  }
  const grant = ['net', ...folders.map((path) => `read=${path}`)]
  const program = (node: string, variables: object = env) => ({
    ...on(node),
    path: 'app',
    exec: { command: 'sleep', args: ['3600'] },
    permissions: { net: true, read: [join(cwd, 'modules')] },
    grant,
    env: variables,
  })
  const container = {
    ...on('w1'),
    image: 'localhost/app:1',
    container: { cwd: app, mounts: Object.fromEntries(folders.map((path) => [path, path])) },
    permissions: { net: true, read: folders },
    grant,
    env,
  }
  const db = { ...on('w1'), database: 'postgres:15', container: false }
  const deploy = (name: string, services: object) => {
    writeFileSync(join(cwd, 'p2p.yaml'), JSON.stringify({ name, services }))
    return run('deploy', '--deadline', '5m')
  }
  const sh = async (service: string, line: string) => (await run('exec', service, '--', 'sh', '-c', line)).trim()
  const query = (service: string, options = '') => sh(service, `${options} ${PSQL} -Atc 'SELECT * FROM project'`)
  const migration = (name: string) =>
    `env PGSSLMODE=require ${PSQL} -c "CREATE TABLE IF NOT EXISTS project AS SELECT '${name}'"`

  await t.test("an app that gets only a URL leaves the port to the machine's own server", async () => {
    await deploy('blog', { db, web: program('w1', { DATABASE_URL: '{url:db}' }) })
    assert.equal(await sh('blog-web', `${PSQL} "$DATABASE_URL?sslmode=require" -Atc 'SELECT 1'`), '1')

    await once((await listenOnAll()).close(), 'close')
  })

  const cache = { ...on('coordinator-1'), database: 'redis:7' }
  const { REDIS_HOST: _host, REDISCLI_AUTH: _auth, ...onlySql } = env
  await deploy('blog', { db, web: { ...container, env: onlySql, release: migration('blog') } })
  await deploy('shop', {
    db,
    cache,
    near: { ...program('w1'), release: migration('shop') },
    far: program('coordinator-1'),
    boxed: container,
    sdk: { ...on('w1'), path: 'sdk', permissions: { net: true }, grant: 'net', env },
    anonymous: {
      ...program('w1', { REDIS_HOST: '{url:cache.host}' }),
      exec: { command: 'sh', args: ['-c', 'while sleep 1; do echo Error: $(redis-cli -h $REDIS_HOST ping) >&2; done'] },
    },
    job: { ...program('w1'), once: true, exec: { command: PSQL, args: ['sslmode=require', '-c', 'SELECT 1'] } },
  })

  for (const service of ['shop-near', 'shop-far', 'shop-boxed'])
    await t.test(`${service} connects with and without TLS`, async () => {
      const node = process.execPath
      assert.equal(await query(service, 'PGSSLMODE=disable'), 'shop')
      assert.equal(await query(service, 'PGSSLMODE=verify-full PGSSLROOTCERT=$NODE_EXTRA_CA_CERTS'), 'shop')
      assert.equal(await sh(service, `${node} pg.js`), 'ok')
      assert.equal(await sh(service, 'PYTHONHOME=/usr /usr/bin/python3 client.py'), 'ok')
      for (const tls of ['', '--tls --cacert $NODE_EXTRA_CA_CERTS'])
        assert.equal(await sh(service, `/usr/bin/redis-cli ${tls} -h $REDIS_HOST ping`), 'PONG')
    })

  await t.test('a service that is written with the SDK trusts the certificate', async () => {
    await eventually(
      () => run('logs', 'shop-sdk'),
      (text) => text.includes('verified true'),
    )
  })

  await t.test('p2p why says that an app sends no password', async () => {
    await eventually(
      () => run('why', 'shop-anonymous').catch(String),
      (text) => /sent no password/.test(text),
    )
    await run('stop', 'shop-anonymous')
  })

  await t.test('containers that share an address reach their own databases', async () => {
    assert.equal(await sh('blog-web', 'echo $PGHOST'), await sh('shop-boxed', 'echo $PGHOST'))
    assert.equal(await query('blog-web'), 'blog')
  })

  await t.test('the trusted certificate is no good for another name, and cannot sign one', async () => {
    for (const name of ['db.example', '127.0.0.2'])
      assert.equal(await sh('shop-near', `${process.execPath} other-name.js ${name}`), 'ERR_TLS_CERT_ALTNAME_INVALID')
    assert.equal(await sh('shop-near', `${process.execPath} authority.js`), 'false false')
  })

  await t.test('a connection with TLS outlives the node process, and the certificate stays', async () => {
    const certificate = await sh('shop-near', 'cat $NODE_EXTRA_CA_CERTS')
    const session = `(echo 'SELECT 1;'; until [ -e /tmp/go ]; do sleep 0.1; done; echo 'CREATE TABLE survived ();') | ${PSQL} "sslmode=require application_name=held"`
    await deploy('held', {
      db,
      web: {
        ...container,
        env: onlySql,
        container: { ...container.container, args: ['sh', '-c', `${session}; sleep 3600`] },
      },
    })
    const ask = (text: string) => sh('held-web', `${PSQL} -Atc "${text}"`).catch(String)
    const heldSession = () => ask("SELECT pid FROM pg_stat_activity WHERE application_name = 'held'")
    const pid = await eventually(heldSession, (found) => /^\d+$/.test(found))

    await run('service', 'reload', '--config', cluster.files['w1'] as string)
    await eventually(heldSession, (found) => found === pid)
    await sh('held-web', 'touch /tmp/go')
    await eventually(
      () => ask('SELECT count(*) FROM survived'),
      (found) => found === '0',
    )
    assert.equal(await sh('shop-near', 'cat $NODE_EXTRA_CA_CERTS'), certificate)
    assert.equal(await sh('shop-near', `${process.execPath} pg.js`), 'ok')
  })

  await t.test("the machine's own server keeps its port, even if the node starts before it", async () => {
    const untilUp = async (): Promise<void> => {
      for (const service of ['shop-near', 'shop-boxed'])
        await eventually(
          () => sh(service, `${PSQL} "$DATABASE_URL" -Atc 'SELECT * FROM project'`).catch(String),
          (found) => found === 'shop',
        )
    }
    await run('stop', 'shop-far')
    let own: Server | undefined
    await restartWorker(async () => void (own = await listenOnAll()))
    await untilUp()
    await eventually(
      () => run('logs', 'shop-near'),
      (text) => /does not offer port 5432 for it, because another server of this machine has used it/.test(text),
    )

    await restartWorker(async () => void own?.close())
    await untilUp()
    await once((await listenOnAll()).close(), 'close')
  })

  await cluster.nodes['w1']?.stop()
})
