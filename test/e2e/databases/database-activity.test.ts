/* A site whose database is blocked or full, as its operator, a viewer and an agent see it. */
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { chromium } from 'playwright-core'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2pRunner } from '../support/node-process.ts'
import { startVisitedNode } from '../support/visited-node.ts'

const HOST = 'shop.localhost'
const PROJECT = `name: shop
services:
  db: { database: "postgres:15", healthy-for: 1s, settings: { max_connections: 15 } }
  cache: { database: "redis:7", healthy-for: 1s }
  web: { path: app, command: node server.js, hosts: [${HOST}], env: { DB: "{url:db}" }, healthy-for: 1s }
`
const SERVER = `const { execFile, spawn } = require('node:child_process')
const psql = '/usr/lib/postgresql/15/bin/psql'
const hold = (sql) => spawn(psql, [process.env.DB]).stdin.on('error', () => {}).write(sql + '\\n')
require('node:http').createServer(({ url }, response) => {
  if (url === '/lock') hold("BEGIN; LOCK orders; UPDATE orders SET note = 'zebra' WHERE id = 1;")
  if (url === '/leak') hold('')
  if (url !== '/orders') return response.end('ok')
  execFile(psql, [process.env.DB, '-c', "SELECT count(*) FROM orders WHERE note = 'zebra'"], (error) => response.writeHead(error ? 500 : 200).end())
}).listen(process.env.PORT)`

const missing = ['nginx, mosquitto, gunicorn, postgres', 'redis-server', 'chromium'].find(isLeftOut)

async function startShop(t: TestContext) {
  const { cwd, cluster, run, visit } = await startVisitedNode(t)
  await writeFolder(join(cwd, 'shop'), { 'p2p.yaml': PROJECT, 'app/server.js': SERVER })
  await run('deploy', 'shop')
  await run(
    'db',
    'shell',
    'shop-db',
    '--',
    '-c',
    "CREATE TABLE orders AS SELECT generate_series(1, 20000) AS id, '' AS note",
  )
  assert.equal(await visit(HOST, '/orders'), 200)

  const until = (pattern: RegExp, ...words: string[]) =>
    eventually(
      () => run(...words).catch(String),
      (said) => pattern.test(said),
    )
  return { cwd, cluster, run, visit, until }
}

test("a database's activity explains its site", {
  skip: missing && `needs ${missing}`,
  concurrency: true,
}, async (t) => {
  // A full pool would hide the locks, so it has a cluster of its own.
  const fullPool = t.test(
    'the service that holds every connection is named, and restarting it frees them',
    async (own) => {
      const { run, visit, until } = await startShop(own)
      await eventually(
        () => visit(HOST, '/leak').then(() => visit(HOST, '/orders')),
        (status) => status === 500,
      )
      const answer = await eventually(
        () => visit(HOST, '/leak').then(() => run('why', 'shop-web')),
        (said) => said.includes('shop-web holds 12'),
      )
      assert.match(answer, /p2p restart shop-web/)

      await run('restart', 'shop-web')
      await until(/^(?!.*run out)/s, 'status')
    },
  )

  const { cwd, cluster, run, visit, until } = await startShop(t)
  const asAgent = async () => {
    const added = await p2pRunner({ cwd })(...'users add coder --program agent --project shop -o json'.split(' '))
    const { env } = JSON.parse(await p2pRunner({ cwd })('mcp', '--print', 'config')).mcpServers.p2p
    return p2pRunner({ cwd, env: { ...env, P2P_TOKEN: (JSON.parse(added) as { token: string }).token } })
  }
  const asViewer = async () => {
    const env = { P2P_USER_PASSWORD: 'a long and odd passphrase' }
    const withPassword = p2pRunner({ cwd, env })
    await withPassword(...'users add vera --role viewer --project shop --password'.split(' '))
    const { ca_fingerprint: fingerprint } = JSON.parse(await withPassword('ca', 'show', '-o', 'json'))
    const viewer = p2pRunner({ cwd: makeHome(t).directory, env })
    await viewer('login', cluster.url, '--name', 'vera', '--fingerprint', fingerprint)
    return viewer
  }
  const block = async (): Promise<void> => {
    await visit(HOST, '/lock')
    await until(/locked exclusively/, 'db', 'status', 'shop-db')
    for (let visitor = 0; visitor < 3; visitor++) void visit(HOST, '/orders')
  }

  await t.test('a lock is named without values, and the printed command ends it', async () => {
    await block()
    await until(/shop-db is blocked by a lock on orders/, 'status')

    let id = ''
    for (const name of ['shop', 'shop-web', 'shop-db', HOST]) {
      const answer = await run('why', name)
      assert.match(answer, /3 sessions have waited .* of shop-web, idle in transaction .* SET note = \? WHERE/)
      assert.doesNotMatch(answer, /zebra/)
      id = /p2p db kill shop-db (\S+)/.exec(answer)?.[1] ?? assert.fail(answer)
    }
    assert.match(await run('db', 'status', 'shop-db', '--values'), /zebra/)

    for (const runAs of [await asViewer(), await asAgent()]) {
      const status = await runAs('db', 'status', 'shop-db', '-o', 'json')
      assert.match(status, /UPDATE orders SET note = \?/)
      assert.doesNotMatch(status, /zebra/)
      await assert.rejects(runAs('db', 'status', 'shop-db', '--values'), /Only an operator/)
      await assert.rejects(runAs('db', 'kill', 'shop-db', id), /P2P_RPC_ACCESS_DENIED/)
    }

    assert.match(await run('db', 'kill', 'shop-db', id), /Ended session/)
    assert.equal(await visit(HOST, '/orders'), 200)
    await until(new RegExp(id), 'audit')
    await until(/^(?!.*is blocked)/s, 'status')
  })

  await t.test('the Data tab shows the lock, and its button ends it', async () => {
    const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
    t.after(() => browser.close())
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    page.setDefaultTimeout(90_000)
    await page.goto((await p2pRunner({ cwd })('login', '--link')).trim())
    await page
      .getByRole('link', { name: /^Projects/ })
      .first()
      .waitFor()

    await block()
    await page.goto(new URL('/dashboard/projects/shop/data', page.url()).href)
    await page
      .getByText(/3 sessions have waited/)
      .first()
      .waitFor()
    await page
      .getByRole('region', { name: 'Costliest queries of shop-db' })
      .getByText(/FROM orders WHERE note = \$1/)
      .waitFor()
    await page.getByRole('region', { name: 'Largest tables of shop-db' }).getByText('orders').waitFor()

    await page
      .getByRole('row', { name: /idle in transaction/ })
      .getByRole('button', { name: 'End…' })
      .click()
    await page.getByRole('button', { name: 'End session' }).click()
    assert.equal(await visit(HOST, '/orders'), 200)
    await browser.close()
  })

  await t.test('another engine and a bare process ID get a clear answer', async () => {
    assert.match(await run('db', 'status', 'shop-cache'), /Failures tolerated.*only for PostgreSQL/s)
    await assert.rejects(run('db', 'kill', 'shop-cache', '1-000000'), /only for PostgreSQL/)
    await assert.rejects(run('db', 'kill', 'shop-db', '4711'), /is not a session's ID/)
  })

  await fullPool
})
