/* Each dialog shows the coordinator's comparison before anything changes, with a real node, Gitea and Chromium. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { chromium, type Locator, type Page } from 'playwright-core'
import { BROWSER_FLAGS, chromiumPath, openTab } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { gitClient, NO_FORGE, variablesFor } from '../support/git-client.ts'
import { startGitea } from '../support/gitea.ts'
import { isLeftOut } from '../support/left-out.ts'
import { makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const APP = {
  'package.json': '{"scripts":{"start":"node server.js"}}',
  'server.js': "require('http').createServer((_, response) => response.end('hello')).listen(process.env.PORT)",
  'build.js': 'console.log(process.env.VITE_MAPS_API_KEY)',
}
const FILE = `name: shop
services:
  web:
    path: .
    build: { install: false, command: node build.js } # It has no dependencies, so it needs no registry.
    hosts: [shop.localhost]
    healthy-for: 0s
`

test('people decide from a table', { skip: NO_FORGE || isLeftOut('chromium') }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const forge = await startGitea(t)
  const cluster = await startCluster(t, home, { workers: {}, start: { env: variablesFor(forge) } })
  const { create, push } = await gitClient(forge, cwd)
  const run = p2pRunner({ cwd, includesStderr: true, input: forge.token })
  const settled = () => p2p(['repos', 'log', 'shop', '--follow'], { cwd })

  await run('login', '--credential-file', cluster.operatorFile)
  await create('shop')
  await push('shop', 'Open the shop', APP, 'main')
  await run('repos', 'add', `${forge.url}/team/shop.git`, '--token')
  await settled()

  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  const page = await browser.newPage({ ignoreHTTPSErrors: true })
  page.setDefaultTimeout(90_000)
  const errors: Error[] = []
  page.on('pageerror', (error) => errors.push(error))
  await page.goto((await p2pRunner({ cwd })('login', '--link')).trim())
  await page
    .getByRole('link', { name: /^Projects/ })
    .first()
    .waitFor()

  const dialog = page.getByRole('dialog')
  const table = page.getByRole('table', { name: 'Comparison' })
  const click = (place: Page | Locator, name: string) => place.getByRole('button', { name, exact: true }).click()
  const showsRow = (name: RegExp) => table.getByRole('row', { name }).first().waitFor()
  const open = async (tab: string): Promise<void> => {
    await page.goto(new URL('/dashboard/projects/shop', page.url()).href)
    await openTab(page, tab)
  }
  const deploy = async (): Promise<void> => {
    await Promise.all([page.waitForResponse(/\/approve$/), click(page, 'Deploy')])
    assert.equal((await settled()).code, 0)
  }

  await t.test('a draft has a table and its warnings, and its log is folded away', async () => {
    await open('Settings')
    await page.getByText('Edit the project file').click()
    await page.getByRole('textbox', { name: 'p2p.yaml' }).fill(FILE)
    await click(page, 'Show the plan')
    await page.getByRole('list', { name: 'Services' }).getByText('shop.localhost').waitFor()
    await page.getByText('All changes').click()
    await showsRow(/shop\.localhost/)

    const plan = page.getByRole('group', { name: 'Plan' })
    await plan.getByText('The build does not get VITE_MAPS_API_KEY').waitFor()
    assert.equal(await plan.locator('pre').count(), 0)
    await plan.getByText('Log', { exact: true }).click()
    await plan.getByText('Checked out').waitFor()
    await deploy()
  })

  await t.test('pasted variables show their effect and warnings before they are saved', async () => {
    await open('Variables')
    await click(page, 'Paste .env…')
    await dialog
      .getByLabel('Contents')
      .fill('VITE_MAPS_API_KEY=public\nMAIL_TOKEN=private\nNODE_ENV=development\nAPI=http://localhost')
    await showsRow(/VITE_MAPS_API_KEY/)
    await dialog.getByText('API refers to localhost').waitFor()
    assert.doesNotMatch(await table.innerText(), /private/)

    await dialog.getByLabel('VITE_MAPS_API_KEY is secret').check()
    await dialog.getByText('The build does not get VITE_MAPS_API_KEY, because secrets').waitFor()

    assert.match(await run('env', 'set', 'shop', 'BANNER=sale', '--dry-run'), /Current +After\n.*BANNER/s)
    assert.doesNotMatch(await run('env', 'list', 'shop'), /VITE_MAPS|BANNER/)
  })

  await t.test('a domain is added to the stored file, and removed from it', async () => {
    await open('Domains')
    await page.getByLabel('Domain', { exact: true }).fill('outlet.localhost')
    await click(page, 'Add domain')
    await showsRow(/outlet\.localhost – shop-web/)
    await deploy()

    await click(page.locator('.domain', { hasText: /^outlet/ }), 'Remove…')
    await showsRow(/outlet\.localhost shop-web –/)
    await dialog.getByRole('group', { name: 'Taken back' }).getByText('outlet.localhost').waitFor()
    await deploy()
    assert.doesNotMatch((await run('hosts')) + (await run('repos', 'file', 'shop')), /outlet/)
  })

  await t.test('a domain that was added by hand is removed without a draft', async () => {
    await run('hosts', 'set', 'manual.localhost', '--service', 'shop-web')
    await open('Domains')
    await click(page.locator('.domain', { hasText: /^manual/ }), 'Remove…')
    await showsRow(/manual\.localhost shop-web –/)
    await click(dialog, 'Remove')
    await dialog.waitFor({ state: 'detached' })
    assert.doesNotMatch(await run('hosts'), /manual/)
  })

  await t.test('the terminal shows the table of an edited file', async () => {
    writeFileSync(join(cwd, 'edited.yaml'), `${FILE}    env: { COLOUR: blue }\n`)
    assert.match(
      await run('repos', 'file', 'shop', '--set', 'edited.yaml', '--yes'),
      /Current +After\n.*COLOUR +– +blue/s,
    )
  })

  await t.test('a rollback names the commit that it takes back, and no bundle', async () => {
    await push('shop', 'Raise the prices', { 'prices.txt': '2' }, 'main')
    await settled()
    await open('Deploys')
    await page
      .getByRole('button', { name: /^Roll back/ })
      .first()
      .click()
    await showsRow(/Raise the prices.*Open the shop/)
    assert.doesNotMatch(await dialog.innerText(), /[\da-f]{12}/)
    assert.match(await run('rollback', 'shop', '--yes'), /Taken back: .*Current +After/s)
  })
  assert.deepEqual(errors, [])
})
