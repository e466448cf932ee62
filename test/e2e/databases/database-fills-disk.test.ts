import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'

const PROJECT = `name: shop
services:
  db: { database: "postgres:15", container: false, healthy-for: 1s, backup: false }
`
const SCHEMA = `CREATE TABLE orders AS SELECT 'first order' AS name;
  CREATE TABLE events (body text);
  ALTER TABLE events ALTER body SET STORAGE PLAIN`
const INSERT = `INSERT INTO events SELECT repeat('x', 4000) FROM generate_series(1, 250)`
const FILL = `DO $$ BEGIN LOOP ${INSERT}; COMMIT; END LOOP; END $$`
/** A full table only fails its statement, whereas a full log crashes the server. */
const FILL_LOG = `DO $$ BEGIN LOOP PERFORM pg_logical_emit_message(false, '', repeat('x', 1000)); END LOOP; END $$`

test('the printed commands repair a disk that PostgreSQL has filled', {
  skip: isLeftOut('network namespaces') || isLeftOut('nginx, mosquitto, gunicorn, postgres'),
}, async (t) => {
  const disk = mkdtempSync(join(tmpdir(), 'p2p-full-disk-'))
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=600m,mode=755', 'tmpfs', disk])
  t.after(() => {
    execFileSync('umount', ['--lazy', disk])
    rmdirSync(disk)
  })
  const home = makeHome(t)
  const cwd = home.directory
  const address = { port: await freePort(), bind_address: '127.0.0.1' }
  const config = home.config('c1', { ...address, coordinator_mode: true, state_directory: disk })
  const { operatorFile } = await startNode(t, config).ready()
  const run = p2pRunner({ cwd, includesStderr: true })
  const sql = (statement: string) => p2p(['db', 'shell', 'shop-db', '--', '-qAtc', statement], { cwd })
  const untilWhy = async (expected: RegExp): Promise<string> => {
    const why = async () => (await p2p(['why', 'c1'], { cwd })).stdout.replace(/\s+/g, ' ')
    return eventually(why, (text) => expected.test(text))
  }
  await run('login', '--credential-file', operatorFile as string)
  writeFileSync(join(cwd, 'p2p.yaml'), PROJECT)
  await run('deploy', '--yes')
  await sql(SCHEMA)

  const filled = await p2p(['db', 'shell', 'shop-db', '--', '-v', 'ON_ERROR_STOP=0', '-c', FILL, '-c', FILL_LOG], {
    cwd,
  })
  // A background process of the server may be the first to find the log full.
  assert.match(filled.stderr, /PANIC.*No space left|crash of another server process/)
  // Another writer takes what the crash has left, until not even the audit log can grow.
  const fillAndQuery = async () => {
    assert.throws(() => appendFileSync(join(disk, 'filler'), Buffer.alloc(600 * 2 ** 20)), { code: 'ENOSPC' })
    return sql('SELECT 1')
  }
  await eventually(fillAndQuery, ({ stderr }) => stderr.includes('Cannot write to the audit log'))
  await untilWhy(/taken by the database shop-db .* p2p nodes free-space c1 /)
  assert.match((await p2p(['why', 'shop'], { cwd })).stdout, /The disk of c1 is \d+ % full/)
  await eventually(
    () => p2p(['status'], { cwd }),
    ({ stdout }) => /Attention +The disk of c1 .*Attention +Service shop-db is failing/s.test(stdout),
  )
  assert.match(await run('nodes', 'free-space', 'c1'), /Released the reserve of 4[78]/)

  await eventually(
    () => sql('SELECT 1'),
    ({ code }) => code === 0,
  )
  await untilWhy(/p2p db export shop-db shop-db\.sql .* p2p db shell shop-db -- -c 'TRUNCATE events'/)
  await run('db', 'export', 'shop-db', 'shop-db.sql')
  assert.ok(readFileSync(join(cwd, 'shop-db.sql')).includes('first order'))
  await run('db', 'shell', 'shop-db', '--', '-c', 'TRUNCATE events')

  assert.equal((await sql(`${INSERT}; TABLE orders`)).stdout.trim(), 'first order')
  await untilWhy(/^(?!.*% full).*c1 is alive/)
  await eventually(async () => existsSync(join(disk, 'reserve')), Boolean)
})
