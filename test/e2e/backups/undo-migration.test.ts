/* Undoes a project's bad migration with its continuous backup, from the command line and from the dashboard. */
import assert from 'node:assert/strict'
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as pause } from 'node:timers/promises'
import { chromium } from 'playwright-core'
import { RESTIC } from '../../../scripts/parts.ts'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const missing = ['chromium', 'restic 0.14', 'nginx, mosquitto, gunicorn, postgres'].find(isLeftOut)

const START = `#!/bin/sh
[ -s "$PGDATA/PG_VERSION" ] || initdb --username=postgres --auth=trust --no-sync --wal-segsize=1
exec postgres -h 127.0.0.1 -k '' -c wal_level=$LEVEL -c max_wal_senders=$SENDERS`

const project = (migration: string, server = 'LEVEL: replica, SENDERS: 10') => `name: shop
services:
  db:
    path: db
    user: postgres
    exec: { command: ./start.sh }
    env: { PGDATA: "{data}/main", PGPORT: "{port}", ${server} }
    ports: { sql: 0 }
    stopSignal: SIGINT
    healthy-for: 0s
    label: { node: w1 }
    backup: { to: "node:coordinator-1", cron: "0 0 29 2 *", continuous: true }
  web:
    path: app
    command: sleep 3600
    uses: { db: "db:sql" }
    env: { PGHOST: "{uses:db.host}", PGPORT: "{uses:db.port}", PGUSER: postgres }
    release: psql -c '${migration}'
    healthy-for: 0s
    label: { node: w1 }
`

test('a bad migration is undone with the command from the history, and a deletion from the dashboard', {
  skip: missing && `needs ${missing}`,
}, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  chmodSync(cwd, 0o755)
  for (const folder of ['app', 'db']) mkdirSync(join(cwd, folder))
  writeFileSync(join(cwd, 'app/package.json'), '{"name":"shop","version":"1.0.0"}')
  writeFileSync(join(cwd, 'db/start.sh'), START, { mode: 0o755 })
  const { operatorFile } = await startCluster(t, home, {
    workers: { w1: {} },
    start: { env: { PATH: `${RESTIC.oldest}:${process.env['PATH']}:/usr/lib/postgresql/15/bin` } },
  })
  const run = p2pRunner({ cwd })
  const deploy = (...args: Parameters<typeof project>) => {
    writeFileSync(join(cwd, 'p2p.yaml'), project(...args))
    return run('deploy')
  }
  const sql = async (query: string) => {
    const ask = () => p2p(['exec', 'shop-web', '--', 'psql', '-XqAt', '-c', query], { cwd })
    return (await eventually(ask, ({ code }) => code === 0)).stdout.trim()
  }
  const ORDERS = 'SELECT count(*) FROM orders'
  await run('login', '--credential-file', operatorFile)
  await deploy('CREATE TABLE orders AS SELECT generate_series(1, 3)')

  // The release command waits for the first copy.
  await deploy('DELETE FROM orders')
  assert.equal(await sql(ORDERS), '0')
  const printed = async (...args: string[]) => {
    const { stdout, stderr } = await p2p(args, { cwd })
    return /p2p (backups restore shop-db --at \S+Z)/.exec(stdout + stderr)?.[1]
  }
  const command = await printed('history', 'shop')
  assert.ok(command)
  await run(...command.split(' '), '--yes')
  assert.equal(await sql(ORDERS), '3')

  // It also waits for the copy after a restore.
  await sql('INSERT INTO orders VALUES (4)')
  writeFileSync(join(cwd, 'p2p.yaml'), project('DELETE FROM orders; COMMIT; SELECT 1 / 0'))
  const afterFailure = await printed('deploy')
  assert.ok(afterFailure)
  assert.equal(await sql(ORDERS), '0')
  await run(...afterFailure.split(' '), '--yes')
  assert.equal(await sql(ORDERS), '4')

  // A change of one service runs the release command too. It is still the one that deletes the orders.
  await run('env', 'set', 'shop-web', 'LEVEL=debug')
  assert.equal(await sql(ORDERS), '0')
  const afterVariable = await printed('history', 'shop-web')
  assert.ok(afterVariable)
  await run(...afterVariable.split(' '), '--yes')
  assert.equal(await sql(ORDERS), '4')

  await run('backups', 'run', 'shop-db')
  // The dialog has whole seconds.
  await pause(1_000)
  const before = new Date().toISOString().slice(0, 19).replace(/:00$/, '')
  await sql('DELETE FROM orders')
  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  const page = await browser.newPage({ ignoreHTTPSErrors: true })
  page.setDefaultTimeout(120_000)
  await page.goto((await run('login', '--link')).trim())
  await page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name: 'Backups' }).click()
  await page.getByRole('link', { name: 'shop-db' }).first().click()
  await page.getByRole('button', { name: 'Restore to a time…' }).click()
  await page.getByLabel('Time in UTC').fill(before)
  await page.getByRole('dialog').getByRole('button', { name: 'Replace the data' }).click()
  await page.getByRole('dialog').waitFor({ state: 'hidden' })
  await eventually(
    () => sql(ORDERS),
    (count) => count === '4',
  )

  await eventually(
    () => p2p(['backups', 'unset', 'shop-db'], { cwd }),
    ({ code }) => code === 0,
  )
  // The data from before the restore still has its replication slot.
  const { copies } = JSON.parse(await run('data', 'shop-db', '-o', 'json'))
  await run('data', 'restore', 'shop-db', copies[0].id, '--yes')
  await eventually(
    () => sql('SELECT count(*) FROM pg_replication_slots'),
    (count) => count === '0',
  )

  writeFileSync(join(cwd, 'p2p.yaml'), project('SELECT 1', 'LEVEL: minimal, SENDERS: 0'))
  const { stdout, stderr } = await eventually(
    () => p2p(['deploy'], { cwd }),
    (result) => !/is busy|in progress/.test(result.stderr),
  )
  assert.match(stdout + stderr, /cannot be backed up continuously: wal_level is minimal/)
})
