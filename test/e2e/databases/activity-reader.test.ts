/* Reads the activity of real PostgreSQL servers. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NEW_POSTGRES, OLD_POSTGRES } from '../../../scripts/parts.ts'
import { NO_FREE_CONNECTION } from '../../../src/databases/contract/activity.ts'
import { redactQuery } from '../../../src/databases/engines/postgres/redact-query.ts'
import { script } from '../../../src/databases/engines/script.ts'
import { fc } from '../../support/fast-check.ts'
import { isLeftOut } from '../support/left-out.ts'
import { lonePostgres } from '../support/lone-postgres.ts'
import { eventually } from '../support/node-process.ts'

const SERVERS = [
  ['13', OLD_POSTGRES, 'postgresql 13'],
  ['15', '/usr/lib/postgresql/15', 'nginx, mosquitto, gunicorn, postgres'],
  ['18', NEW_POSTGRES, 'postgresql 18'],
] as const
const EVERYTHING = { queries: true, tables: true }

/** Z and 7 occur only in values, so that even a part of one is noticed. */
const VALUE = /[Z7]/
const PIECES = [
  'Z',
  ' Z ',
  'Z7',
  "'",
  "''",
  '\\',
  "\\'",
  '"',
  '$$',
  '$a$',
  '--',
  '/*',
  '*/',
  '\n',
  '\r',
  ';',
  'é',
  '\u00a0',
]
const TEXT = fc.array(fc.constantFrom(...PIECES), { maxLength: 6 }).map((pieces) => `${pieces.join('')}Z`)
const doubled = (text: string): string => text.replaceAll("'", "''")
const escaped = (text: string): string => text.replace(/['\\]/g, '\\$&')

function statements(isConforming: boolean): fc.Arbitrary<string> {
  const plain = isConforming ? doubled : escaped
  const string = fc.oneof(
    TEXT.map((text) => `'${plain(text)}'`),
    TEXT.map((text) => `E'${escaped(text)}'`),
    TEXT.map((text) => `e'Z' -- Z'\n '${escaped(text)}'`),
    TEXT.map((text) => `$b$${text}$b$`),
    TEXT.map((text) => `$é$${text}$é$`),
    TEXT.map((text) => `$$${text.replaceAll('$', '')}$$`),
    TEXT.map((text) => (isConforming ? `U&'${doubled(text)}!0077' UESCAPE '!'` : `'${plain(text)}'`)),
  )
  const other = fc.constantFrom(
    '7',
    '-7.7',
    '.7e+7',
    '7.E7',
    "x'77'",
    "N'Z'",
    "date'2007-07-07'",
    'ARRAY[7,7]',
    '7+/*Z*/7',
  )
  const gap = fc.oneof(
    fc.constant(' '),
    TEXT.map((text) => `--${text.replace(/[\n\r]/g, '')}\r`),
    TEXT.map((text) => `/* Z /* ${text.replaceAll('*', '')} */ Z' */`),
  )
  const alias = fc.constantFrom('a', 'a$$', 'a$b$', `"it's"`, '"a""--"', '"/*"', 'é$$')
  const column = fc.tuple(gap, fc.oneof(string, string, other), gap, fc.constant('AS '), alias)

  const statement = fc.oneof(
    {
      weight: 4,
      arbitrary: fc
        .array(column, { minLength: 1, maxLength: 4 })
        .map((all) => `SELECT ${all.map((parts) => parts.join('')).join()}`),
    },
    string.map((value) => `UPDATE orders SET note=${value} WHERE id=7`),
    string.map((value) => `ALTER TABLE orders ALTER note SET DEFAULT ${value}`),
    string.map((value) => `COMMENT ON TABLE orders IS ${value}`),
    string.map((value) => `NOTIFY Z, ${value}`),
    string.map((value) => `DO $do$ BEGIN PERFORM ${value}; END $do$`),
    fc.constantFrom('SET app.tenant = Z', 'SET application_name TO "Z"', "ALTER ROLE app PASSWORD 'Z'", 'LISTEN "Z"'),
  )
  return fc.array(statement, { minLength: 1, maxLength: 2 }).map((all) => all.join(';'))
}

for (const [version, prefix, part] of SERVERS)
  test(`the activity of PostgreSQL ${version}`, { skip: isLeftOut(part) && `needs ${part}` }, async (t) => {
    const { start, connect, read, endSession } = await lonePostgres(t, prefix)
    const untilQueued = (count: number) =>
      eventually(
        () => read(),
        ({ locks }) => locks[0]?.waiting.length === count,
      )
    const open = (name: string) => connect({ application_name: name })

    await t.test('it says why the costliest queries are missing', async () => {
      const activity = await read(EVERYTHING)
      assert.match(activity.version, new RegExp(`^${version}\\.\\d+$`))
      assert.match(activity.queriesUnavailable ?? '', /shared_preload_libraries/)
      assert.deepEqual(activity.tables, [])
    })

    await start(
      'shared_preload_libraries=pg_stat_statements',
      'max_connections=15',
      'max_prepared_transactions=1',
      'fsync=off',
      'autovacuum=off',
    )
    const web = await open('shop-web')
    const admin = await connect({ user: 'postgres' })
    await web.query('CREATE TABLE orders (id int PRIMARY KEY, note text)')
    await web.query('INSERT INTO orders SELECT generate_series(1, 5000)')

    await t.test('recent costs begin with an earlier reading, and survive a reset', async () => {
      await web.query('SELECT pg_sleep(0.1)')
      assert.equal((await read(EVERYTHING)).queries?.[0]?.recentMs, undefined)

      for (const id of [1, 2]) await web.query(`SELECT pg_sleep(0.01) FROM orders WHERE id = ${id}`)
      const [first] = (await read(EVERYTHING)).queries ?? []
      assert.partialDeepStrictEqual(first, { query: 'SELECT pg_sleep($1) FROM orders WHERE id = $2', recentCalls: 2 })

      await admin.query('CREATE EXTENSION pg_stat_statements; SELECT pg_stat_statements_reset()')
      await web.query('SELECT pg_sleep(0)')
      assert.ok((await read(EVERYTHING)).queries?.every(({ recentMs = -1 }) => recentMs >= 0))
    })

    await t.test('the head of a queue is found, and only its own ID ends it', async () => {
      const report = await open('shop-worker')
      const migration = await open('shop-web release 1f')
      await report.query("BEGIN; SELECT FROM orders WHERE note = 'Zoe'")
      const migrated = migration.query('ALTER TABLE orders ADD paid boolean')
      await untilQueued(1)
      const page = web.query('SELECT count(*) FROM orders')

      const { locks, sessions } = await untilQueued(2)
      const holder = { service: 'shop-worker', query: 'BEGIN; SELECT FROM orders WHERE note = ?' }
      assert.partialDeepStrictEqual(locks, [{ holder, kind: 'table', table: 'orders' }])
      assert.partialDeepStrictEqual(sessions[1], { service: 'shop-web', application: 'release 1f' })
      assert.match((await read({ values: true })).sessions[0]?.query ?? '', /Zoe/)

      const { id, pid } = locks[0]?.holder ?? assert.fail()
      assert.equal(await endSession(`${pid}-000000`), false)
      assert.equal(await endSession(id), true)
      await Promise.all([migrated, page])
      await migration.end()
    })

    await t.test('a row that a prepared transaction holds is named by its table', async () => {
      await admin.query("BEGIN; UPDATE orders SET note = '' WHERE id = 1; PREPARE TRANSACTION 'left'")
      const update = web.query("UPDATE orders SET note = '' WHERE id = 1")
      const { locks } = await untilQueued(1)
      assert.partialDeepStrictEqual(locks, [{ holder: undefined, kind: 'row', table: 'orders' }])

      await admin.query("ROLLBACK PREPARED 'left'")
      await update
    })

    await t.test('replication and system processes cannot be ended', async () => {
      const standby = await connect({ user: 'postgres', replication: 'true' })
      const node = await connect({ user: 'postgres', application_name: 'p2p' })
      const query = `${script('postgres/scripts/activity-view.sql')} SELECT id FROM activity WHERE backend_type IN ('walsender', 'checkpointer') OR application_name = 'p2p'`
      const { rows } = await admin.query<{ id: string }>(query)

      assert.equal(rows.length, 3)
      for (const { id } of rows) await assert.rejects(endSession(id), /replication or system process/)
      await Promise.all([standby.end(), node.end()])
    })

    await t.test('no value of a generated statement is shown, wherever it is truncated', async () => {
      const client = await open('Zoe')
      for (const isConforming of [true, false]) {
        await client.query(`SET standard_conforming_strings = ${isConforming}`)
        for (const [index, statement] of fc.sample(statements(isConforming), 300).entries()) {
          await client.query('ROLLBACK; BEGIN')
          await client.query(statement).catch((error: unknown) => assert.fail(`${String(error)}: ${statement}`))
          for (let end = 1; end <= statement.length; end++)
            assert.doesNotMatch(redactQuery(statement.slice(0, end)), VALUE, statement.slice(0, end))

          if (index % 50 === 0) assert.doesNotMatch(JSON.stringify(await read(EVERYTHING)), /Z/)
        }
        await client.query('ROLLBACK')
      }

      const { rows } = await admin.query<{ query: string }>('SELECT query FROM pg_stat_statements')
      for (const { query } of rows) assert.doesNotMatch(redactQuery(query), /Z/, query)

      await assert.rejects(client.query("SELECT FROM orders WHERE note = 'the dogs' Zoe'"))
      assert.doesNotMatch(JSON.stringify(await read(EVERYTHING)), /Z/)
      await client.end()
    })

    await t.test('everything is read while a table is locked and the apps have every connection', async () => {
      const { rows } = await web.query<{ bytes: string }>("SELECT pg_total_relation_size('orders') AS bytes")
      await web.query('BEGIN; LOCK orders')
      const fill = (user: string) => connect({ user, application_name: 'shop-web' }).catch(() => undefined)
      await eventually(
        () => read(),
        ({ connections }) => connections.used === 2,
      )
      for (let count = 2; count < 12; count++) await eventually(() => fill('app'), Boolean)

      const { connections, tables, locks, queries } = await read(EVERYTHING)
      assert.partialDeepStrictEqual(connections, {
        used: 12,
        allowed: 12,
        holders: [{ service: 'shop-web', count: 11 }],
      })
      assert.partialDeepStrictEqual(tables, [{ name: 'orders', totalBytes: Number(rows[0]?.bytes) }])
      assert.partialDeepStrictEqual(locks, [{ table: 'orders', waitingMs: 0 }])
      assert.ok(queries?.length)

      for (let count = 12; count < 15; count++) await eventually(() => fill('postgres'), Boolean)
      await assert.rejects(read(), { message: NO_FREE_CONNECTION })
    })
  })
