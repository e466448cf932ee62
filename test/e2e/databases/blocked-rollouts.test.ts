/* Deploys beside a forgotten transaction and a leak of connections. The database is on another node, behind a tunnel. */
import { NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { text as textOf } from 'node:stream/consumers'
import { test } from 'node:test'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { foldersOf, loadImage } from '../../faults/support/round-trip/deployment.ts'
import { type ManagedKind, managedMysql, managedPostgres } from '../../faults/support/round-trip/managed-kinds.ts'
import { startPlace } from '../../faults/support/round-trip/place.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort, p2p, p2pRunner } from '../support/node-process.ts'

const PSQL = '/usr/lib/postgresql/15/bin/psql -qAt -v ON_ERROR_STOP=1 "$URL"'
const MYSQL_OPTIONS = '--no-defaults --unbuffered -N -h 127.0.0.1 -P "$DB_PORT" -u "$DB_USER" app'

/** The home page needs one lasting connection. `?once=SQL` runs a statement, and `?keep=SQL` also leaves its session open. */
const appWith = (client: string): string => `
const { spawn } = require('node:child_process')
const query = (text, keeps) => new Promise((resolve, reject) => {
  const { stdin, stdout, stderr } = spawn('sh', ['-c', ${JSON.stringify(`exec ${client}`)}])
  stdin.on('error', () => {})[keeps ? 'write' : 'end'](text + ';\\n')
  stdout.once('data', resolve)
  stderr.once('data', (error) => reject(new Error(error)))
})
let isConnected = false
async function respond(search) {
  if (search.size > 0) return query(search.get('once') ?? search.get('keep'), search.has('keep'))
  isConnected ||= await query('SELECT 1', true)
  if (process.env.WORD === 'broken') throw new Error('this version is broken')
  return process.env.WORD ?? 'hello'
}
require('node:http').createServer((request, response) => respond(new URL(request.url, 'http://app').searchParams).then(
  (text) => response.end(text),
  (error) => { console.error(String(error)); response.writeHead(500).end('failed') },
)).listen(process.env.PORT)`

const missing = ['mariadb', 'mysql server', 'nginx, mosquitto, gunicorn, postgres'].find(isLeftOut)

test('a database does not hold up rollouts', {
  skip: NO_ENGINE || (missing && `needs ${missing}`),
  timeout: 900_000,
  concurrency: true,
}, async (t) => {
  const { engine, cli } = await startPlace(t, await startEngine('docker'), managedMysql('mysql').image, ['w1'])
  const { cwd } = cli
  const run = p2pRunner({ ...cli, includesStderr: true })
  const port = await freePort()
  await run('gateways', 'add', 'c1', '--http-port', `${port}`, '--https-port', `${await freePort()}`)

  async function failure(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await p2p(args, cli)
    assert.notEqual(code, 0, stdout + stderr)
    return stdout + stderr
  }

  async function project(name: string, { kind, version, image }: ManagedKind, client: string) {
    const host = `${name}.example`
    const db = {
      database: `${kind}:${version}`,
      image: await loadImage(engine, image, `localhost/${name}:${version}`, { isDebian: false }),
      container: { mounts: Object.fromEntries(foldersOf(image).map((path) => [path, path])) },
      grant: ['net', ...foldersOf(image).map((path) => `read=${path}`)],
      label: { node: 'w1' },
      'healthy-for': '1s',
      settings: { max_connections: 12 },
    }
    const env = { URL: '{url:db}', DB_PORT: '{url:db.port}', DB_USER: '{url:db.user}', MYSQL_PWD: '{url:db.password}' }
    const web = { path: '.', label: { node: 'c1' }, hosts: [host], env, release: 'sh migrate.sh', 'healthy-for': '1s' }
    const migrate = (text: string, prefix = '') =>
      writeFolder(`${cwd}/${name}`, { 'migrate.sh': `echo '${text}' | ${prefix} ${client}` })
    await writeFolder(`${cwd}/${name}`, {
      'p2p.yaml': JSON.stringify({ name, services: { db, web } }),
      'package.json': JSON.stringify({ name, scripts: { start: 'node app.js' } }),
      'app.js': appWith(client),
    })
    await migrate('CREATE TABLE orders (id int); INSERT INTO orders VALUES (1)')
    await run('deploy', name)

    const visit = async (search: { once?: string; keep?: string } = {}): Promise<string> => {
      const request = get({
        host: '127.0.0.1',
        port,
        path: `/?${new URLSearchParams(search).toString()}`,
        headers: { host },
      })
      const [response] = (await once(request, 'response')) as [IncomingMessage]
      return (await textOf(response)).trim()
    }
    const until = (search: Parameters<typeof visit>[0], expected: string) =>
      eventually(
        () => visit(search),
        (text) => text === expected,
      )
    // A refusal would not prove that the app has them all, because a health check may have had the last one.
    const leak = () =>
      kind === 'postgres'
        ? until({ keep: "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'shop-web'" }, '9')
        : until(
            { keep: "SELECT count(*) FROM information_schema.processlist WHERE host NOT RLIKE '^(127|localhost)'" },
            '12',
          )

    await until({}, 'hello')
    return { migrate, visit, until, leak }
  }

  const ORDERS = { once: 'SELECT * FROM orders' }
  const FORGOTTEN = { keep: 'BEGIN; SELECT * FROM orders' }
  const WAITING = { once: 'SELECT count(*) FROM pg_locks WHERE NOT granted' }
  const shop = await project('shop', managedPostgres(), PSQL)

  // Most of the time goes by while a rollout waits for its database, so the engines wait together.
  const otherEngines = (['mariadb', 'mysql'] as const).map((kind) =>
    t.test(`the metadata locks and connections of ${kind} are treated alike`, async () => {
      const { PATH, LD_LIBRARY_PATH = '' } = managedMysql(kind).image.env
      const client = `env PATH=${PATH} LD_LIBRARY_PATH=${LD_LIBRARY_PATH} ${kind} ${MYSQL_OPTIONS}`
      const blog = await project(kind, managedMysql(kind), client)
      await blog.visit(FORGOTTEN)
      await blog.migrate('ALTER TABLE orders ADD blocked int')
      const deploy = failure('deploy', kind)
      await blog.until(
        { once: "SELECT count(*) FROM information_schema.processlist WHERE state LIKE '%metadata lock'" },
        '1',
      )
      assert.equal(await blog.visit(ORDERS), '1')

      const [, remedy = ''] = /waited for a metadata lock .* -e '(KILL \d+)'/.exec(await deploy) ?? []
      assert.ok(remedy, await deploy)
      await run('db', 'shell', `${kind}-db`, '--admin', '--', '-e', remedy)
      await blog.leak()
      assert.match(await run('deploy', kind), /-web was stopped before its replacement started/)
      await blog.until(ORDERS, '1\tNULL')
    }),
  )

  await t.test('a container collects the statistics of queries from its first start', async () => {
    const queries = await run(
      'db',
      'shell',
      'shop-db',
      '--admin',
      '--',
      '-d',
      'postgres',
      '-c',
      'TABLE pg_stat_statements',
    )
    assert.match(queries, /INSERT INTO orders VALUES \(\$1\)/)
  })

  await t.test(
    'cancelling a deploy ends its statement, even if the server does not notice that the client has gone',
    async () => {
      await shop.visit(FORGOTTEN)
      await shop.migrate('SET client_connection_check_interval = 0; ALTER TABLE orders ADD cancelled int')
      const deploy = failure('deploy', 'shop')
      await shop.until(WAITING, '1')

      const [, id = ''] = /operations cancel (\d+)/.exec((await p2p(['why', 'shop'], cli)).stdout) ?? []
      await run('operations', 'cancel', id)
      await deploy
      assert.equal(await shop.visit(ORDERS), '1')
    },
  )

  await t.test(
    'a migration with a queue fails and names the holder, whether or not its driver reads PGAPPNAME',
    async () => {
      let output = ''
      for (const prefix of ['', 'env -u PGAPPNAME']) {
        await shop.migrate('ALTER TABLE orders ADD blocked int', prefix)
        const deploy = failure('deploy', 'shop')
        await shop.until(WAITING, '1')
        assert.equal(await shop.visit(ORDERS), '1')
        output = await deploy
        assert.match(output, /waited for a lock on orders while 1 query queued .* of shop-web, idle in transaction/)
      }

      const [, remedy = ''] = /end it with: p2p (db kill shop-db [\w-]+)/.exec(output) ?? []
      await run(...remedy.split(' '))
      assert.equal(await shop.visit(ORDERS), '1', 'no column was added later')
    },
  )

  await t.test('a stopped migration can clean up, and fails the deploy even if it ignores the error', async () => {
    const holder = await shop.visit({ keep: 'BEGIN; SELECT pg_backend_pid() FROM orders' })
    const statements = 'ALTER TABLE orders ADD blocked int; CREATE TABLE cleaned AS SELECT 1'
    await shop.migrate(`\\set ON_ERROR_STOP 0\n${statements}`)
    const deploy = failure('deploy', 'shop')
    await shop.until(WAITING, '1')
    assert.equal(await shop.visit(ORDERS), '1')

    assert.match(await deploy, /was stopped, because it waited for a lock on orders/)
    assert.equal(await shop.visit({ once: 'TABLE cleaned' }), '1')
    await shop.visit({ once: `SELECT pg_terminate_backend(${holder})` })
  })

  await t.test('the status names an index whose build has failed', async () => {
    await shop.visit({ once: 'CREATE INDEX CONCURRENTLY broken ON orders ((id / 0))' })
    assert.match(await run('db', 'status', 'shop-db'), /The index broken is invalid/)
  })

  await t.test('a migration that holds up nobody keeps waiting', async () => {
    const writer = await shop.visit({ keep: 'BEGIN; UPDATE orders SET id = 1 RETURNING pg_backend_pid()' })
    await shop.migrate('CREATE INDEX CONCURRENTLY ON orders (id)')
    const deploy = run('deploy', 'shop')
    await shop.until({ once: "SELECT count(*) FROM pg_locks, orders WHERE waitstart < now() - interval '8 s'" }, '1')
    assert.equal(await shop.visit({ once: `SELECT pg_terminate_backend(${writer})` }), 't')
    assert.doesNotMatch(await deploy, /was stopped/)
  })

  await t.test('an app that holds every connection is restarted and updated', async () => {
    await shop.migrate('SELECT 1')
    for (const command of ['restart shop-web', 'deploy shop']) {
      await shop.leak()
      assert.match(
        await run(...command.split(' ')),
        /shop-web was stopped before its replacement started, because shop-db/,
      )
      await shop.until(ORDERS, '1')
    }
  })

  await t.test('it serves again during a long migration', async () => {
    // The migration ends only when a visitor has reached the app.
    const loop = 'WHILE NOT EXISTS (SELECT FROM orders WHERE id = 2) LOOP PERFORM pg_sleep(0.2); END LOOP'
    await shop.migrate(
      `CREATE TABLE began AS SELECT 1; DO $$ BEGIN ${loop}; END $$; DELETE FROM orders WHERE id = 2; SELECT 6 * 7007`,
    )
    await shop.leak()
    const deploy = run('deploy', 'shop')
    await shop.until({ once: 'INSERT INTO orders SELECT 2 FROM began RETURNING id' }, '2')
    assert.match(await deploy, /42042/)
    await shop.migrate('SELECT 1')
  })

  await t.test('it is started again if its replacement is broken', async () => {
    await shop.leak()
    assert.match(
      await failure('env', 'set', 'shop', '--create', 'WORD=broken'),
      /The previous version was then started again/,
    )
    await shop.until({}, 'hello')
  })

  await Promise.all(otherEngines)
})
