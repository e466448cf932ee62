import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { stringify } from 'yaml'
import type { CliContext } from '../../../src/client/context.ts'
import { autoCopiesOf } from '../../../src/project-file/project/auto-copies.ts'
import { expandedKeys, manifestOf } from '../../../src/project-file/project/database-service.ts'
import { readFileProject } from '../../../src/project-file/project/file-project.ts'
import { parseProjectFile } from '../../../src/project-file/project/project-file.ts'
import { resolveServices } from '../../../src/project-file/project/resolve-keys.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { toCamelCase } from '../../../src/base/json/field-names.ts'
import { databaseManifest } from '../../../src/databases/engines/manifest.ts'

const DB = { database: 'postgres:17' }

function resolved(services: object, more: object = {}) {
  return resolveServices(parseProjectFile(stringify({ name: 'shop', services, ...more }), 'p2p.yaml').services)
}

async function expanded(db: object) {
  const { keys, database = assert.fail() } = resolved({ db }).get('db') ?? assert.fail()
  const call = async (_route: string, { body }: { body: { options: object } }) => ({
    form: 'container',
    manifest: databaseManifest({ ...body, ...toCamelCase(body.options), form: 'container' } as never),
  })
  const service = { project: 'shop', service: 'shop-db', labels: {} }
  return expandedKeys(keys, database, await manifestOf({ call } as never, service, { keys, database }, assert.fail))
}

function read(t: TestContext, services: object) {
  const folder = temporaryDirectory(t)
  writeFileSync(join(folder, 'p2p.yaml'), stringify({ name: 'shop', services }))
  const cli = { workingDirectory: folder, stderr: { write: () => {} } } as unknown as CliContext
  return readFileProject(cli, 'p2p.yaml', { job: true })
}

test('a URL becomes secrets and a use, and a part brings only what it needs', () => {
  const services = resolved({
    db: DB,
    '2nd': { database: 'valkey:8' },
    web: { path: '.', env: { URL: '{url:db}?sslmode=disable', CACHE: '{url:2nd}' } },
    report: { path: '.', uses: { db: 'other:sql' }, env: { AT: '{url:db.host}/{url:db.name}' } },
  })
  const [web, report] = ['web', 'report'].map((key) => services.get(key)?.keys)
  assert.match(
    String(web?.env?.['URL']),
    /^postgresql:\/\/\{secret:db\.user\}:\{secret:db\.password\S*\}@\{uses:db\}\/app\?sslmode=disable$/,
  )
  assert.match(String(web?.env?.['CACHE']), /^redis:\/\/default:\{secret:db2nd\.password\S*\}@\{uses:db2nd\}$/)
  assert.deepEqual(web?.uses, { db: 'db:sql', db2nd: '2nd:redis' })
  assert.deepEqual(Object.values(web?.secrets ?? {}), ['db.user', 'db.password', '2nd.password'])
  assert.deepEqual([report?.env, report?.secrets], [{ AT: '{uses:url-db.host}/app' }, undefined])
  assert.deepEqual(report?.uses, { db: 'other:sql', 'url-db': 'db:sql' })
})

test('a database does not get the variables of the project, and a file without one keeps the text {url:…}', () => {
  const services = resolved({ db: DB, web: { path: '.' } }, { env: { DATABASE_URL: '{url:db}' } })
  assert.deepEqual([services.get('db')?.keys.env, services.get('web')?.keys.uses], [undefined, { db: 'db:sql' }])
  const { keys, problems } = resolved({ web: { path: '.', env: { FORMAT: '{url:path}' } } }).get('web') ?? assert.fail()
  assert.deepEqual([keys.env, problems], [{ FORMAT: '{url:path}' }, []])
})

test('memory sets the defaults, which the settings override', async () => {
  const args = async (db: object) => ((await expanded(db)).container as { args: string[] }).args.join(' ')
  assert.match(await args({ ...DB, memory: 2_048 }), /^postgres -c shared_buffers=512MB -c effective_cache_size=1536MB/)
  assert.match(
    await args({ ...DB, memory: 2_048, settings: { shared_buffers: '1GB' } }),
    /^postgres -c shared_buffers=1GB -c effective/,
  )
  assert.match(await args({ database: 'mariadb:11.4', memory: 1_000 }), /^mariadbd .*--innodb_buffer_pool_size=500M$/)
  assert.match(
    await args({ database: 'redis:8', settings: { appendonly: false, save: '' } }),
    / appendonly no save ""$/,
  )
  assert.match(await args({ database: 'redis:8' }), / appendonly yes appendfsync always$/)
  assert.match(
    await args({ database: 'valkey:8', settings: { appendfsync: 'everysec' } }),
    / yes appendfsync everysec$/,
  )
})

test("the official image's variables adopt existing data, whose password is not generated", async () => {
  const { secrets, generated, managedDatabase } = await expanded({
    ...DB,
    secrets: { POSTGRES_PASSWORD: 'password' },
    env: { POSTGRES_USER: 'shop' },
  })
  assert.deepEqual(secrets, { 'admin.password': 'password', 'app.user': 'db.user', 'app.password': 'db.password' })
  assert.deepEqual([generated.map(({ name }) => name), managedDatabase?.name], [['db.user', 'db.password'], 'shop'])
})

for (const [services, expected] of [
  [{ db: { database: 'postgress:17' } }, /:4:15: .*unknown kind "postgress"; did you mean postgres\?/],
  [{ db: { database: 'mongodb:8' } }, /use one of postgres, .* with "image"/],
  [{ db: { database: 'postgres' } }, /:4:15: .*needs a major version, as in "postgres:17"/],
  [{ db: { database: 'mysql:latest' } }, /needs a major version/],
  [{ db: { database: 'postgres:17-alpine' } }, /database: "postgres:17" and image: "postgres:17-alpine"/],
  [{ db: { ...DB, count: 2 } }, /:5:12: .*a database runs once/],
  [{ db: { ...DB, hosts: 'db.example' } }, /"hosts" does not apply to a database/],
  [{ db: { ...DB, settings: { Port: 1 } } }, /Port cannot be changed/],
  [{ db: { database: 'redis:8', settings: { save: '1\nrequirepass x' } } }, /must be one line/],
  [{ db: { ...DB, env: { POSTGRES_PASSWORD: 'x' } } }, /must be a secret/],
  [{ db: { ...DB, env: { POSTGRES_DB: "a'; b" } } }, /the database name/],
  [{ db: { database: 'mysql:8.4', secrets: { MYSQL_ROOT_PASSWORD: 'root' } } }, /name the existing database too/],
  [{ db: DB, web: { path: '.', env: { A: '{url:bd}' } } }, /bd is not a database/],
  [{ web: { path: '.', env: { A: '{url:web}' } } }, /\{host:web\}/],
  [{ db: DB, web: { path: '.', env: { A: '{url:db.pass}' } } }, /the parts are host, port, user, password, name/],
  [{ db: DB, web: { path: '.', release: 'migrate {url:db}' } }, /every user of the machine can read a command/],
  [{ web: { path: '.', settings: { a: 1 } } }, /"settings" is for a service with "database"/],
  [{ web: { path: '.', secrets: { KEY: { generate: false } } } }, /\{ generate: true \}|expected true/],
] as const) {
  test(`refuses ${JSON.stringify(services)}`, (t) => assert.rejects(read(t, services), expected))
}

test('copies that would not protect the data are refused with their line', async (t) => {
  const refusals: [object, RegExp][] = [
    [{ ...DB, copies: 2 }, /must be 1 or 3/],
    [{ database: 'mysql:9', copies: 3 }, /MySQL 9 cannot have copies/],
    [{ database: 'postgres:12', copies: 3 }, /version 13 or later/],
    [{ ...DB, copies: 3, settings: { Synchronous_Commit: false } }, /value of Synchronous_Commit/],
    [{ ...DB, copies: 3, settings: { synchronous_standby_names: '' } }, /value of synchronous_standby_names/],
    [{ database: 'redis:8', copies: 3, settings: { appendonly: false } }, /value of appendonly/],
    [{ database: 'redis:8', copies: 3, settings: { 'min-replicas-max-lag': 0 } }, /set it to at least 1/],
    [{ database: 'redis:8', copies: 3, settings: { 'min-replicas-to-write': 1 } }, /remove that setting/],
    [{ ...DB, copies: 3, settings: { max_wal_senders: 1 } }, /set it to at least 8/],
    [{ ...DB, copies: 3, settings: { promote_trigger_file: 'now' } }, /value of promote_trigger_file/],
    [{ ...DB, copies: 'all' }, /must be 1 or 3, or auto/],
    [{ ...DB, copies: 'auto', settings: { synchronous_commit: 'off' } }, /would not protect/],
    [{ ...DB, copies: '3' }, /must be 1 or 3, without quotes/],
    [{ path: '.', copies: 3 }, /use "count"/],
  ]
  for (const [db, message] of refusals)
    await assert.rejects(read(t, { db }), new RegExp(`p2p.yaml\\D+\\d.*${message.source}`, 's'))
  await read(t, { db: { ...DB, copies: 3, settings: { synchronous_commit: 'remote_apply', fsync: true } } })
  assert.deepEqual((await expanded({ ...DB, copies: 1 })).managedDatabase, (await expanded(DB)).managedDatabase)
})

function withAutoCopies(more: object = {}, environment?: string) {
  const { keys, database = assert.fail() } = resolved({ db: { ...DB, ...more } }).get('db') ?? assert.fail()
  const context = { file: { services: { db: keys } }, flags: { environment }, names: new Map([['db', 'shop-db']]) }
  return { keys, database, autoCopies: autoCopiesOf(context, keys) }
}

test('a database gets copies without a key, but only in production, and without volumes or a fixed port', () => {
  const services = [{ service: 'shop-db', count: 3, memoryMb: 512, cpus: 0 }]
  for (const environment of [undefined, 'production'])
    assert.deepEqual(withAutoCopies({ memory: 512 }, environment).autoCopies, { services, obstacle: undefined })

  assert.match(withAutoCopies({}, 'staging').autoCopies?.obstacle ?? '', /not production/)
  assert.match(withAutoCopies({ volumes: ['data:/data'] }).autoCopies?.obstacle ?? '', /volumes/)
  assert.match(withAutoCopies({ ports: { sql: 5432 } }).autoCopies?.obstacle ?? '', /fixed port/)
  assert.match(
    withAutoCopies({ settings: { synchronous_commit: 'off' } }).autoCopies?.obstacle ?? '',
    /synchronous_commit/,
  )
  assert.deepEqual(withAutoCopies({ copies: 'auto' }).autoCopies, withAutoCopies().autoCopies)
  assert.match(withAutoCopies({ container: { network: { name: 'shop' } } }).autoCopies?.obstacle ?? '', /network/)
  assert.equal(withAutoCopies({ copies: 1 }).autoCopies, undefined)
  assert.equal(withAutoCopies({ database: 'mysql:8.4' }).autoCopies?.services[0]?.count, 1)
})
