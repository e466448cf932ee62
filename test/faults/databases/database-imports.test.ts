/*
 * Imports generated dumps into installed servers while a client writes. The dumps come from the servers' own tools, with options that the seed
 * chooses, and are whole, cut off, or aimed at the live database. P2P_TEST_ROUNDS sets how many there are for each kind.
 */
import { startEngine } from '../../e2e/support/engine.ts'
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { gzipSync } from 'node:zlib'
import { client, type Image, type Pick } from '../support/round-trip/database.ts'
import { mysql } from '../support/round-trip/mysql.ts'
import { answer, picker, startPlace } from '../support/round-trip/place.ts'
import { postgres } from '../support/round-trip/postgres.ts'
import { redis } from '../support/round-trip/redis.ts'
import { foldersOf, loadImage } from '../support/round-trip/deployment.ts'
import { scenario } from '../support/scenario.ts'
import { SEED } from '../../support/seed.ts'
import { mysqlSubject, PASSWORDS, postgresSubject, type Subject } from '../support/import-subjects.ts'
import { type Cleanup, eventually, freePort, p2p, p2pRunner } from '../../e2e/support/node-process.ts'

const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? 5)
const DAMAGES = ['none', 'hostile', 'cut', 'hostile and broken', 'none', 'hostile'] as const

type Load = (dump: string | Buffer, ...flags: string[]) => ReturnType<typeof p2p>

async function startNode(cleanup: Cleanup, image: Image) {
  const engine = await startEngine('docker')
  const { PATH = '', LD_LIBRARY_PATH } = image.env
  const { cli } = await startPlace(cleanup, engine, image, [], {
    ...(!PATH.includes('postgres') && { PATH }),
    ...(LD_LIBRARY_PATH && { LD_LIBRARY_PATH }),
  })
  const run = p2pRunner({ ...cli, includesStderr: true })
  const deploy = (name: string, keys: object, others: object = {}) => {
    mkdirSync(join(cli.cwd, name), { recursive: true })
    writeFileSync(
      join(cli.cwd, name, 'p2p.yaml'),
      JSON.stringify({ name, services: { db: { container: false, ...keys }, ...others } }),
    )
    return run('deploy', name, '--healthy-for', '1s')
  }
  const start = async (name: string, keys: object): Promise<Load> => {
    for (const [key, input] of Object.entries({ 'admin-password': PASSWORDS.admin, password: PASSWORDS.app }))
      await p2pRunner({ ...cli, input })('secrets', 'set', `${name}/db.${key}`)
    await deploy(name, keys)
    return (dump, ...flags) => {
      writeFileSync(join(cli.cwd, 'dump'), dump, 'latin1')
      return p2p(['db', 'import', name, 'dump', ...flags], cli)
    }
  }
  return { engine, cli, run, deploy, start }
}

scenario('imports-postgres', 'and the version and extensions that were asked for', async (cleanup) => {
  const { image } = postgres(18)
  const { engine, cli, run, deploy, start } = await startNode(cleanup, image)
  const subject = postgresSubject(SEED % 2 === 1 ? 15 : 18, await freePort())
  const load = await start('pg', subject.keys)
  // The dump waits until the admin gives its role a comment.
  const slow = `CREATE TABLE products (); DO $$BEGIN WHILE shobj_description(quote_ident(user)::regrole, 'pg_authid') IS NULL LOOP PERFORM pg_sleep(0.1); END LOOP; END$$;`
  const importing = load(slow)
  await eventually(() => subject.admin("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), Boolean)
  assert.match(await run('operations'), /import.*running|running.*import/)
  await subject.app(subject.createWritten)
  await subject.admin(`COMMENT ON ROLE "p2p-import" IS 'continue'`)
  assert.match((await importing).stderr, /has data\. To replace it, use --yes\n.*app is unchanged/)
  const outcomes = await generate('postgres', subject, load)
  const provider = `CREATE EXTENSION supabase_vault; ALTER DATABASE old SET search_path = shop, public;
    SELECT pg_catalog.setval('vault.ids', 1); COPY vault.secrets FROM stdin;\n\\.
    CREATE TABLE staff (id int PRIMARY KEY, boss int REFERENCES staff);
    ALTER TABLE staff DISABLE TRIGGER ALL; INSERT INTO staff VALUES (1, 2); INSERT INTO staff VALUES (2, 1); ALTER TABLE staff ENABLE TRIGGER ALL;`
  assert.match((await load(provider, '--yes')).stderr, /Left out the extension supabase_vault.*Imported 1 table/s)
  await run('db', 'export', 'pg', 'own.sql')
  await run('db', 'import', 'pg', 'own.sql', '--yes')
  assert.equal(await subject.app('SHOW search_path; SELECT count(*) FROM staff'), 'shop, public\n2')
  const archive = await p2pRunner(cli)('db', 'shell', 'pg', '--', '-c', '\\! pg_dump --format=tar | base64')
  const whole = Buffer.from(archive, 'base64')
  assert.match(
    (await load(whole.subarray(0, whole.indexOf('\\.\n')), '--yes')).stderr,
    /incomplete: its tar archive has no end/,
  )
  const newer = `PGDMP\x01\x63${'\0'.repeat(99)}`
  assert.match(
    (await load(newer, '--yes')).stderr,
    /unsupported version.*pg_restore --file=- FILE \| p2p db import pg-db/,
  )

  const official = await loadImage(engine, image, 'postgres:18', { isDebian: true })
  const mounts = Object.fromEntries(foldersOf(image).map((path) => [path, path]))
  const keys = {
    database: 'postgres:18',
    container: { mounts },
    grant: ['net', ...foldersOf(image).map((path) => `read=${path}`)].join(),
  }
  const useVectors = () => run('db', 'shell', 'maps', '--', '-c', "SELECT '[1]'::vector, ST_Point(1, 2)")
  await deploy('maps', keys)
  await assert.rejects(useVectors(), /does not exist/)
  await deploy('maps', { ...keys, image: official })
  await useVectors()

  // The node has seen version 18, but a service can no longer reach it, and finds the programs of 15 instead.
  const old = { database: 'postgres:15', env: { PATH: '/usr/lib/postgresql/15/bin:/usr/bin:/bin' } }
  await deploy('old', old)
  const hide =
    'mkdir -p /run/hidden/15; mount --bind 15 /run/hidden/15; ln -s /root/18 /run/hidden; mount --rbind /run/hidden .'
  execFileSync('sh', ['-ec', hide], { cwd: '/usr/lib/postgresql' })
  const [command] =
    /data upgrade \S+ \w+/.exec(await deploy('old', { ...old, database: 'postgres:18' }).catch(String)) ?? assert.fail()
  await assert.rejects(
    run(...command.split(' '), '--yes'),
    /asks for postgres 18, but the server is postgres 15.* is a link to \/root\/18.*has its previous version/s,
  )
  return outcomes
})

scenario('imports-mariadb', 'and a crash during the switch, and a rotation', (cleanup) =>
  importIntoMysql(cleanup, 'mariadb'),
)
scenario('imports-mysql', 'the same', (cleanup) => importIntoMysql(cleanup, 'mysql'))

async function importIntoMysql(cleanup: Cleanup, kind: 'mariadb' | 'mysql'): Promise<string> {
  const { run, start } = await startNode(cleanup, mysql(kind).image)
  const subject = mysqlSubject(kind, await freePort())
  const load = await start(kind, subject.keys)
  await subject.app(subject.createWritten)
  const outcomes = await generate(kind, subject, load)

  // An open transaction holds up the switch after it has dropped the triggers, and the server then goes down.
  await subject.app('CREATE TABLE held (n int)')
  const before = await subject.describe('app')
  const isRunning = (text: string) =>
    eventually(() => subject.admin(`SELECT 1 FROM information_schema.processlist WHERE info LIKE '${text}%'`), Boolean)
  const holding = subject.admin('BEGIN; SELECT * FROM app.held; DO sleep(600); DO sleep(600)').catch(() => {})
  await isRunning('DO sleep')
  const importing = load('CREATE TABLE other (n int);', '--yes')
  await isRunning('RENAME TABLE')
  await crash(subject.keys)
  assert.equal((await importing).code, 1)
  await holding
  await eventually(
    () => subject.admin('SHOW DATABASES').catch(() => 'p2p_switch'),
    (names) => !names.includes('p2p_switch'),
  )
  assert.deepEqual(await subject.describe('app'), before)

  // Earlier releases changed the login, and left its objects behind.
  await subject.admin(
    'CREATE USER app_2; GRANT ALL ON app.* TO app_2; CREATE DEFINER = app_2 VIEW earlier AS SELECT 1',
    'app',
  )
  await answer(() => run('db', 'rotate', kind))
  await assert.rejects(subject.app('DO 1'), /Access denied/)
  const asApp = `ALTER VIEW earlier AS SELECT 2; ALTER VIEW first_notes AS SELECT 2; SHOW CREATE FUNCTION twice;
          SELECT convert_tz('2026-07-01 12:00', 'UTC', 'Europe/Berlin')`
  assert.match(await run('db', 'shell', kind, '--', '-e', asApp), /RETURN 2 \* n.*14:00:00/s)
  return outcomes
}

scenario('imports-redis', 'and a crash after a rotation has failed', async (cleanup) => {
  const { cli, run, deploy, start } = await startNode(cleanup, redis('redis').image)
  const port = await freePort()
  const keys = { database: 'redis:7', ports: { redis: port } }
  const load = await start('cache', keys)
  const ask = (password: string, ...words: string[]) =>
    client(['redis-cli', '-p', `${port}`, ...words], { REDISCLI_AUTH: password })
  const app = (command: string) => ({ path: '.', command, env: { KEY: '{url:db.password}' }, deadline: '60s' })
  writeFileSync(join(cli.cwd, 'cache/readme'), '')
  await deploy('cache', keys, { quick: app('exec sleep 9999'), stubborn: app('[ ${#KEY} -lt 40 ] && exec sleep 9999') })
  await assert.rejects(run('db', 'rotate', 'cache'), /old password may still work/)
  const next = (await p2pRunner(cli)('exec', 'cache-quick', '--', 'sh', '-c', 'echo $KEY | sed "s/./& /g"')).replace(
    /\s/g,
    '',
  )
  assert.notEqual(next, PASSWORDS.app)
  await ask(next, 'set', 'order', '41')
  await crash(keys)
  await eventually(
    () => ask(PASSWORDS.app, 'get', 'order').catch(String),
    (said) => said === '41',
  )
  assert.equal(await ask(next, 'get', 'order'), '41')
  const { stderr } = await eventually(
    () => load('REDIS0099\xff', '--yes'),
    (result) => !result.stderr.includes('not running'),
  )
  assert.match(stderr, /newer format.*\n.*cache-db is unchanged/)
  assert.equal(await ask(next, 'get', 'order'), '41')
  return stderr
})

/** Kills the server that listens on a service's port. */
async function crash({ ports = {} }: { ports?: Record<string, number> }): Promise<void> {
  const listener = await client(['ss', '-Hltnp', `sport = ${Object.values(ports).join()}`], { PATH: '/usr/bin:/bin' })
  process.kill(Number(/pid=(\d+)/.exec(listener)?.[1] ?? assert.fail(listener)), 'SIGKILL')
}

/** @returns what happened */
async function generate(kind: string, subject: Subject, load: Load): Promise<string> {
  const outcomes: string[] = []
  let turn = SEED * ROUNDS
  for (let round = 0; round < ROUNDS; round++) {
    const choices: unknown[] = []
    const pick = picker(`${kind} ${round}`, choices)
    const damage = DAMAGES[round % DAMAGES.length] ?? 'none'
    const hostile = damage.startsWith('hostile') ? subject.hostile[turn++ % subject.hostile.length] : undefined
    const outcome = await importOnce(subject, load, pick, damage, hostile).catch((error: Error) => {
      throw new Error(`Seed ${SEED}, round ${round}, ${hostile ?? damage}, ${JSON.stringify(choices)}: ${error.stack}`)
    })
    outcomes.push(`${kind}, ${JSON.stringify(hostile ?? damage)}: ${outcome}`)
  }
  return outcomes.join('\n')
}

async function importOnce(
  subject: Subject,
  load: Load,
  pick: Pick,
  damage: (typeof DAMAGES)[number],
  hostile: string | undefined,
): Promise<string> {
  await subject.createSource(pick)
  let { text, isPlain } = await subject.dump(pick)
  if (hostile !== undefined) while (!isPlain) ({ text, isPlain } = await subject.dump(pick))
  const source = await subject.describe('source_shop')
  await subject.admin(subject.dropSource)
  if (isPlain) text = pick('', '\xef\xbb\xbf') + text.replaceAll('source_shop', pick('source_shop', 'app'))
  if (hostile !== undefined) {
    const at = pick(
      text.length,
      ...[...text.matchAll(/^(?:CREATE TABLE|SET statement_timeout)/gm)].map(({ index }) => index),
    )
    text = `${text.slice(0, at)}\n${hostile}\n${text.slice(at)}${damage === 'hostile' ? '' : '\nSELECT * FROM missing;\n'}`
  }
  if (damage === 'cut') {
    const at = Math.floor((text.length * pick(1, 2, 3, 4, 5, 6, 7, 8)) / 10)
    text = text.slice(0, isPlain && pick(false, true) ? text.indexOf(';\n', at) + 2 : at)
  }
  const before = await subject.describe('app')
  const inventory = await subject.admin(subject.inventory)

  await subject.app('DELETE FROM written; DELETE FROM echoed; INSERT INTO written VALUES (0)')
  const confirmed = ['0']
  const importing = load(pick(false, true) ? gzipSync(Buffer.from(text, 'latin1')) : text, '--yes')
  let attempts = 1
  for (; !(await Promise.race([importing, pause(100)])); attempts++) {
    const isConfirmed = await subject.app(`INSERT INTO written VALUES (${attempts})`).then(
      () => true,
      () => false,
    )
    if (isConfirmed) confirmed.push(`${attempts}`)
  }
  const { code, stderr } = await importing
  if (damage !== 'hostile') assert.equal(code, damage === 'none' ? 0 : 1, stderr)
  assert.doesNotMatch(stderr, /Warning/)

  const [deletion = '', kept = 'app'] = /DROP DATABASE .(\w+).;/.exec(stderr) ?? []
  assert.deepEqual(await subject.describe(kept), before)
  const written = await subject.admin('SELECT n FROM written ORDER BY n', kept)
  assert.deepEqual(
    confirmed.filter((number) => !written.split('\n').includes(number)),
    [],
  )
  assert.equal(await subject.admin('SELECT n FROM echoed ORDER BY n', kept), written)
  if (code === 0) {
    assert.deepEqual(await subject.describe('app'), source)
    await subject.admin(deletion)
    await subject.app(`${subject.migration}; ${subject.createWritten}`)
  } else {
    assert.match(stderr, /app is unchanged/)
    assert.equal(confirmed.length, attempts, 'a failed import must not interrupt the client')
  }
  assert.equal(await subject.admin(subject.inventory), inventory)
  return `${confirmed.length} writes, ${code === 0 ? 'imported' : stderr.trim().split('\n').at(-2)}`
}
