/* A proposal's questions and warnings, in New project and in `p2p init`, with a real node, Gitea and Chromium. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { chromium } from 'playwright-core'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { gitClient, NO_FORGE, variablesFor } from '../support/git-client.ts'
import { startGitea } from '../support/gitea.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const APP = {
  'package.json': '{"scripts":{"start":"node server.js"}}',
  '.env.example': 'REGION=eu\nOWNER=\nPAY_KEY=\n',
  'server.js': `console.log('got', process.env.APP_URL, process.env.REGION, process.env.OWNER, process.env.PAY_KEY.length)
const isHosted = process.env['RENDER']
require('http').createServer((_, response) => response.end('hello')).listen(process.env.PORT)`,
}

test('the answers to a proposal reach the app', { skip: NO_FORGE || isLeftOut('chromium') }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const forge = await startGitea(t)
  const cluster = await startCluster(t, home, { workers: {}, start: { env: variablesFor(forge) } })
  const run = p2pRunner({ cwd, includesStderr: true, input: forge.token })
  const logs = (service: string, line: string) =>
    eventually(
      () => run('logs', service),
      (text) => text.includes(line),
    )

  await run('login', '--credential-file', cluster.operatorFile)
  await run('hosts', 'default', 'apps.example')

  await t.test('New project holds Deploy only for a known problem, and drops a fixed warning', async () => {
    const { create, push } = await gitClient(forge, cwd)
    const settled = () => p2p(['repos', 'log', 'shop', '--follow'], { cwd })
    await create('shop')
    const files = {
      ...APP,
      'package.json': '{"scripts":{"start":"node server.js --port 80"}}',
      'compose.yaml': 'services: { db: { image: postgres } }',
    }
    await push('shop', 'Open the shop', files, 'main')
    await run('repos', 'add', `${forge.url}/team/shop.git`, '--token')
    await settled()
    assert.doesNotMatch(JSON.stringify(await p2p(['status'], { cwd })), /needs approval/)

    const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
    t.after(() => browser.close())
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    page.setDefaultTimeout(90_000)
    await page.goto((await p2pRunner({ cwd })('login', '--link')).trim())
    await page.getByRole('link', { name: 'New project' }).first().waitFor()
    await page.goto(new URL('/dashboard/new?project=shop', page.url()).href)

    const button = (name: string) => page.getByRole('button', { name, exact: true })
    const card = page.getByRole('listitem', { name: 'web' })
    const editor = page.getByRole('textbox', { name: 'p2p.yaml' })
    await card.getByText('shop.apps.example').waitFor()
    await page.getByText('compose.yaml is not deployed').waitFor()
    await page.getByText('Before you deploy, fix 1 problem.').waitFor()
    assert.deepEqual([await button('Deploy').isDisabled(), await editor.isVisible()], [true, false])

    await page.getByLabel('Secret PAY_KEY').fill('the-pay-key')
    await run('env', 'set', 'shop', 'OWNER=Ada')
    await page.getByRole('group', { name: 'Plan' }).getByLabel('Variable OWNER').waitFor({ state: 'detached' })

    await button('Set RENDER').click()
    await button('Set RENDER').waitFor({ state: 'detached' })
    await page.getByText('Edit the project file').click()
    const fixed = await editor.inputValue()
    assert.match(fixed, /RENDER: "true"/)

    await editor.fill(fixed.replace('shop.apps.example', 'store.example'))
    await button('Show the plan').click()
    await card.getByText('store.example').waitFor()
    await page.getByText('Before you deploy, fix 1 problem.').waitFor()

    await button('Deploy anyway…').click()
    await Promise.all([page.waitForResponse(/\/approve$/), button('Deploy anyway').click()])
    assert.equal((await settled()).code, 0)
    await logs('shop-web', 'got https://store.example eu Ada 11')
    assert.doesNotMatch((await run('env', 'list', 'shop')) + (await run('repos', 'file', 'shop')), /the-pay-key/)
  })

  await t.test('the commands that p2p init prints work before the first deploy', async () => {
    await writeFolder(join(cwd, 'blog'), APP)
    const printed = await run('init', '--from', 'blog')
    for (const [command] of printed.matchAll(/(?<=Run: p2p ).*/g))
      await p2pRunner({ cwd, input: 'the-pay-key' })(...command.replace('VALUE', 'Bob').split(' '))

    const file = join(cwd, 'blog/p2p.yaml')
    writeFileSync(file, readFileSync(file, 'utf8').replace('blog.apps.example', 'news.example'))
    await run('deploy', 'blog')
    await logs('blog-web', 'got https://news.example eu Bob 11')
  })
})
