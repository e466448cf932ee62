/* Runs the library of a service with the key `database`, and the scripts of backups, against real servers. */
import assert from 'node:assert/strict'
import { chmodSync, existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { NEW_POSTGRES, OLD_POSTGRES, VALKEY } from '../../../scripts/parts.ts'
import { script } from '../../../src/databases/engines/script.ts'
import { engineOfKind } from '../../../src/databases/engines/engines.ts'
import { installedDatabase } from '../support/installed-database.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually } from '../support/node-process.ts'

const lacks = (part: string) => ({ skip: isLeftOut(part) && `needs ${part}`, timeout: 300_000 })

test('Valkey 9 is dumped and loaded with the expiry of its hash fields', lacks('valkey server'), async (t) => {
  const { directory, data, sh, call, start, stop } = await installedDatabase(t, 'valkey', '9', VALKEY)
  const cli = (...words: string[]) => call('as_app cli "$@"', ...words)
  const dumps = {
    managed: () => call('as_admin dump >managed.rdb'),
    recognised: () => sh(`exec >recognised.rdb\n${engineOfKind('valkey').dumps.dump}`),
  }
  const contentOf = (name: string) => readFileSync(join(directory, `${name}.rdb`), 'latin1')
  await start('appendonly yes', 'repl-diskless-sync-delay 0')
  await cli('hset', 'cart', 'apples', '3', 'pears', '4')
  await dumps.managed()
  assert.match(contentOf('managed'), /^REDIS0011/, 'older releases can read a dump without such fields')
  await cli('hexpire', 'cart', '3600', 'fields', '1', 'apples')

  for (const [name, dump] of Object.entries(dumps))
    for (const busy of ['bgsave', 'bgrewriteaof'])
      await t.test(`${name}, during ${busy}`, async () => {
        await cli('config', 'set', 'rdb-key-save-delay', '500000')
        await cli(busy)
        await cli('config', 'set', 'rdb-key-save-delay', '0')
        await cli('set', 'latest', `${name} ${busy}`)
        await dump()
        assert.ok(contentOf(name).includes(`${name} ${busy}`))
      })

  await t.test('a save that fails or is cancelled never yields the earlier file', async () => {
    chmodSync(data, 0o555)
    await assert.rejects(dumps.recognised(), /could not save .*dump\.rdb/)
    assert.equal(contentOf('recognised'), '')
    chmodSync(data, 0o777)
    await dumps.recognised()
    // The server notices the end of that save a little later. Until then, it would be the one that is cancelled.
    await eventually(
      () => cli('info', 'persistence'),
      (info) => info.includes('rdb_bgsave_in_progress:0'),
    )
    await cli('config', 'set', 'rdb-key-save-delay', '100000000')
    const cancelled = assert.rejects(dumps.managed(), /could not save/)
    await eventually(
      () => cli('bgsave', 'cancel'),
      (said) => said.includes('cancelled'),
    )
    await cancelled
    await cli('config', 'set', 'rdb-key-save-delay', '0')
  })

  for (const isNew of [false, true])
    await t.test(`the dump loads ${isNew ? 'into an empty directory' : 'over an append-only file'}`, async () => {
      await cli('flushall')
      await stop()
      if (isNew) await sh('rm -r data/*')
      await sh(`exec <recognised.rdb\n${script('redis/scripts/load.sh')}`)
      await start('appendonly yes')
      assert.match(await cli('httl', 'cart', 'fields', '2', 'apples', 'pears'), /^3\d{3}\n-1$/)
    })

  await t.test('a server that never saves keeps no file', async () => {
    await cli('config', 'set', 'save', '')
    rmSync(join(data, 'dump.rdb'))
    await dumps.managed()
    assert.match(contentOf('managed'), /^VALKEY.*apples/s)
    assert.equal(existsSync(join(data, 'dump.rdb')), false)
  })
})

const POSTGRES = [
  ['13', OLD_POSTGRES, 'postgresql 13'],
  ['15', '/usr/lib/postgresql/15', 'nginx, mosquitto, gunicorn, postgres'],
  ['18', NEW_POSTGRES, 'postgresql 18'],
] as const

for (const [version, prefix, part] of POSTGRES)
  test(`PostgreSQL ${version} finds and repairs changed collations`, lacks(part), async (t) => {
    const { sh, call, start } = await installedDatabase(t, 'postgres', version, prefix)
    const SHOP = 'the shop=é'
    const sql = (text: string, database = SHOP) =>
      call('in_database() { PGDATABASE=$1 sql -c "$2"; }; as_admin in_database "$@"', database, text)
    const stale = async () =>
      (await call('as_admin collations'))
        .split('\n')
        .filter(Boolean)
        .map((line) => JSON.parse(line.replace('stale=', '')) as Record<string, string>)
        .map(({ database, name }) => `${database}: ${name}`)
    const reindex = () => call('as_admin reindex')
    /** The server takes the locale xx_XX from these files, so it really sorts differently afterwards. */
    const sortLike = async (locale: string) => {
      await sh(
        `rm -rf xx_XX.utf8; cp -r /usr/lib/locale/C.utf8 xx_XX.utf8; ${locale === 'C' ? '' : `localedef -i ${locale} -f UTF-8 ./xx_XX.utf8`}`,
      )
      await start('-F')
    }
    /** Only the version cannot be changed for real. */
    const record = (old: string) =>
      sql(
        version === '13'
          ? `COMMENT ON COLLATION "default" IS 'p2p {"version": "${old}"}'`
          : `UPDATE pg_database SET datcollversion = nullif('${old}', '') WHERE datname = current_database()`,
      )
    await sortLike('C')
    // An automatic ANALYZE takes a transaction ID, which would look like a write of the check.
    await sql('ALTER SYSTEM SET autovacuum = off', 'app')
    await sql('SELECT pg_reload_conf()', 'app')
    await sql(`CREATE DATABASE "${SHOP}" TEMPLATE template0 LOCALE 'xx_XX.utf8'`, 'app')
    await sql(`CREATE TABLE users (id serial PRIMARY KEY, name text UNIQUE, tags jsonb); CREATE INDEX ON users (tags);
      CREATE INDEX ON users (lower(name)); CREATE TABLE parts (name text) PARTITION BY RANGE (name);
      INSERT INTO users (name) SELECT letter || n FROM unnest('{a,B,c,D}'::text[]) letter, generate_series(1, 500) n`)
    assert.deepEqual(await stale(), [])
    const snapshot = () => sql('SELECT pg_current_snapshot()')
    const before = await snapshot()
    assert.deepEqual([await stale(), await snapshot()], [[], before], 'only the first check writes')

    await sortLike('en_US')
    await record('2.17')
    const missed = () =>
      sql(`SET enable_seqscan = off; SET enable_hashjoin = off; SET enable_mergejoin = off;
        SELECT min(letter || n) FROM unnest('{a,B,c,D}'::text[]) letter, generate_series(1, 500) n WHERE (SELECT id FROM users WHERE name = letter || n LIMIT 1) IS NULL`)
    const lost = await missed()
    assert.notEqual(lost, '')
    await sql(`INSERT INTO users (name) VALUES ('${lost}')`)
    assert.deepEqual(await stale(), [`${SHOP}: default`])
    await assert.rejects(
      reindex(),
      new RegExp(
        `public.users .* duplicates .*users_name_key\n.*\\(name\\)=\\(${lost}\\) is in the rows with ctid .*, `,
      ),
    )
    assert.deepEqual(await stale(), [`${SHOP}: default`])
    await sql('DELETE FROM users WHERE id > 2000')
    assert.match(await reindex(), /rebuilding 3 indexes\nWarning: public.parts .*partitioned.*\nAll indexes match/)
    assert.deepEqual([await stale(), await missed()], [[], ''])

    await t.test('data from a library without versions', async () => {
      await record('')
      assert.deepEqual(await stale(), [`${SHOP}: default`])
      await reindex()
      assert.deepEqual(await stale(), [])
    })

    await t.test('a named collation, also after the earlier library has returned', async () => {
      await sql(`CREATE COLLATION own (locale = 'xx_XX.utf8'); CREATE INDEX ON users (name COLLATE own)`)
      await sql(`UPDATE pg_collation SET collversion = '2.17' WHERE collname = 'own'`)
      assert.deepEqual(await stale(), [`${SHOP}: own`])
      await reindex()
      assert.deepEqual(await stale(), [])
      await sql(`SELECT 1; DO $$ BEGIN EXECUTE format('COMMENT ON COLLATION "default" IS %L', 'p2p ' || (SELECT jsonb_build_object('stale',
        jsonb_build_object(oid, jsonb_build_object('name', collname, 'recorded', collversion, 'other', '9')))::text FROM pg_collation WHERE collname = 'own')); END $$`)
      assert.deepEqual([await stale(), await stale()], [[`${SHOP}: own`], [`${SHOP}: own`]])
      await reindex()
      assert.deepEqual(await stale(), [])
    })

    await t.test('C.UTF-8 from before glibc 2.35', async () => {
      await sql(`COMMENT ON COLLATION "default" IS 'p2p {"version": "2.31"}'`, 'template1')
      assert.deepEqual(await stale(), ['template1: default'])
      await reindex()
      assert.deepEqual(await stale(), [])
    })

    await t.test('a database that cannot be opened is not taken for intact', async () => {
      await sql(`ALTER DATABASE "${SHOP}" SET session_preload_libraries = missing`, 'app')
      assert.equal(await call('as_admin collations'), `unchecked=${Buffer.from(SHOP).toString('hex')}`)
      await assert.rejects(reindex(), /the repair is incomplete/)
      await sql(`ALTER DATABASE "${SHOP}" RESET ALL`, 'app')
    })

    if (version !== '13')
      await t.test('the warnings do not disturb the health check, and CREATE DATABASE works again', async () => {
        await sql(`UPDATE pg_database SET datcollversion = '2.17', datcollate = 'xx_XX.utf8'`)
        const unchanged = await snapshot()
        await call('check')
        assert.equal(await snapshot(), unchanged)
        await assert.rejects(sql('CREATE DATABASE queue'), /collation version mismatch/)
        assert.equal((await stale()).length, 4)
        await reindex()
        await sql('CREATE DATABASE queue')
        await sql('CREATE DATABASE cache TEMPLATE template0')
        assert.deepEqual(await stale(), [])
      })
  })
