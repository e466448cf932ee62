/* From a git URL to a working site in Chromium, on a server that `p2p setup` has prepared. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { test } from 'node:test'
import { build } from 'esbuild'
import { chromium, type Locator, type Page } from 'playwright-core'
import { EXPRESS } from '../../../scripts/parts.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { BROWSER_FLAGS, chromiumPath, openTab } from '../support/browser.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, p2pRunner } from '../support/node-process.ts'
import { bootServers, type Server } from '../support/ssh-servers.ts'

const skip = [
  'chromium',
  'express',
  'systemd-nspawn',
  'network namespaces',
  'sshd, sudo',
  'bubblewrap',
  'etcd, etcdctl',
  'restic 0.14',
  'redis-server',
  'nginx, mosquitto, gunicorn, postgres',
].some(isLeftOut)

const PASSWORD = 'a long and odd passphrase'
const MARKUP = '</textarea><img src=x>'
const APP = {
  'package.json': JSON.stringify({
    scripts: { start: 'node server.js' },
    dependencies: { express: 'file:express.tgz', pg: 'file:pg.tgz' },
  }),
  '.npmrc': 'offline=true\n',
  '.env.example': 'OWNER=\n',
  'app.json': JSON.stringify({
    name: 'guestbook',
    env: { MAIL_API_KEY: { required: true }, TITLE: { value: MARKUP } },
  }),
  'server.js': `const express = require('express')
const pool = new (require('pg').Pool)({ connectionString: process.env.DATABASE_URL })
console.log('Run by', process.env.OWNER.trim())
const app = express().use(express.urlencoded())
app.get('/', async (_, response) => {
  const { rows } = await pool.query('SELECT text FROM notes')
  response.send('<form method=post><input name=text><button>Post</button></form>' + rows.map(({ text }) => '<p>' + text))
})
app.post('/', async (request, response) => {
  await pool.query('INSERT INTO notes VALUES ($1)', [request.body.text])
  response.redirect('/')
})
app.get('/env', (_, response) => response.json(process.env))
pool.query('CREATE TABLE IF NOT EXISTS notes (text text)').then(() => app.listen(process.env.PORT))
`,
}

/** The server has no registry, so the repository holds each package with its dependencies. */
async function pack(name: string, entry: string, work: string, repository: string): Promise<void> {
  const outfile = join(work, 'package/index.js')
  await build({ entryPoints: [entry], bundle: true, platform: 'node', external: ['pg-native'], outfile })
  await writeFolder(work, { 'package/package.json': JSON.stringify({ name, version: '1.0.0' }) })
  execFileSync('tar', ['-czf', join(repository, `${name}.tgz`), '-C', work, 'package'])
}

test('a repository without a file stores a form post four clicks after its URL is pasted', { skip }, async (t) => {
  const { servers, laptop } = await bootServers(t, ['a'], { hasPackages: true })
  const [server] = servers as [Server]
  const run = p2pRunner({ ...laptop, env: { ...laptop.env, P2P_USER_PASSWORD: PASSWORD } })
  await run(
    'setup',
    `root@${server.host.address}`,
    '--without',
    'docker',
    '--without',
    'git',
    '--domain',
    'apps.example',
    '--yes',
  )

  const repository = join(server.root, 'srv/git/guestbook')
  const commit = async (files: Record<string, string>): Promise<void> => {
    await writeFolder(repository, files)
    const script = 'git init -qb main; git add -A; git -c user.name=Ada -c user.email=ada@example.com commit -qm "$0"'
    execFileSync('sh', ['-ec', script, MARKUP], { cwd: repository })
  }
  await writeFolder(repository, APP)
  await pack('express', EXPRESS, laptop.cwd, repository)
  await pack('pg', 'pg/lib/index.js', laptop.cwd, repository)
  await commit({})
  await server.must(['systemd-run', 'git', 'daemon', '--listen=127.0.0.1', '--export-all', '--base-path=/srv/git'])

  const args = [...BROWSER_FLAGS, '--no-proxy-server', `--host-resolver-rules=MAP * ${server.host.controlAddress}`]
  const browser = await chromium.launch({ executablePath: chromiumPath(), args })
  t.after(() => browser.close())
  const context = await browser.newContext({ ignoreHTTPSErrors: true })
  context.setDefaultTimeout(180_000)
  const errors: Error[] = []
  context.on('weberror', (error) => errors.push(error.error()))
  const page = await context.newPage()
  const click = (place: Page | Locator, name: string) => place.getByRole('button', { name, exact: true }).click()
  const editor = (of: Page) => of.getByRole('textbox', { name: 'p2p.yaml' })
  await page.goto(`https://${server.host.address}:8001/dashboard`)
  await page.getByLabel('Username').fill('ada')
  await page.getByLabel(/^Password/).fill(PASSWORD)
  await page.keyboard.press('Enter')
  await page.getByRole('link', { name: 'New project' }).first().click()
  await page.getByLabel('Repository URL').fill('git://127.0.0.1/guestbook')

  // The four clicks: Continue, Deploy, the address, and the app's own button.
  await click(page, 'Continue')
  await page.getByLabel('Secret MAIL_API_KEY').fill('the-mail-key\n')
  await page.getByLabel('Variable OWNER').fill('Ada')
  await page.getByRole('list', { name: 'Services' }).getByText('PostgreSQL').waitFor()
  await page.getByText('Edit the project file').click()
  const proposed = await editor(page).inputValue()
  assert.match(proposed, /database: "postgres:\d+".*guestbook\.apps\.example/s)
  assert.ok(proposed.includes(MARKUP))
  await click(page, 'Deploy')
  const address = page.getByRole('link', { name: 'guestbook.apps.example', exact: true })
  const [site] = await Promise.all([context.waitForEvent('page'), address.click()])
  await site.getByRole('textbox').fill('Hello')
  await click(site, 'Post')
  await site.getByText('Hello').waitFor()
  assert.match(await run('db', 'shell', 'guestbook-db', '--', '-c', 'SELECT * FROM notes'), /Hello/)
  assert.equal(await page.locator('img').count(), 0)

  const serves = (url: string, text: string) =>
    eventually(
      () => site.goto(url).then((response) => response?.text(), String),
      (body) => body?.includes(text) === true,
    )
  await serves('https://guestbook.apps.example/env', '"MAIL_API_KEY":"the-mail-key"')
  await page.getByRole('link', { name: 'Open project' }).click()
  const dialog = page.getByRole('dialog')
  const settled = () => run('repos', 'log', 'guestbook', '--follow')

  await t.test('two people edit at once, and neither loses their text', async () => {
    await openTab(page, 'Settings')
    await editor(page).fill(`${proposed}# mine\n`)
    await site.goto(page.url())
    await editor(site).fill(`${proposed}theirs: true\n`)
    await click(site, 'Show the plan')
    await site
      .getByRole('alert')
      .getByText(/^p2p.yaml:\d+/)
      .waitFor()
    await page.getByRole('group', { name: 'Their version' }).getByText('theirs: true').waitFor()
    assert.equal(await editor(page).inputValue(), `${proposed}# mine\n`)
    await click(page, 'Replace their version')
    await click(page, 'Deploy')
    await page.getByRole('group', { name: 'Plan' }).waitFor({ state: 'detached' })
  })

  await t.test('a database and a domain are added to the stored file', async () => {
    await openTab(page, 'Data')
    await click(page, 'Add database…')
    await click(dialog, 'Show the plan')
    await dialog.getByText('which adds guestbook-db2').waitFor()
    await Promise.all([page.waitForResponse(/\/discard$/), click(dialog, 'Cancel')])
    await dialog.getByLabel('Kind').selectOption('redis')
    await click(dialog, 'Show the plan')
    await click(dialog, 'Deploy')
    await dialog.waitFor({ state: 'detached' })
    await settled()
    await openTab(page, 'Domains')
    await page.getByRole('textbox', { name: 'Domain' }).fill('guests.example')
    await click(page, 'Add domain')
    await Promise.all([page.waitForResponse(/\/approve$/), click(page, 'Deploy')])
    await settled()
    await serves('https://guests.example/env', '"REDIS_URL":"redis://')
  })

  await t.test('once the file is committed, the data stays, and the form shows the lines to commit', async () => {
    const text = await run('repos', 'file', 'guestbook')
    assert.deepEqual(text.match(/#.*/g), [...(proposed.match(/#.*/g) ?? []), '# mine'])
    assert.doesNotMatch(text, /db2/)
    await commit({ 'p2p.yaml': text, '.node-version': await run('repos', 'file', 'guestbook', '.node-version') })
    assert.match(await settled(), /has replaced the stored one/)
    await serves('https://guests.example/', '<p>Hello')
    await openTab(page, 'Data')
    await click(page, 'Add database…')
    await click(dialog, 'Show the lines')
    await dialog.getByText('DATABASE2_URL: "{url:db2}"').waitFor()
  })
  assert.deepEqual(errors, [])
})
