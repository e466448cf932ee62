/* `p2p test` with a real PostgreSQL, migrated by Knex and by Alembic. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { chmodSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { dirname, join, resolve } from 'node:path'
import { test, type TestContext } from 'node:test'
import { KNEX } from '../../../scripts/parts.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { isLeftOut } from '../support/left-out.ts'
import { freePort, p2p } from '../support/node-process.ts'
import { copyShop } from '../support/shop-example.ts'

const root = resolve(import.meta.dirname, '../../..')
const skip = isLeftOut('nginx, mosquitto, gunicorn, postgres')

/** The shell's variables and the file name a server that stands for production. It must get no connection. */
async function projectFolder(t: TestContext, files: Record<string, string>) {
  const cwd = temporaryDirectory(t)
  const TMPDIR = temporaryDirectory(t)
  chmodSync(TMPDIR, 0o755)

  let connections = 0
  const port = await freePort()
  const production = createServer((socket) => void (connections++, socket.destroy())).listen(port, '127.0.0.1')
  t.after(() => production.close())
  await once(production, 'listening')
  const url = `postgresql://app:secret@127.0.0.1:${port}/app`

  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true })
    writeFileSync(join(cwd, path), text.replace('PRODUCTION', url))
  }
  for (const [path, text] of Object.entries(files)) write(path, text)

  // Debian's Python has Alembic.
  const PATH = `${dirname(process.execPath)}:/usr/bin:${process.env['PATH']}`
  const env = {
    XDG_CONFIG_HOME: join(cwd, '.xdg'),
    PATH,
    TMPDIR,
    DATABASE_URL: url,
    SHELL_URL: url,
    P2P_URL: `https://127.0.0.1:${port}`,
  }

  async function run(...args: string[]): Promise<{ code: number | null; text: string }> {
    const { code, stdout, stderr } = await p2p(['test', ...args], { cwd, env })
    assert.equal(connections, 0)
    assert.deepEqual(
      readdirSync(TMPDIR).filter((name) => name.startsWith('p2p-test-')),
      [],
    )
    return { code, text: stdout + stderr }
  }
  return { cwd, write, run }
}

const ROWS_TEST = `import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { beforeEach, describe, it, test } from 'node:test'
import { db } from './db.ts'

const count = async (table) => (await db.query('SELECT count(*)::int FROM ' + table)).rows[0].count
beforeEach(() => db.query("INSERT INTO plans (name) VALUES ('own') ON CONFLICT DO NOTHING"))

async function fills() {
  assert.deepEqual((await db.query('SELECT id, loud FROM plans ORDER BY 1')).rows, [{ id: 1, loud: 'FREE' }, { id: 2, loud: 'OWN' }])
  assert.deepEqual((await db.query('INSERT INTO orders (plan) VALUES (1) RETURNING id')).rows, [{ id: 1 }])
  await db.query("UPDATE plans SET name = name || '!'; CREATE TABLE IF NOT EXISTS later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
}

test('first', fills)
test('skips itself', async (t) => { await fills(); t.skip() })
describe('a suite', () => { it('second', fills); it('third', fills) })
test('a subtest or a process keeps the rows', async (t) => {
  await fills()
  execFileSync(process.execPath, [...process.execArgv.filter((each) => !each.startsWith('--test')), '-e', ''])
  await t.test('inner', async () => assert.equal(await count('orders'), 1))
})
test('leaves a transaction open', async (t) => {
  await fills()
  const client = await db.connect()
  client.on('error', () => {}).once('error', () => client.release(true))
  await client.query('BEGIN; LOCK orders')
})
test('last', fills)
`

const KNEX_PROJECT = {
  'p2p.yaml': `name: app
services:
  db: { database: "postgres:17" }
  orders:
    path: .
    release: node node_modules/knex/bin/cli.js migrate:latest --knexfile knexfile.cjs
    env: { DATABASE_URL: "{url:db}", OLD_URL: "PRODUCTION", PLAN: free }
    secrets: { KEY: key }
`,
  'package.json': '{ "type": "module" }',
  'knexfile.cjs': `if (process.env.SHELL_URL || !process.env.OLD_URL.includes('.invalid')) throw new Error('Got a real address')
module.exports = { client: 'pg', connection: process.env.DATABASE_URL }`,
  'migrations/1.cjs': `exports.down = () => {}
exports.up = async (knex) => {
  await knex.raw('CREATE TABLE plans (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name text UNIQUE, loud text GENERATED ALWAYS AS (upper(name)) STORED)')
  await knex.schema.createTable('orders', (table) => { table.increments(); table.integer('plan').references('plans.id') })
  await knex('plans').insert({ name: process.env.PLAN })
}`,
  'db.ts': `import pg from 'pg'
export const db = new pg.Pool({ connectionString: process.env.DATABASE_URL, allowExitOnIdle: true })`,
  'main.ts': `import { defineService, method } from 'p2p-core/service'
import { db } from './db.ts'
export const confirmed = []
export default defineService({ name: 'orders', version: '1.0.0', description: '', methods: {
  place: method({ description: '', async handler({ end }, { service }) {
    const transaction = await db.connect()
    await transaction.query('BEGIN; INSERT INTO orders (plan) VALUES (1)')
    await service.proxy.orders.later.confirm({}, { transaction })
    await transaction.query(end)
    transaction.release()
  } }),
  confirm: method({ description: '', handler: async () => void confirmed.push((await db.query('TABLE orders')).rowCount) }),
} })`,
  'one.test.ts': ROWS_TEST,
  'two.test.ts': ROWS_TEST,
  'tasks.test.ts': `import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startTestService } from 'p2p-core/testing'
import orders, { confirmed } from './main.ts'
for (const round of [1, 2]) test('a task exists if its transaction commits', async (t) => {
  const { client } = await startTestService(t, orders)
  await client.place({ end: 'ROLLBACK' })
  await client.place({ end: 'COMMIT' })
  assert.deepEqual(confirmed.splice(0), [1])
})`,
}

test('each test gets the migrated database without the rows of others', {
  skip: skip || isLeftOut('knex'),
}, async (t) => {
  const { cwd, write, run } = await projectFolder(t, KNEX_PROJECT)
  mkdirSync(join(cwd, 'node_modules'))
  symlinkSync(KNEX, join(cwd, 'node_modules/knex'))
  symlinkSync(join(root, 'node_modules/pg'), join(cwd, 'node_modules/pg'))

  const passed = await run()
  assert.equal(passed.code, 0, passed.text)
  assert.match(passed.text, /pass 16\b/)

  write('migrations/2.cjs', "exports.down = () => {}; exports.up = (knex) => knex.raw('DROP TABLE misspelt')")
  const failed = await run()
  assert.notEqual(failed.code, 0)
  assert.match(failed.text, /misspelt[^]*The release command of orders failed/)
})

test('a server that cannot run fails only the tests that need it, with the fix', async (t) => {
  const { cwd, write, run } = await projectFolder(t, {
    ...KNEX_PROJECT,
    'p2p.yaml': KNEX_PROJECT['p2p.yaml'].replace('"postgres:17"', '"postgres:17", image: localhost/own'),
    'alone/main.test.ts': '',
  })
  mkdirSync(join(cwd, 'node_modules'))
  symlinkSync(join(root, 'node_modules/pg'), join(cwd, 'node_modules/pg'))
  assert.equal((await run('alone')).code, 0)

  write('alone/main.test.ts', "import { db } from '../db.ts'\nawait db.query('SELECT')")
  const { code, text } = await run('alone')
  assert.notEqual(code, 0)
  assert.match(text, /error: The test database db does not run: .*P2P_CONTAINER_ENGINE/)
})

test('a Python service gets it through "uses" and secrets', { skip: skip || isLeftOut('alembic') }, async (t) => {
  const { run } = await projectFolder(t, {
    'p2p.yaml': `name: app
services:
  db: { database: "postgres:15" }
  notes:
    path: notes
    release: python3 -m alembic upgrade head
    uses: { sql: "db:sql" }
    secrets: { PGUSER: db.user, PGPASSWORD: db.password }
    env: { PGHOST: "{uses:sql.host}", PGPORT: "{uses:sql.port}", PGDATABASE: app }
`,
    'notes/main.py': 'from layers.service import BaseService\nclass Run(BaseService):\n    version = "1.0.0"',
    'notes/alembic.ini': '[alembic]\nscript_location = migrations',
    'notes/migrations/env.py': `from alembic import context
from sqlalchemy import create_engine
with create_engine("postgresql://").begin() as connection:
    context.configure(connection=connection)
    context.run_migrations()`,
    'notes/migrations/versions/1.py': `from alembic import op
revision, down_revision = "1", None
def upgrade():
    op.execute("CREATE TABLE notes (id serial)")`,
    'notes/test_main.py': `import psycopg2, unittest
connection = psycopg2.connect("")
connection.autocommit = True
class Notes(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        connection.cursor().execute("INSERT INTO notes DEFAULT VALUES")
    async def test_one(self):
        cursor = connection.cursor()
        cursor.execute("SELECT id, version_num FROM notes, alembic_version")
        self.assertEqual(cursor.fetchall(), [(1, "1")])
    test_two = test_one`,
  })

  const { code, text } = await run('notes')
  assert.equal(code, 0, text)
  assert.match(text, /Ran 2 tests/)
})

test("the shop's tests pass", { skip }, async (t) => {
  const { cwd, run } = await projectFolder(t, {})
  copyShop(cwd)

  const { code, text } = await run()
  assert.equal(code, 0, text)
  assert.match(text, /the only chair is sold once/)
})

test("the tests of a project's Python services run too", async (t) => {
  const { run } = await projectFolder(t, {
    'p2p.yaml': 'name: shop\nservices:\n  prices: { path: prices }\n',
    'prices/main.py': 'from layers.service import BaseService\nclass Run(BaseService): pass\n',
    'prices/test_main.py':
      'import unittest\nclass Test(unittest.TestCase):\n  def test_sum(self): self.assertEqual(1, 2)\n',
  })
  const { code, text } = await run()
  assert.match(text, /Python tests in prices:[^]*FAIL: test_sum/)
  assert.equal(code, 1)
})
