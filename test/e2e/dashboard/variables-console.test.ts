/* The Variables and Console tabs, with a real node, PostgreSQL and Chromium. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { chromium } from 'playwright-core'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { BROWSER_FLAGS, chromiumPath, openTab } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const PROJECT = `name: shop
services:
  db: { database: "postgres:15", healthy-for: 0s }
  web: { path: ., command: sleep 3600, healthy-for: 0s, env: { DATABASE_URL: "{url:db}", LEVEL: info } }
`
const ENV_FILE =
  '\ufeff# Keys\r\nexport TITLE="<img src=x>\r\ngrößer"\r\nAPI_KEY=from-the-file \r\nPORT=3000\r\nLEVEL=debug\r\n'
const PASSWORD = 'plum-tree-harbour-91'
const skip = ['chromium', 'nginx, mosquitto, gunicorn, postgres'].some(isLeftOut) && 'needs chromium and postgres'

test('a member edits variables and opens consoles', { skip }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  chmodSync(cwd, 0o755)
  const cluster = await startCluster(t, home, { workers: {} })
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile)
  await writeFolder(join(cwd, 'shop'), { 'p2p.yaml': PROJECT, README: '' })
  await run('deploy', 'shop')
  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  const errors = [] as string[]
  const requests = [] as string[]
  const openAs = async (name: string, role: string) => {
    await p2p(['users', 'add', name, '--role', role, '--project', 'shop', '--password'], {
      cwd,
      env: { P2P_USER_PASSWORD: PASSWORD },
    })
    const opened = await browser.newPage({ ignoreHTTPSErrors: true })
    opened.setDefaultTimeout(90_000)
    opened.on('pageerror', ({ message }) => errors.push(message))
    opened.on('console', (line) => line.text().includes('Content Security Policy') && errors.push(line.text()))
    opened.on('request', (request) => requests.push(request.url()))
    await opened.goto(`${cluster.url}/dashboard/projects/shop/variables`)
    await opened.getByLabel('Username').fill(name)
    await opened.locator('input[type=password]').fill(PASSWORD)
    await opened.keyboard.press('Enter')
    await opened.getByRole('row', { name: /DATABASE_URL.*p2p\.yaml/ }).waitFor()
    return opened
  }
  const page = await openAs('ada', 'operator')
  const dialog = page.getByRole('dialog')
  const click = (name: string) => page.getByRole('button', { name, exact: true }).click()
  const row = (name: string) => page.getByRole('row', { name: new RegExp(`^${name} .* Project shop-web`) })
  const seen = (...names: string[]) => run('exec', 'shop-web', '--', 'printenv', ...names)

  await t.test('the overview shows the use against the limits', async () => {
    await run('projects', 'limit', 'shop', '--memory', '4096', '--instances', '1')
    await openTab(page, 'Overview')
    const resources = page.getByRole('region', { name: 'Resources' })
    await resources.getByText('2 of 1, over the limit').waitFor()
    await resources.getByText(/\d+ of 4096 MB/).waitFor()
    assert.equal(await resources.getByRole('button').count(), 0)
    await run('projects', 'limit', 'shop', '--memory', 'none', '--instances', 'none')
    await openTab(page, 'Variables')
  })

  await t.test('a file restarts the app once, and a pasted line break is dropped', async () => {
    await click('Paste .env…')
    await dialog.getByLabel('Contents').fill('A=1\nB="open')
    await dialog.getByText('.env:2: the value of B has no closing quote').waitFor()
    await dialog
      .getByLabel('Or choose a file')
      .setInputFiles({ name: '.env', mimeType: 'text/plain', buffer: Buffer.from(ENV_FILE, 'utf16le') })
    await dialog.getByText('shop-web does not get the project variable LEVEL').waitFor()
    await click('Save and redeploy')
    await row('TITLE').getByText('<img src=x>').waitFor()
    assert.equal(JSON.parse(await run('history', 'shop-web', '-o', 'json')).length, 2)
    await page.getByLabel('Name', { exact: true }).fill('MAIL_TOKEN')
    await page.getByLabel('Value', { exact: true }).fill('from-the-form\n')
    const isMasked = "getComputedStyle(document.querySelector('.variables-add textarea')).webkitTextSecurity === 'disc'"
    assert.ok(await page.evaluate(isMasked), "a secret's field does not show what is typed")
    await click('Add and redeploy')
    await row('MAIL_TOKEN').getByText('secret shop/MAIL_TOKEN').waitFor()
    assert.equal(
      await seen('TITLE', 'API_KEY', 'LEVEL', 'MAIL_TOKEN'),
      '<img src=x>\ngrößer\nfrom-the-file\ninfo\nfrom-the-form\n',
    )
    assert.doesNotMatch(`${await page.content()}${await run('env', 'list', 'shop')}${await run('audit')}`, /from-the-f/)
  })

  await t.test("an edit does not overwrite another user's, and a viewer sees no value", async () => {
    await row('TITLE').getByRole('button', { name: 'Edit…' }).click()
    await run('env', 'set', 'shop', 'TITLE=theirs')
    await dialog.getByLabel('Value').fill('mine')
    await click('Save and redeploy')
    await dialog.getByText('has set TITLE in the meantime').waitFor()
    await click('Cancel')
    assert.equal(await seen('TITLE'), 'theirs\n')
    const viewer = await openAs('bob', 'viewer')
    await viewer.getByRole('row', { name: /^TITLE hidden/ }).waitFor()
    await viewer.close()
  })

  const screen = page.locator('.xterm-rows')
  const type = async (line: string, output: RegExp): Promise<void> => {
    await screen.getByText(/[$#>]/).first().waitFor()
    await page.keyboard.type(`${line}\n`)
    await screen.filter({ hasText: output }).waitFor()
  }

  await t.test("the console runs a shell and the database's client", async () => {
    await page.getByRole('link', { name: 'Console' }).click()
    await page.getByLabel('Command').waitFor()
    const hasLoaded = (): boolean => requests.some((url) => /terminal.*\.js/.test(url))
    assert.ok(!hasLoaded())
    await click('Connect')
    await type(String.raw`printf '\033[38;2;1;200;3m<b>%s\033[0m\n' "$TITLE"`, /<b>theirs/)
    assert.ok(hasLoaded())
    await page.keyboard.type('exit 3\n')
    await page.getByText('exited with code 3').waitFor()
    await page.getByLabel('Service', { exact: true }).selectOption('shop-db')
    await click('Connect')
    await type('SELECT 6 * 7;', /42.*1 row/)
    await click('Disconnect')
    const audit = await run('audit')
    for (const pattern of [/ada.*exec.*shop-web/, /ada.*shell.*shop-db/]) assert.match(audit, pattern)
  })

  await t.test('the end of the session stops the command, and the page says why', async () => {
    await page.getByLabel('Service', { exact: true }).selectOption('shop-web')
    const command = `sleep 600.${process.pid}`
    const isRunning = async (): Promise<boolean> => spawnSync('pgrep', ['--full', '--exact', command]).status === 0
    await page.getByLabel('Command').fill(command)
    await click('Run')
    await eventually(isRunning, Boolean)
    await run('users', 'remove', 'ada', '--yes')
    await page.getByText(/Sign in again/).waitFor()
    await eventually(isRunning, (runs) => !runs)
  })
  assert.deepEqual(errors, [])
})
