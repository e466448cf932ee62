/* Runs real migration tools and plain SQL on real servers, while an app keeps writing, and asks whether they changed anything. */
import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { NEW_POSTGRES, OLD_POSTGRES } from '../../../scripts/parts.ts'
import {
  countsOf,
  releaseCommandOutcome,
  type WriteReading,
} from '../../../src/databases/plan/release-command-outcome.ts'
import type { ReleaseCommandOutcome, WriteCounts } from '../../../src/deploy/plan/data-history.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { isLeftOut } from '../support/left-out.ts'
import { lonePostgres } from '../support/lone-postgres.ts'
import { SQL_TOOLS } from '../support/sql-migrations.ts'
import { eventually } from '../support/node-process.ts'

const USUAL_POSTGRES = ['15', '/usr/lib/postgresql/15', 'nginx, mosquitto, gunicorn, postgres'] as const
const SERVERS = [['13', OLD_POSTGRES, 'postgresql 13'], USUAL_POSTGRES, ['18', NEW_POSTGRES, 'postgresql 18']] as const

const HARMLESS = [
  'CREATE TABLE IF NOT EXISTS orders (id int)',
  'UPDATE orders SET total = 1 WHERE id < 0',
  'SELECT count(*) FROM (SELECT FROM orders FOR UPDATE) AS locked',
  'CREATE TEMPORARY TABLE scratch (id serial PRIMARY KEY)',
  'ANALYZE',
]
/** The second of two equal commands must not pass for the app's. */
const HARMFUL = [
  'UPDATE orders SET total = total * 100 WHERE id = 1',
  'UPDATE orders SET total = total * 100 WHERE id = 1',
  'WITH gone AS (DELETE FROM orders WHERE id = 2 RETURNING id) SELECT count(*) FROM gone',
  'INSERT INTO prices VALUES (1)',
  'DO \\$\\$ BEGIN UPDATE prices SET cents = cents + 1; END \\$\\$',
  "COPY prices FROM PROGRAM 'echo 5'",
  'TRUNCATE prices',
  'ALTER TABLE orders RENAME note TO remark',
  'ALTER TABLE orders ALTER remark SET DEFAULT 1',
  "CREATE FUNCTION one() RETURNS int LANGUAGE sql AS 'SELECT 1'",
  'CREATE DATABASE queue',
]

/** Starts a server with the settings that the key `database` gives it, and an app that writes around every command. */
async function busyServer(t: TestContext, prefix: string) {
  const server = await lonePostgres(t, prefix)
  await server.start('shared_preload_libraries=pg_stat_statements', 'pg_stat_statements.track_utility=off', 'fsync=off')
  await server.sh(
    `psql -U app app -c 'CREATE TABLE orders (id serial, total int, note int)' -c 'CREATE TABLE prices (cents int)'`,
  )

  const takeOrder = (): Promise<string> => server.sh(`psql -U app app -c 'INSERT INTO orders (total) VALUES (7)'`)
  const read = async (): Promise<WriteReading> => ({ ...(await server.writes()), atMs: Date.now() })
  // A session reports its tables when it exits, which is just after its client has.
  const others = `psql -Atc "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'"`
  const settle = () =>
    eventually(
      () => server.sh(others),
      (count) => count.trim() === '1',
    )
  let previous: WriteCounts | undefined

  async function release(command: string): Promise<ReleaseCommandOutcome | undefined> {
    await takeOrder()
    await settle()
    const before = await read()

    await Promise.all([server.sh(command), takeOrder()])
    await settle()
    const after = await read()

    const outcome = releaseCommandOutcome(previous, before, after)
    previous = countsOf(after)
    return outcome
  }
  return { ...server, release }
}

for (const [version, prefix, part] of SERVERS)
  test(`PostgreSQL ${version} shows what plain SQL has changed`, {
    skip: isLeftOut(part) && `needs ${part}`,
  }, async (t) => {
    const { release, start } = await busyServer(t, prefix)
    const run = (sql: string) => release(`psql app -c "${sql}"`)
    assert.equal(await run('SELECT 1'), undefined, "the app's own writes are not known yet")

    for (const sql of HARMLESS) assert.equal(await run(sql), 'unchanged', sql)
    for (const sql of HARMFUL) assert.notEqual(await run(sql), 'unchanged', sql)
    assert.equal(await release(`psql queue -c 'CREATE TABLE jobs (id int)'`), 'changed')
    assert.equal(await run('SELECT 1'), 'unchanged')

    await start()
    assert.equal(await run('SELECT 1'), undefined, 'without pg_stat_statements, the writer of a row is unknown')
  })

/** The runner reads a test's parts from its own file. */
const TOOL_PARTS: Record<string, string> = {
  Knex: 'knex',
  Alembic: 'alembic',
  Django: 'django, psycopg2, tcpdump',
  Rails: 'active record',
}

for (const { name, command, files, migration } of SQL_TOOLS) {
  const missing = [TOOL_PARTS[name] ?? assert.fail(name), USUAL_POSTGRES[2]].find(isLeftOut)

  test(`${name} changes nothing unless it has a migration`, { skip: missing && `needs ${missing}` }, async (t) => {
    const { release } = await busyServer(t, USUAL_POSTGRES[1])
    const folder = temporaryDirectory(t)
    const migrate = () => release(`cd ${folder}; DATABASE_URL=postgresql://app@127.0.0.1:$PGPORT/app ${command}`)
    await writeFolder(folder, files)

    const migrations = ['CREATE TABLE carts (id int)', 'UPDATE orders SET total = total * 100', 'SELECT 1']
    for (const [index, sql] of migrations.entries()) {
      await writeFolder(folder, migration(index + 1, sql))
      assert.deepEqual([await migrate(), await migrate()], ['changed', 'unchanged'], sql)
    }
  })
}
