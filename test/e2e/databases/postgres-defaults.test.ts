/* Checks the default settings and the accounts of PostgreSQL against real servers. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NEW_POSTGRES, OLD_POSTGRES } from '../../../scripts/parts.ts'
import { installedDatabase } from '../support/installed-database.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually } from '../support/node-process.ts'

const POSTGRES = [
  ['13', OLD_POSTGRES, 'postgresql 13'],
  ['15', '/usr/lib/postgresql/15', 'nginx, mosquitto, gunicorn, postgres'],
  ['18', NEW_POSTGRES, 'postgresql 18'],
] as const

for (const [version, prefix, part] of POSTGRES)
  test(`PostgreSQL ${version} has defaults that explain a stuck site`, { skip: isLeftOut(part) }, async (t) => {
    const { sh, call, start } = await installedDatabase(t, 'postgres', version, prefix)
    const app = (text: string) => call('as_app sql -c "$1"', text)
    const admin = (text: string, database = 'app') => call('as_admin sql -c "$1" -d "$2"', text, database)
    const until = (text: string, expected: string) =>
      eventually(
        () => admin(text),
        (found) => found === expected,
      )
    /** Starts a long statement. @returns the process ID of its session */
    const sleepAs = async (account: string, name: string): Promise<string> => {
      void call(`${account} sql -c "SELECT pg_sleep(300) AS ${name}"`).catch(() => {})
      return eventually(() => admin(`SELECT pid FROM pg_stat_activity WHERE query LIKE '% AS ${name}'`), Boolean)
    }
    await start('-F')

    await t.test("the app sees and ends its own sessions, but cannot end the admin's", async () => {
      const ofAdmin = await sleepAs('as_admin', 'other')
      await assert.rejects(app(`SELECT pg_terminate_backend(${ofAdmin})`), /must be a|permission denied/)
      await admin(`SELECT pg_terminate_backend(${ofAdmin})`)

      for (const end of ['pg_cancel_backend', 'pg_terminate_backend']) {
        const pid = await sleepAs('as_app', end)
        const own = `SELECT ${end}(pid), current_user FROM pg_stat_activity WHERE query LIKE '% AS ${end}'`
        assert.equal(await app(own), 't|app')
        await until(`SELECT count(*) FROM pg_stat_activity WHERE pid = ${pid}`, '0')
      }
    })

    await t.test('the database still counts as empty, and its export lacks the extension', async () => {
      assert.match(await call('facts'), /is_empty=true\ntables=0\nobjects=0/)
      assert.doesNotMatch(await call('as_admin dump app'), /pg_stat/)
    })

    await t.test('the query of those facts has the name that the list of sessions omits', async () => {
      assert.equal(await call("facts -c 'SHOW application_name'"), 'p2p-activity')
    })

    await t.test('the app cannot read a password while it is being set', async () => {
      assert.equal(await admin('SHOW track_activities', 'postgres'), 'off')
      const holder = await sleepAs(
        `holding() { as_admin sql -c 'BEGIN; LOCK pg_authid IN SHARE MODE' "$2" "$3"; }; holding`,
        'roles',
      )
      const applied = call("export PGOPTIONS='-c track_activities=on'; apply")
      await until('SELECT count(*) FROM pg_locks WHERE NOT granted', '1')

      assert.equal(
        await app('SELECT state, query FROM pg_stat_activity JOIN pg_locks USING (pid) WHERE NOT granted'),
        'disabled|',
      )
      await admin(`SELECT pg_terminate_backend(${holder})`)
      await applied
    })

    await t.test('the log names a wait for a lock, and neither it nor the statistics have values', async () => {
      await sh(': >log')
      await app("CREATE TABLE users (email text UNIQUE); INSERT INTO users VALUES ('hidden-email')")
      await assert.rejects(app("INSERT INTO users VALUES ('hidden-email')"), /Key \(email\)=\(hidden-email\)/)
      const holder = await sleepAs(`holding() { as_app sql -c 'BEGIN; LOCK users' "$2" "$3"; }; holding`, 'holder')
      const waiting = app("DELETE FROM users WHERE email = 'hidden-email'")
      await eventually(
        () => sh('cat log'),
        (log) => log.includes('still waiting for RowExclusiveLock'),
      )
      await admin(`SELECT pg_terminate_backend(${holder})`)
      await waiting

      const statistics = await admin('SELECT query FROM pg_stat_statements', 'postgres')
      assert.match(statistics, /DELETE FROM users WHERE email = \$1/)
      assert.doesNotMatch(statistics + (await sh('cat log')), /hidden-|'first'|'second'/)
    })

    if (version !== '13')
      await t.test('a statement ends with its client', async () => {
        const pid = await sleepAs(
          `recorded() { as_app sh -c 'echo $$ >client; exec psql "$@"' "$@"; }; recorded`,
          'gone',
        )
        await sh('kill -9 "$(cat client)"')
        await until(`SELECT count(*) FROM pg_stat_activity WHERE pid = ${pid}`, '0')
      })

    await t.test("an existing server gets the defaults while it runs, and its user's settings win", async () => {
      await sh(
        "printf '%s\\n' 'log_error_verbosity = verbose' 'shared_preload_libraries = auto_explain' >data/main/postgresql.conf",
      )
      await admin('SELECT pg_reload_conf()')
      await until("SELECT source FROM pg_settings WHERE name = 'log_lock_waits'", 'default')
      await admin('REVOKE pg_signal_backend FROM app')
      await call('set_defaults')
      assert.equal(await app("SELECT pg_has_role('pg_signal_backend', 'MEMBER')"), 'f')
      await until("SELECT current_setting('log_lock_waits'), current_setting('log_error_verbosity')", 'on|verbose')

      await start('-F', '-c', 'log_lock_waits=off')
      assert.equal(await admin('SHOW log_lock_waits'), 'off')
      assert.equal(await admin('SHOW shared_preload_libraries'), 'auto_explain,pg_stat_statements')
      assert.equal(await call('preloaded_libraries -c shared_preload_libraries='), '')
    })

    await t.test('a server without the module preloads nothing', async () => {
      await sh("mkdir bin; echo '#!/bin/sh' >bin/postgres; chmod +x bin/postgres")
      assert.equal(await call('PATH=$PWD/bin:$PATH; preloaded_libraries'), '')
    })

    await t.test('the shell, the health check and dumps connect while the app holds every connection', async () => {
      await start('-F', '-c', 'max_connections=5')
      // The test's own queries take a connection too, so a client may have to try again.
      const insisting = 'insist() { while as_app "$@" 2>&1 | grep -q reserved; do :; done; }; insist'
      for (const name of ['one', 'two']) await sleepAs(insisting, name)
      await assert.rejects(app('SELECT 1'), /slots are reserved/)

      assert.equal(await call("echo 'SELECT current_user' | as_app shell -At"), 'app')
      assert.match(await call('check && as_admin pg_dumpall'), /CREATE TABLE public.users/)
    })
  })
