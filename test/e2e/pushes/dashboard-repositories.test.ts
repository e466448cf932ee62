/* Connects a repository, and follows its pushes and previews, from the dashboard, with a real node, Gitea and Chromium. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { request } from 'node:http'
import { delimiter, join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { chromium, type Locator } from 'playwright-core'
import { GITEA, SANDBOX } from '../../../scripts/parts.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { BROWSER_FLAGS, chromiumPath, openTab } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { startGitea } from '../support/gitea.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort, makeHome, p2pRunner } from '../support/node-process.ts'

const PROJECT = `name: shop
services:
  web: { path: site, hosts: [shop.localhost], healthy-for: 0s }
environments:
  preview: { services: { web: { hosts: ["{preview}.shop.localhost"] } } }
`
const BRANCH = 'try/"Ünï"<img>&cart'
const SUBJECT = 'Say "größer" <img src=x>'

test('the dashboard connects a repository, and shows its pushes and previews', {
  skip: (isLeftOut('chromium') || !existsSync(join(GITEA, 'gitea'))) && 'needs chromium and gitea',
}, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const PATH = [process.env['PATH'], SANDBOX].join(delimiter)
  const [forge, cluster] = await Promise.all([
    startGitea(t),
    startCluster(t, home, { workers: {}, start: { env: { PATH } } }),
  ])
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile)
  const ports = ['--http-port', String(await freePort()), '--https-port', String(await freePort())]
  await run('gateways', 'add', 'coordinator-1', ...ports)

  const checkout = join(cwd, 'shop')
  const env = { PATH, HOME: cwd, GIT_SSL_CAINFO: forge.certificateFile, GIT_CONFIG_NOSYSTEM: '1' }
  const git = (...args: string[]) => promisify(execFile)('git', args, { cwd: checkout, env })
  const push = async (branch: string, subject: string, files: Record<string, string>): Promise<void> => {
    await writeFolder(checkout, files)
    await git('init')
    await git('add', '--all')
    await git('-c', 'user.name=Ada', '-c', 'user.email=ada@example.com', 'commit', '--message', subject)
    await git('push', `${forge.url.replace('//', `//team:${forge.token}@`)}/team/shop.git`, `HEAD:refs/heads/${branch}`)
  }
  await forge.api('user/repos', { name: 'shop', private: true })
  await push('main', SUBJECT, { 'p2p.yaml': PROJECT.replace('0s', 'soon'), 'site/index.html': 'production' })

  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  const errors: Error[] = []
  const open = async (url: string) => {
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    page.on('pageerror', (error) => errors.push(error))
    page.setDefaultTimeout(120_000)
    await page.goto(url)
    return page
  }
  const page = await open((await run('login', '--link')).trim())
  const dialog = page.getByRole('dialog')
  const repository = page.getByRole('region', { name: 'Repository' })
  const previews = page.getByRole('region', { name: 'Previews' })
  const click = (place: Locator, name: string) => place.getByRole('button', { name, exact: true }).click()
  const fill = (label: string, text: string) => dialog.getByLabel(label, { exact: true }).fill(text)
  const shown = (name: string) => page.getByRole('group', { name }).locator('pre').innerText()
  const leadsTo = async (link: Locator, text: string): Promise<void> => {
    const site = await open((await link.getAttribute('href')) ?? '')
    await eventually(
      async () => (await site.reload())?.text(),
      (body) => body === text,
    )
    await site.close()
  }

  // Bad input names its field, and the form keeps the rest.
  const main = page.getByRole('main')
  await page.getByRole('link', { name: 'New project' }).first().click()
  await main.getByLabel('Repository URL').fill(`${forge.sshUrl}/team/shop.git`)
  await main.getByLabel('Project', { exact: true }).fill('My shop')
  await main.getByText('More settings').click()
  await main.getByLabel('Branches with previews').fill('try*')
  await click(main, 'Continue')
  await main.getByText(/^Project: must be 1 to 63 letters/).waitFor()
  await main.getByLabel('Project', { exact: true }).fill('shop')
  await click(main, 'Continue')
  const key = await shown('Deploy key')
  const config = { url: await shown('Webhook URL'), secret: await shown('Webhook secret'), content_type: 'json' }
  await main.getByRole('alert').getByText('Permission denied').waitFor()
  await forge.api('repos/team/shop/keys', { title: 'p2p', key, read_only: true })
  await forge.api('repos/team/shop/hooks', { type: 'gitea', active: true, events: ['push'], config })

  // The first push fails, so there is no project yet.
  await page.goto(new URL('/dashboard/projects/shop/settings', page.url()).href)
  await click(repository, 'Deploy now…')
  await click(dialog, 'Deploy now')
  await repository.getByText(/^p2p.yaml:3:\d+: services.web.healthy-for: must be a duration/).waitFor()
  await click(repository, 'Log…')
  await dialog.locator('pre').getByText(SUBJECT).waitFor()
  await click(dialog, 'Close')

  // A viewer may not read the repository, but gets from the alert to the cause.
  const invitation = /#invitation=\S+/.exec(await run('users', 'add', 'vera', '--role', 'viewer'))?.[0]
  const viewer = await open(`${cluster.url}/dashboard${invitation}`)
  await viewer.getByLabel('Password', { exact: true }).fill('a long and odd passphrase')
  await viewer.getByRole('button', { name: 'Set password' }).click()
  await viewer.getByRole('link', { name: 'View project' }).click()
  await openTab(viewer, 'Settings')
  await viewer.getByRole('region', { name: 'Repository' }).getByText('must be a duration').waitFor()
  assert.deepEqual(await viewer.getByRole('main').getByRole('button').allInnerTexts(), [])
  await viewer.close()

  await openTab(page, 'Overview')
  const latest = page.getByRole('region', { name: 'Latest deploy' })
  await click(previews, 'Allow previews…')
  await fill('Hosts', '*.shop.localhost')
  await fill('Maximum number of previews', '1')
  await dialog.getByLabel('Visitors need no login').check()
  await click(dialog, 'Save')
  await previews.getByText('0 of at most 1').waitFor()
  await push('main', 'Fix the file', { 'p2p.yaml': PROJECT })
  await push(BRANCH, SUBJECT, { 'site/index.html': 'preview' })
  const row = previews.getByRole('row').filter({ hasText: BRANCH })
  await row.getByText('ready').waitFor()
  await push('try-more', 'One too many', { 'site/index.html': 'more' })
  await row.getByText(SUBJECT).waitFor()
  await latest.locator('.deploy > .state').getByText('succeeded').waitFor()
  await leadsTo(page.getByRole('link', { name: 'shop.localhost', exact: true }), 'production')
  await leadsTo(row.getByRole('link', { name: /\.shop\.localhost$/ }), 'preview')
  await previews.getByRole('row', { name: /^try-more .* reached its limit .* not deployed/ }).waitFor()
  assert.equal(await page.locator('img').count(), 0)

  // A preview's page has its own push, and none of production's buttons.
  await row.getByRole('link', { name: BRANCH }).click()
  await page.getByRole('heading', { name: `Preview ${BRANCH}` }).waitFor()
  await latest.getByText(`push to ${BRANCH}`).waitFor()
  await openTab(page, 'Settings')
  await page.getByText('Has the repository and members of').waitFor()
  assert.equal(await page.getByRole('main').getByRole('button').count(), 0)
  await openTab(page, 'Overview')
  await page.getByLabel('Environment').selectOption('shop')

  // A push that lacks a secret and an approval is finished without a command.
  const worker =
    '  worker: { path: site, command: sleep 3600, secrets: { KEY: pay }, grant: [read=/usr/share], healthy-for: 0s }\n'
  await push('main', 'Add a worker', { 'p2p.yaml': PROJECT.replace('environments', `${worker}$&`) })
  await click(latest, 'Set secrets…')
  await fill('shop/pay', 'the-value-of-pay')
  await click(dialog, 'Save and retry')
  await click(latest, 'Approve…')
  await dialog.getByText(/^shop-worker: a push cannot grant read/).waitFor()
  await dialog.getByRole('table', { name: 'Comparison' }).getByText('shop-worker').first().waitFor()
  await click(dialog, 'Approve and deploy')
  await latest.locator('.deploy > .state').getByText('succeeded').waitFor()

  // The Metrics tab shows paths as text, and no query.
  for (const path of ['/<img>/17?key=hidden', '/<img>/18']) {
    const sent = request({ port: ports[1], method: 'POST', path, agent: false, headers: { host: 'shop.localhost' } })
    await once(
      sent.end().on('response', (response) => response.resume()),
      'close',
    )
  }
  await openTab(page, 'Metrics')
  await page.getByRole('region', { name: 'Slowest routes' }).getByText('POST /<img>/:id', { exact: true }).waitFor()

  // A new domain goes to the web service, not to the worker.
  await openTab(page, 'Domains')
  await page.getByLabel('Domain', { exact: true }).fill('https://outlet.localhost/')
  await page.getByRole('row', { name: /outlet\.localhost – shop-web/ }).waitFor()
  await page.keyboard.press('Enter')
  await dialog.locator('pre').getByText('"outlet.localhost"').waitFor()
  await click(dialog, 'Done')
  await page
    .locator('.domain', { hasText: /^outlet.localhost.*Routes to shop-web.*DNS (not )?ready.*Certificate not ready/ })
    .waitFor()

  await openTab(page, 'Settings')
  const members = page.getByRole('region', { name: 'Members' })
  await members.getByLabel('Username').fill('colleague')
  await click(members, 'Invite')
  await members.getByText('#invitation=').waitFor()
  assert.match(await run('users'), /colleague\s+operator of shop/)
  await click(members, 'Remove…')
  await click(dialog, 'Remove')
  await members.getByText('No members yet').waitFor()

  await page.getByRole('button', { name: 'Remove project…' }).click()
  await dialog.getByText('The next push to main brings the project back').waitFor()
  await click(dialog, 'Remove project')
  await repository.getByText('The project stays removed').waitFor()

  await click(repository, 'Settings…')
  await fill('Branch', 'try-more')
  await click(dialog, 'Save and show the webhook')
  await click(dialog, 'Done')
  await openTab(page, 'Overview')
  await click(row, 'Remove…')
  await click(dialog, 'Remove')
  await latest.filter({ hasText: /One too many current.*Revision 1 / }).waitFor()
  await previews.getByText('No previews').waitFor()
  assert.deepEqual(errors, [])
})
