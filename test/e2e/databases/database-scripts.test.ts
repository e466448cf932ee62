/* Runs the dump and load scripts against real servers, set up as the official images' entrypoints do it. */
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { text as textOf } from 'node:stream/consumers'
import { test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { MARIADB } from '../../../scripts/parts.ts'
import { checkRestore, checkTestRestore } from '../../../src/backups/agent/restore-check.ts'
import type { ScriptRunner } from '../../../src/databases/engines/service-script.ts'
import type { BackupFormat } from '../../../src/backups/contract/service-backups.ts'
import { engineOfFormat } from '../../../src/databases/engines/engines.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually } from '../support/node-process.ts'

type Variables = Record<string, string>

const OTHER = { P2P_IS_OTHER_SERVICE: '1' }
const lacks = (part: string) => ({ skip: isLeftOut(part) && `needs ${part}`, timeout: 300_000 })

/** Starts a server in a new directory, which `$D` names. @returns a function that runs a script in its environment */
async function server(t: TestContext, variables: Variables, scripts: { start: string; isReady: string }) {
  const stopping = Promise.withResolvers<() => Promise<unknown>>()
  t.after(async () => (await stopping.promise)())
  const directory = temporaryDirectory(t)
  chmodSync(directory, 0o777)
  const PATH = [process.env['PATH'], join(MARIADB, 'usr/bin'), join(MARIADB, 'usr/sbin')].join(':')
  const LD_LIBRARY_PATH = join(MARIADB, 'usr/lib/x86_64-linux-gnu')
  // When MariaDB starts, it deletes the temporary tables in TMPDIR, including those of other servers.
  const env = { PATH, LD_LIBRARY_PATH, D: directory, P2P_DATA: directory, TMPDIR: directory, ...variables }
  const child = spawn('sh', ['-ec', `exec >log 2>&1\n${scripts.start}`], { env, cwd: directory, stdio: 'ignore' })
  const exited = once(child, 'exit')
  stopping.resolve(() => (child.kill(), exited))
  const run = async (script: string, input = '', more: Variables = {}): Promise<string> => {
    const running = promisify(execFile)('sh', ['-c', script], { env: { ...env, ...more }, maxBuffer: 2 ** 26 })
    running.child.stdin?.on('error', () => {}).end(input)
    const { stdout } = await running.catch((error: { stderr: string }) => Promise.reject(new Error(error.stderr)))
    return stdout
  }
  await eventually(
    () =>
      run(scripts.isReady).then(
        () => true,
        () => false,
      ),
    (isReady) => isReady || child.exitCode !== null,
  )
  assert.equal(child.exitCode, null, readFileSync(join(directory, 'log'), 'utf8'))
  return run
}

type Server = Awaited<ReturnType<typeof server>>

function runnerOf(run: Server, variables: Variables): ScriptRunner {
  return async ({ line, env, input = [], output }) => {
    const printed = await run(line, await textOf(Readable.from(input)), { ...env, ...variables })
    await output?.(Buffer.from(printed))
  }
}

function toolsOf(format: BackupFormat) {
  const { dumps } = engineOfFormat(format) ?? assert.fail()
  const load = (run: Server, dumped: string, variables: Variables) =>
    dumps.load(runnerOf(run, variables), {
      read: () => Readable.from([Buffer.from(dumped)]),
      isOtherService: 'P2P_IS_OTHER_SERVICE' in variables,
      signal: new AbortController().signal,
    })
  return { dump: dumps.dump, load }
}

/** Checks a server as a restore does, or as a test restore does. */
function checks(run: Server, format: BackupFormat, variables: Variables = {}) {
  const runner = runnerOf(run, variables)
  const source = (tables: number) => ({
    task: { directory: 'db', id: '', format, tables },
    signal: new AbortController().signal,
  })
  return {
    restore: async (tables: number) => (await checkRestore(runner, source(tables))).join('\n'),
    test: (tables: number) => checkTestRestore(runner, source(tables)),
  }
}

test('a PostgreSQL dump loads after init scripts', lacks('nginx, mosquitto, gunicorn, postgres'), async (t) => {
  const asOwner = process.getuid?.() === 0 ? 'setpriv --reuid postgres --regid postgres --clear-groups' : ''
  const psql = 'psql -XqAt -v ON_ERROR_STOP=1 -U postgres -h "$D"'
  const start = `bin=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)
${asOwner} $bin/initdb --no-sync -U postgres -A trust main
exec ${asOwner} $bin/postgres -D main -h '' -k "$D" -F`
  const postgres = async (POSTGRES_DB: string, password: string) => {
    const run = await server(t, { POSTGRES_DB }, { start, isReady: `${psql} -c 'select 1'` })
    await run(
      psql,
      `create database ${POSTGRES_DB}; create user app password '${password}'; grant all on schema public to app`,
    )
    return run
  }
  const { dump, load } = toolsOf('postgres')
  const production = await postgres('shop', 'first')
  const row = "SELECT pg_catalog.set_config('search_path', '', false);"
  await production(`${psql} -d shop`, `create table notes as select $$${row}$$ note`)
  const dumped = await production(dump)

  const staging = await postgres('shop', 'second')
  const password = () => staging(psql, "select rolpassword from pg_authid where rolname = 'app'")
  const before = await password()
  await load(staging, dumped, OTHER)
  assert.deepEqual([await staging(`${psql} -d shop`, 'table notes'), await password()], [`${row}\n`, before])
  await assert.rejects(load(staging, dumped, { ...OTHER, POSTGRES_DB: 'staging' }), /no database staging.*shop/)

  await t.test('what is missing, empty or closed is reported', async () => {
    const { restore, test: testRestore } = checks(production, 'postgres-copy')
    assert.equal(await restore(1), '')
    assert.match(await restore(2), /Warning: .* 1 tables, but had 2/)
    await assert.rejects(testRestore(2), /1 tables, but had 2/)
    await production(`${psql} -d shop`, 'create unlogged table carts (); create unlogged table "Old carts" ()')
    assert.match(await testRestore(1), /has 1 table\. Warning: .*empty: shop\."Old carts", shop\.carts\. /)
    assert.match(await checks(production, 'postgres', { POSTGRES_DB: 'gone' }).restore(1), /"gone" does not exist/)
    await production(psql, "alter database shop set session_preload_libraries = 'missing'")
    await assert.rejects(restore(1), /could not access file "missing"/)
    // This is the first thing that DROP DATABASE does.
    await production(psql, "update pg_database set datconnlimit = -2 where datname = 'shop'")
    await assert.rejects(restore(1), /DROP DATABASE had already begun for shop.*earlier time/)
  })
})

test("a MariaDB dump keeps the service's current passwords", lacks('mariadb'), async (t) => {
  const client = 'mariadb --no-defaults -N --socket="$D/socket"'
  const start = `set -- --no-defaults --basedir=${MARIADB}/usr --datadir="$D/main" --user="$(id -un)" --innodb-log-file-size=4M
mariadb-install-db "$@" --skip-test-db --auth-root-authentication-method=normal
exec mariadbd "$@" --log-bin=changes --server-id=1 --skip-networking --socket="$D/socket"`
  const mariadb = async (password: string) => {
    const variables = {
      MARIADB_ROOT_PASSWORD: password,
      MYSQL_PASSWORD: password,
      MYSQL_USER: 'app',
      MYSQL_DATABASE: 'shop',
    }
    const run = await server(t, variables, { start, isReady: `${client} -uroot -e 'select 1'` })
    const text = JSON.stringify(password)
    await run(
      `${client} -uroot`,
      `create database shop; grant all on shop.* to app identified by ${text}; alter user root@localhost identified by ${text}`,
    )
    return run
  }
  const { dump, load } = toolsOf('mysql')
  const [production, staging] = await Promise.all([mariadb('first'), mariadb("it's a \\ $second")])
  const as = (user: string): string => `MYSQL_PWD=$MYSQL_PASSWORD ${client} -u${user} shop`
  await production(as('app'), 'create table orders as select 42')
  // With a binary log, a function that is not declared as deterministic needs this setting.
  await production(
    as('root'),
    'set global log_bin_trust_function_creators = 1; create function total() returns int return (select * from orders)',
  )
  const dumped = await production(dump)
  // Without OTHER, staging stands for the same service after a change of its passwords.
  for (const variables of [{}, OTHER]) {
    await load(staging, dumped, variables)
    for (const user of ['app', 'root']) assert.equal(await staging(as(user), 'select total()'), '42\n')
  }
  assert.equal(await checks(staging, 'mysql').restore(1), '')
  assert.match(
    await checks(staging, 'mysql', { MYSQL_USER: 'newer' }).restore(1),
    /Warning: .*Access denied for user 'newer'/,
  )
  await assert.rejects(checks(staging, 'mysql', { MARIADB_ROOT_PASSWORD: 'first' }).restore(1), /Access denied/)
  await assert.rejects(load(staging, dumped, { ...OTHER, MYSQL_DATABASE: 'staging' }), /no database staging/)
})
