/* Follows the README's sections on services and tasks word for word, on the default ports, and then opens the dashboard. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { chromium } from 'playwright-core'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, P2P, p2p, p2pRunner, startNode } from '../support/node-process.ts'
import { PASSWORD } from '../support/two-projects.ts'

const ROOT = join(import.meta.dirname, '../../..')
const README = readFileSync(join(ROOT, 'README.md'), 'utf8')
const skip = process.env['P2P_TEST_OWN_NETWORK'] === undefined && 'needs network namespaces'

/** Returns the arguments of each `npx p2p` line. */
function commandsOf(block: string): string[][] {
  return Array.from(block.matchAll(/^npx p2p (.+)/gm), ([, args = '']) => args.split(' '))
}

/** Returns the code blocks of a section, and the file in which it saves the first of them. */
function sectionOf(heading: string): { file: string; blocks: string[] } {
  const section = README.split('\n## ').find((text) => text.startsWith(heading)) ?? ''
  const [, file = ''] = /save this as `(.+?)`/.exec(section) ?? []
  return { file, blocks: Array.from(section.matchAll(/^```\w+\n([^]*?)^```/gm), ([, text = '']) => text) }
}

test("the README's two nodes answer its call and run its task", { skip }, async (t) => {
  const { file, blocks } = sectionOf('Start nodes')
  const [source = '', starts = '', calls = '', expected] = blocks
  const task = sectionOf('Run a task')
  const [taskSource = '', taskCommands = ''] = task.blocks

  const { directory: cwd } = makeHome(t)
  const run = p2pRunner({ cwd, env: { P2P_USER_PASSWORD: PASSWORD } })
  for (const config of ['config/coordinator.yaml', 'config/worker.yaml']) cpSync(join(ROOT, config), join(cwd, config))
  await writeFolder(cwd, { [file]: source, [task.file]: taskSource })

  // The quick start has left another cluster in the same directory, with the same port.
  const quickStart = spawn(process.execPath, [P2P, 'local', '--workers', '1'], { cwd })
  t.after(() => quickStart.kill('SIGINT'))
  await eventually(
    () => p2p(['login'], { cwd }),
    ({ code }) => code === 0,
  )
  quickStart.kill('SIGINT')
  await once(quickStart, 'exit')

  for (const [flag, config = '', ...args] of commandsOf(starts)) {
    assert.equal(flag, '--config')
    await startNode(t, config, { cwd, args }).ready()
  }

  const [login = [], call = []] = commandsOf(calls)
  await run(...login)
  // The coordinator learns of the worker's service by gossip.
  await eventually(
    () => run(...call).catch(String),
    (output) => output === expected,
  )

  const [place = [], list = []] = commandsOf(taskCommands)
  await run(...place)
  await eventually(
    () => run(...list),
    (output) => /orders\/confirm/.test(output),
  )

  await t.test("the dashboard's first page shows what runs", { skip: isLeftOut('chromium') }, async (t) => {
    const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
    t.after(() => browser.close())
    const open = async (url: string) => {
      const page = await browser.newPage({ ignoreHTTPSErrors: true, viewport: { width: 390, height: 844 } })
      page.setDefaultTimeout(90_000)
      await page.goto(url)
      return page
    }
    const usageOf = (node: string) => ({ name: new RegExp(`${node}( \\d+\\s%){3}$`) })

    const admin = await open(await run('login', '--link'))
    const services = admin.getByRole('region', { name: 'Services outside projects' })
    await services.getByRole('row', { name: /^prices 2 of 2/ }).waitFor()
    for (const node of ['coordinator-1', 'worker-1']) await admin.getByRole('row', usageOf(node)).waitFor()

    for (const name of ['shop', 'blog']) {
      const project = `name: ${name}\nservices:\n  worker: { path: ., command: sleep 3600, healthy-for: 0s }\n`
      await writeFolder(join(cwd, name), { 'p2p.yaml': project, notes: '' })
      await run('deploy', name)
    }
    await admin.reload()
    await admin.getByRole('list', { name: 'Projects' }).getByRole('link', { name: 'blog' }).waitFor()
    await services.waitFor()
    assert.deepEqual(await services.getByRole('table').getByRole('link').allInnerTexts(), ['orders', 'prices'])

    await run('users', 'add', 'ada', '--role', 'operator', '--project', 'shop', '--password')
    const member = await open(admin.url())
    await member.getByLabel('Username').fill('ada')
    await member.getByLabel(/^Password/).fill(PASSWORD)
    await member.keyboard.press('Enter')
    await member.getByRole('list', { name: 'Projects' }).getByRole('link', { name: 'shop' }).waitFor()
    await member.getByRole('row', usageOf('worker-1')).waitFor()
    assert.doesNotMatch(await member.locator('main').innerText(), /prices|blog|Services/)
  })
})
