import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { MARIADB, MONGO_TOOLS, MONGODB, RESTIC } from '../../../scripts/parts.ts'
import { cheapRestic } from '../support/cheap-restic.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { POSTGRES_PROGRAM } from '../support/server-programs.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { startS3 } from '../support/s3-server.ts'

const lacks = (...parts: string[]) => ({ skip: parts.some(isLeftOut) && `needs ${parts.join(', ')}` })
const program = (name: string, exec: object, more: object = {}): string =>
  JSON.stringify({ name, version: '1.0.0', exec, ...more })
const NEVER = '0 0 29 2 *'
const SERVER = { ports: { main: 0 }, permissions: { net: true } }
/** The sandbox hides these servers without a grant, because they are not installed in a system directory. */
const INSTALLATIONS: Record<string, string[]> = {
  mariadb: [MARIADB],
  mongodb: [dirname(MONGODB), dirname(MONGO_TOOLS)],
}
const unpackedServer = (name: string) => ({ ...SERVER, permissions: { net: true, read: INSTALLATIONS[name] } })

const FILES = {
  'notes/manifest.json': program(
    'notes',
    { command: 'node', args: ['main.mjs', '{port}', '{data}'] },
    { ...SERVER, health: { kind: 'http', path: '/' } },
  ),
  'notes/main.mjs': `import { existsSync } from 'node:fs'
import { createServer } from 'node:http'
if (existsSync(process.argv[3] + '/corrupt')) { console.error('bad page'); process.exit(1) }
createServer((_, response) => response.end()).listen(Number(process.argv[2]), '127.0.0.1')`,
  'postgres/manifest.json': POSTGRES_PROGRAM['manifest.json'].replace('5432', '0'),
  'postgres/start.sh': POSTGRES_PROGRAM['start.sh'],
  'redis/manifest.json': program(
    'redis',
    {
      command: 'redis-server',
      args: [
        '--port',
        '{port}',
        '--bind',
        '127.0.0.1',
        '--dir',
        '{data}',
        '--appendonly',
        'yes',
        '--repl-diskless-sync-delay',
        '0',
      ],
      env: { PORT: '{port}' },
    },
    SERVER,
  ),
  'mongodb/manifest.json': program(
    'mongodb',
    { command: 'mongod', args: ['--port', '{port}', '--dbpath', '{data}', '--nounixsocket'], env: { PORT: '{port}' } },
    unpackedServer('mongodb'),
  ),
  'mariadb/manifest.json': program(
    'mariadb',
    {
      command: './start.sh',
      args: ['{data}/main', '{port}'],
      env: { MYSQL_UNIX_PORT: '{data}/mysql.sock', LD_LIBRARY_PATH: join(MARIADB, 'usr/lib/x86_64-linux-gnu') },
    },
    unpackedServer('mariadb'),
  ),
  'mariadb/start.sh': `#!/bin/sh
set -- --no-defaults --basedir=${MARIADB}/usr --datadir="$1" --port="$2" --user="$(id -un)" --innodb-log-file-size=4M
export TMPDIR="$HOME"
[ -d "\${3#*=}/mysql" ] || mariadb-install-db "$@" --skip-test-db --auth-root-authentication-method=normal >/dev/null
exec mariadbd "$@" --bind-address=127.0.0.1 --socket="$MYSQL_UNIX_PORT"`,
  'shop/p2p.yaml': `name: shop
x-app: &app
  path: app
  command: sleep 3600
  healthy-for: 1s
  label: { node: w2 }
  volumes: [uploads]
  env: { UPLOADS: "{volume:uploads}" }
services:
  web: *app
  worker: *app
backup: { to: "node:coordinator-1", keep: 3, cron: "${NEVER}" }
`,
  'shop/app/package.json': '{"name":"shop","version":"1.0.0"}',
}

test('service backups', lacks('restic 0.14'), async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  for (const [path, content] of Object.entries(FILES)) {
    fs.mkdirSync(dirname(join(cwd, path)), { recursive: true })
    fs.writeFileSync(join(cwd, path), content, { mode: path.endsWith('.sh') ? 0o755 : 0o644 })
  }
  const tools = [MONGODB, MONGO_TOOLS, join(MARIADB, 'usr/bin'), join(MARIADB, 'usr/sbin')]
  const startWith = (restic: string) => ({
    env: { PATH: [cheapRestic(t, restic), process.env['PATH'], ...tools].join(':') },
  })
  const cluster = await startCluster(t, home, {
    workers: { w1: {}, w2: {} },
    config: { rate_limit_enabled: false },
    start: startWith(RESTIC.oldest),
  })
  // w2 has a current restic, where it is available.
  await cluster.nodes['w2']?.stop()
  await cluster.launch('w2', startWith(isLeftOut('current restic') ? RESTIC.oldest : RESTIC.current)).event('joined')
  const command = p2pRunner({ cwd, includesStderr: true })
  // The default schedule must not start a backup in the middle of a test.
  const run = (...args: string[]): Promise<string> =>
    command(...args, ...(args[1] === 'set' && !args.includes('--cron') ? ['--cron', NEVER] : []))
  const json = async <T>(...args: string[]): Promise<T> =>
    JSON.parse(await p2pRunner({ cwd })(...args, '-o', 'json')) as T
  const ids = async (name: string): Promise<string[]> =>
    (await json<{ id: string }[]>('backups', name)).map(({ id }) => id)
  const deploy = (folder: string, name: string, node: string, ...more: string[]) =>
    run(
      'deploy',
      folder,
      '--name',
      name,
      '--count',
      '1',
      '--label',
      `node=${node}`,
      '--grant',
      ['net', ...(INSTALLATIONS[folder] ?? []).map((path) => `read=${path}`)].join(),
      '--healthy-for',
      '0s',
      ...more,
    )
  const inside = async (name: string, script: string): Promise<string> =>
    (await p2pRunner({ cwd })('exec', name, '--', 'sh', '-c', script)).trim()
  const write = (name: string, text: string) => inside(name, `echo ${text} >"$P2P_DATA/note"`)
  const note = (name: string) => inside(name, 'cat "$P2P_DATA/note"')
  const setSecret = (name: string, input: string) => p2p(['secrets', 'set', name], { cwd, input })
  const shows = (pattern: RegExp, ...args: string[]) =>
    eventually(
      () => run(...args).catch(String),
      (text) => pattern.test(text),
    )
  await run('login', '--credential-file', cluster.operatorFile)
  await deploy('notes', 'notes', 'w1')
  await write('notes', 'first')
  const nas = join(cwd, 'nas')

  await t.test('refuses bad settings, and mentions data without backups', async () => {
    await shows(/The data of notes is not backed up/, 'status')
    await assert.rejects(run('backups', 'set', 'notes', '--to', 'nas'), /absolute directory/)
    await assert.rejects(run('backups', 'set', 'notes', '--to', nas), /does not exist\. Mount or create it/)
    await assert.rejects(run('backups', 'set', 'notes', '--to', 'node:nowhere'), /nowhere is unknown/)
    await assert.rejects(run('backups', 'set', 'notes', '--to', nas, '--dump', 'cat'), /dump needs load/)
    await assert.rejects(run('backups', 'run', 'notes'), /has no backups\. .*p2p data check notes/)
  })

  await t.test('does not take a broken connection for a missing repository', async (own) => {
    const server = createServer((socket) => socket.on('error', () => {}).once('data', () => socket.end()))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    own.after(() => server.close())
    const to = `rest:http://127.0.0.1:${(server.address() as AddressInfo).port}`
    await assert.rejects(run('backups', 'set', 'notes', '--to', to), /Check that this node can reach the destination/)
  })

  await t.test('follows the schedule, tests its first backup, and restic alone can read it', async () => {
    fs.mkdirSync(nas)
    assert.match(
      await run(
        'backups',
        'set',
        'notes',
        '--to',
        nas,
        '--keep',
        '1',
        '--cron',
        '* * * * * *',
        '--no-live',
        '--verify',
        'start',
      ),
      /on the same disk/,
    )
    const [status] = await eventually(
      () => json<{ verification?: { detail: string } }[]>('backups'),
      ([notes]) => notes?.verification !== undefined,
    )
    assert.match(status?.verification?.detail ?? '', /became healthy/)
    await run('backups', 'set', 'notes', '--cron', '0 3 * * *')
    const { repository, password } = await json<{ repository: string; password: string }>('backups', 'key', 'notes')
    const env = { ...startWith(RESTIC.oldest).env, RESTIC_REPOSITORY: repository, RESTIC_PASSWORD: password }
    assert.equal(
      execFileSync('sh', ['-c', 'restic --no-cache dump latest /data.tar | tar -xO note'], { env }).toString(),
      'first\n',
    )
  })

  await t.test('keeps the data and the old backup if the destination is unmounted or damaged', async () => {
    const before = await ids('notes')
    await write('notes', 'second')
    fs.renameSync(join(nas, 'notes'), join(cwd, 'away'))
    await assert.rejects(run('backups', 'run', 'notes'), /mount it/)
    await assert.rejects(run('backups', 'set', 'notes', '--to', nas), /repository is missing.*--new-repository/)
    assert.deepEqual(fs.readdirSync(nas), [])
    await shows(/The backup of notes failed/, 'why', 'notes')
    fs.cpSync(join(cwd, 'away'), join(nas, 'notes'), { recursive: true })
    for (const pack of fs.globSync(join(nas, 'notes/data/*/*'))) {
      fs.chmodSync(pack, 0o600)
      fs.writeFileSync(pack, Buffer.alloc(fs.statSync(pack).size))
    }
    await assert.rejects(run('backups', 'restore', 'notes', '--yes'), /may be damaged/)
    assert.equal(await note('notes'), 'second')
    assert.deepEqual(await ids('notes'), before)
  })

  await t.test('loads a custom dump beside the other files, and changes nothing if the load fails', async () => {
    const load = 'cat >"$P2P_DATA/note"; test ! -e "$P2P_DATA/refuse"'
    await run(
      'backups',
      'set',
      'notes',
      '--to',
      'node:w2',
      '--keep',
      '1',
      '--dump',
      'cat "$P2P_DATA/note"',
      '--load',
      load,
    )
    await run('backups', 'run', 'notes')
    await inside('notes', 'cd "$P2P_DATA"; : >note; touch refuse upload')
    await assert.rejects(run('backups', 'run', 'notes'), /printed nothing/)
    await assert.rejects(run('backups', 'restore', 'notes', '--yes'), /load command exited with code 1/)
    assert.equal(await inside('notes', 'cd "$P2P_DATA"; cat note; rm refuse'), '')
    await run('backups', 'restore', 'notes', '--yes')
    assert.equal(await inside('notes', 'cd "$P2P_DATA"; cat note; ls'), 'second\nnote\nupload')
  })

  await t.test('fails the test restore of data with which the service cannot start', async () => {
    await run('backups', 'set', 'notes', '--to', 'node:w2', '--keep', '1', '--live')
    await inside('notes', 'touch "$P2P_DATA/corrupt"')
    await run('backups', 'run', 'notes')
    assert.equal((await ids('notes')).length, 1)
    await inside('notes', 'rm "$P2P_DATA/corrupt"')
    await assert.rejects(run('backups', 'verify', 'notes'), /did not become healthy.*bad page/)
    await run('remove', 'notes', '--yes')
    await deploy('notes', 'notes', 'w1')
    assert.match(await run('backups'), /notes .*not scheduled/)
    await run('remove', 'notes', '--yes')
  })

  await t.test('does not let a load command change the files of a write grant, unless the user says so', async () => {
    const outside = join(cwd, 'outside')
    for (const path of [outside, join(cwd, 'writer')]) fs.mkdirSync(path)
    const manifest = program('writer', { command: 'sleep', args: ['3600'] }, { permissions: { write: [outside] } })
    fs.writeFileSync(join(cwd, 'writer/manifest.json'), manifest)
    await run('deploy', 'writer', '--label', 'node=w1', '--healthy-for', '0s', '--grant', `write=${outside}`)
    await write('writer', 'first')
    const load = `cat >"$P2P_DATA/note" && touch ${outside}/touched`
    await run('backups', 'set', 'writer', '--to', nas, '--dump', 'cat "$P2P_DATA/note"', '--load', load)
    await run('backups', 'run', 'writer')
    await assert.rejects(run('backups', 'restore', 'writer', '--yes'), /--without-isolation/)
    assert.deepEqual(fs.readdirSync(outside), [])
    await run('backups', 'restore', 'writer', '--yes', '--without-isolation')
    assert.deepEqual(fs.readdirSync(outside), ['touched'])
    await run('remove', 'writer', '--yes')
  })

  await t.test('stores in S3, and names wrong credentials', lacks('seaweedfs'), async (own) => {
    const url = await startS3(own, { accessKey: 'id', secretKey: 'right-4711' })
    await deploy('notes', 'cloud', 'w2')
    await write('cloud', 'first')
    const set = () => run('backups', 'set', 'cloud', '--to', `s3:${url}/backups`, '--credentials', 's3')
    await setSecret('s3', 'AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=wrong-4711')
    await assert.rejects(set(), (error: Error) => /credentials/.test(error.message) && !/4711/.test(error.message))
    await setSecret('s3', '[default]\naws_access_key_id = id\naws_secret_access_key = right-4711')
    await set()
    await run('backups', 'run', 'cloud')
    await write('cloud', 'second')
    await run('backups', 'restore', 'cloud', '--yes')
    assert.equal(await note('cloud'), 'first')
    await run('remove', 'cloud', '--yes')
  })

  const psql = (sql: string): string => `PGPASSWORD=$(cat "$PASSWORD") psql -U postgres -h "$PGDATA" -qAt ${sql}`
  const mongo = (tool: string): string => `${tool} --quiet --port "$PORT" -d shop -c orders`
  const databases = [
    {
      name: 'redis',
      parts: ['redis-server'],
      fill: 'redis-cli -p "$PORT" set order 42',
      spoil: 'redis-cli -p "$PORT" del order',
      read: 'redis-cli -p "$PORT" get order',
    },
    {
      name: 'mariadb',
      parts: ['mariadb'],
      fill: `mariadb --no-defaults -uroot -e "create database shop; create table shop.orders (n int); insert into shop.orders values (42); create user app; grant all on shop.* to app"`,
      spoil: 'mariadb --no-defaults -uroot -e "drop database shop; drop user app"',
      read: 'mariadb --no-defaults -uapp -Ne "select n from shop.orders"',
    },
    {
      name: 'mongodb',
      parts: ['mongod', 'mongodump'],
      fill: `echo '{"n":42}' | ${mongo('mongoimport')}`,
      spoil: `echo '{"n":0}' | ${mongo('mongoimport')} --drop`,
      read: `${mongo('mongoexport')} --type=csv -f n --noHeaderLine`,
    },
  ]
  for (const { name, parts, fill, spoil, read } of databases) {
    await t.test(`dumps and loads ${name}`, lacks(...parts), async () => {
      await deploy(name, name, 'w1', '--deadline', '2m')
      await inside(name, fill)
      assert.match(await run('backups', 'set', name, '--to', nas, '--no-continuous'), /without downtime/)
      await run('backups', 'run', name)
      await inside(name, spoil)
      await run('backups', 'restore', name, '--yes')
      assert.equal(await inside(name, read), '42')
      await run('remove', name, '--yes')
    })
  }

  await t.test(
    'dumps and copies PostgreSQL with its roles, and fills a staging environment',
    lacks('nginx, mosquitto, gunicorn, postgres'),
    async () => {
      for (const name of ['postgres', 'staging']) {
        await setSecret(name, `password of ${name}`)
        await deploy('postgres', name, 'w1', '--secret', `password=${name}`, '--deadline', '2m')
      }
      await inside(
        'postgres',
        psql(
          `-c 'create role app' -c 'create database shop owner app' -c '\\c shop' -c 'create table orders as select 42'`,
        ),
      )
      const searchable =
        'create function plain(text) returns text immutable language sql as \\$\\$ select unaccent(\\$1) \\$\\$'
      await inside(
        'postgres',
        psql(
          `-d shop -c 'create extension unaccent' -c "${searchable}" -c "create table names as select 'é' n" -c 'create index on names (plain(n))' -c 'alter system set work_mem = 7000'`,
        ),
      )
      const methods = { pg_dumpall: ['--logical'], pg_basebackup: ['--no-logical', '--no-continuous'] }
      for (const [tool, flags] of Object.entries(methods)) {
        assert.match(await run('backups', 'set', 'postgres', '--to', 'node:w2', ...flags), new RegExp(tool))
        await run('backups', 'run', 'postgres')
        assert.match(await run('backups', 'verify', 'postgres'), /became healthy, and has 2 tables/)
        await run('backups', 'restore', 'postgres', '--into', 'staging', '--yes')
        const query = `-d shop -c 'table orders' -c "select rolname from pg_roles where rolname = 'app'" -c 'drop table orders'`
        assert.equal(await inside('staging', psql(query)), '42\napp')
        await inside('postgres', psql(`-c 'alter system reset all'`))
        await run('backups', 'restore', 'postgres', '--yes')
        const setting = (name: string) => inside(name, psql(`-c 'show work_mem'`))
        assert.deepEqual([await setting('postgres'), await setting('staging')], ['7000kB', '4MB'])
      }
      for (const name of ['postgres', 'staging']) await run('remove', name, '--yes')
    },
  )

  await t.test('mentions a volume that is added after the schedule was set by hand', async () => {
    const deploy = (more: object): Promise<string> => {
      const app = { path: '.', command: 'sleep 86400', label: { node: 'w1' }, 'healthy-for': '0s', ...more }
      fs.writeFileSync(join(cwd, 'diary/p2p.yaml'), JSON.stringify({ name: 'diary', services: { app } }))
      return run('deploy', 'diary')
    }
    fs.mkdirSync(join(cwd, 'diary'))
    await deploy({})
    await run('backups', 'set', 'diary', '--to', nas)
    assert.match(await deploy({ volumes: ['pages'] }), /The data of diary_volumes is not backed up/)
    await run('remove', 'diary', '--yes')
  })

  await t.test("backs up a project's shared volume once, and restores it when its machine is lost", async () => {
    await run('deploy', 'shop')
    await inside('shop-web', 'echo picture >"$UPLOADS/a"')
    await run('backups', 'run', 'shop')
    assert.equal((await ids('shop')).length, 1)
    assert.doesNotMatch(await run('plan', 'shop'), /backup/)
    cluster.nodes['w2']?.kill('SIGKILL')
    const why = await shows(/p2p backups restore/, 'why', 'shop-web')
    assert.match(why, /loses the changes of the last \d+ (second|minute)s?: p2p backups restore shop_volumes --node w1/)
    await assert.rejects(run('backups', 'restore', 'shop', '--yes'), /is offline.*--node w1/)
    await run('backups', 'restore', 'shop', '--node', 'w1', '--yes')
    await shows(/picture/, 'exec', 'shop-worker', '--', 'sh', '-c', 'cat "$UPLOADS/a"')
  })
})
