/* Returns a bucket without a database to a time, from the command line and from the dashboard. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { AwsClient } from 'aws4fetch'
import { chromium } from 'playwright-core'
import { GARAGE, RESTIC } from '../../../scripts/parts.ts'
import { accessKeyIdOf } from '../../../src/base/secrets/access-key-id.ts'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const missing = ['chromium', 'restic 0.14', 'garage', 'network namespaces'].find(isLeftOut)
const SECRET = 'a1'.repeat(32)
const PROJECT = 'name: shop\nservices:\n  files: { bucket: private, hosts: [127.0.0.1], healthy-for: 0s }\n'

const s3 = new AwsClient({ accessKeyId: accessKeyIdOf(SECRET), secretAccessKey: SECRET, service: 's3', region: 'auto' })

async function send(method: string, key: string, body?: string): Promise<string> {
  const request = () => s3.fetch(`http://127.0.0.1:8080/s3.app/${key}`, { method, ...(body && { body }) })
  return (await eventually(request, ({ ok }) => ok)).text()
}

async function contents(): Promise<string> {
  const keys = (await send('GET', '')).match(/(?<=<Key>)[^<]+/g) ?? []
  return (await Promise.all(keys.map(async (key) => `${key}=${await send('GET', key)}`))).join(' ')
}

/** Returns a whole second, as the dialog needs, between the writes so far and all later ones. */
async function moment(): Promise<string> {
  const ms = Math.ceil((Date.now() + 1) / 1_000) * 1_000
  await eventually(
    async () => Date.now(),
    (nowMs) => nowMs > ms,
  )
  return new Date(ms).toISOString()
}

test('a bucket returns to a time, and then to others', { skip: missing && `needs ${missing}` }, async (t) => {
  const home = makeHome(t)
  const cwd = join(home.directory, 'shop')
  const destination = join(home.directory, 'nas')
  for (const folder of [cwd, destination]) mkdirSync(folder)
  writeFileSync(join(cwd, 'p2p.yaml'), PROJECT)

  const env = { PATH: `${dirname(GARAGE)}:${RESTIC.oldest}:${process.env['PATH']}` }
  const cluster = await startCluster(t, home, { workers: {}, start: { env } })
  const run = p2pRunner({ cwd, includesStderr: true })
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'coordinator-1', '--http-port', '8080', '--https-port', '8443')
  await p2pRunner({ cwd, input: SECRET })('secrets', 'set', 'shop/files.password')
  await run('deploy')

  for (const key of ['early', 'edited', 'late']) await send('PUT', key, '1')
  assert.match(await run('backups', 'set', 'shop-files', '--to', destination), /every 5 minutes/)
  await run('backups', 'run', 'shop-files')
  await send('PUT', 'live', '1')
  const first = await moment()
  await send('DELETE', 'early')
  const second = await moment()
  await send('DELETE', 'late')
  for (const key of ['edited', 'new']) await send('PUT', key, '2')
  const third = await moment()

  await run('stop', 'shop')
  const refusal = await p2p(['backups', 'restore', 'shop', '--at', second, '--yes'], { cwd })
  const [, advice = ''] = /p2p (start \S+)/.exec(refusal.stderr) ?? assert.fail(refusal.stderr)
  await run(...advice.split(' '))

  const told = await run('backups', 'restore', 'shop-files', '--at', second, '--yes')
  assert.equal(await contents(), 'edited=1 late=1 live=1')
  for (const pattern of [/gets back 1 object.*"late"/, /overwritten later: "edited"/, /leaves out 1 object.*"new"/])
    assert.match(told, pattern)

  // Every object now has the time of that restore.
  await run('backups', 'restore', 'shop', '--at', third, '--yes')
  assert.equal(await contents(), 'edited=2 live=1 new=2')

  await send('PUT', 'tested', '1')
  await run('backups', 'run', 'shop-files')
  await send('DELETE', 'live')
  await run('backups', 'restore', 'shop', '--at', await moment(), '--yes')
  assert.match(await run('backups', 'verify', 'shop-files'), /which has 3 objects/)
  assert.match(await run('backups', 'shop-files'), / changes [^]*every 5 minutes/)

  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  const page = await browser.newPage({ ignoreHTTPSErrors: true })
  page.setDefaultTimeout(120_000)
  await page.goto((await p2pRunner({ cwd })('login', '--link')).trim())
  await page.getByRole('navigation', { name: 'Pages' }).waitFor()
  await page.goto(`${new URL(page.url()).origin}/dashboard/projects/shop/data`)
  await page.getByRole('button', { name: 'Restore to a time…' }).click()
  await page.getByLabel('Time in UTC').fill(first.slice(0, 19).replace(/:00$/, ''))
  await page.getByRole('dialog').getByRole('button', { name: 'Replace the data' }).click()
  await eventually(contents, (text) => text === 'early=1 edited=1 late=1 live=1')
})
