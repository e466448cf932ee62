/* Orders from examples/shop in Chromium, and follows the failures in the dashboard. `P2P_TEST_SCREENSHOTS=FOLDER` saves each page. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { chromium, type Page } from 'playwright-core'
import { BROWSER_FLAGS, chromiumPath, openTab } from '../support/browser.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2pRunner } from '../support/node-process.ts'
import { copyShop } from '../support/shop-example.ts'
import { locationIn } from '../support/traced-app.ts'
import { startVisitedNode } from '../support/visited-node.ts'

const SCREENSHOTS = process.env['P2P_TEST_SCREENSHOTS']
const BUG = 'DAYS_BY_ITEM[item] if item == "sofa" else DAYS_BY_ITEM.get('

async function capture(page: Page, name: string): Promise<void> {
  if (SCREENSHOTS === undefined) return

  for (const [width, colorScheme] of [
    [390, 'dark'],
    [390, 'light'],
    [1_280, 'dark'],
    [1_280, 'light'],
  ] as const) {
    await page.setViewportSize({ width, height: 1_100 })
    await page.emulateMedia({ colorScheme })
    await page.screenshot({ path: join(SCREENSHOTS, `${name}-${width}-${colorScheme}.png`) })
  }
}

test('a failed order leads to the line that threw', {
  skip: isLeftOut('chromium') || isLeftOut('nginx, mosquitto, gunicorn, postgres'),
}, async (t) => {
  const home = makeHome(t)
  const cwd = join(home.directory, 'shop')
  copyShop(cwd)
  const delivery = readFileSync(join(cwd, 'delivery/main.py'), 'utf8').replace('DAYS_BY_ITEM.get(', BUG)
  writeFileSync(join(cwd, 'delivery/main.py'), delivery)

  const run = p2pRunner({ cwd, env: { XDG_CONFIG_HOME: join(home.directory, 'xdg') } })
  const { cluster, port } = await startVisitedNode(t)
  await run('login', '--credential-file', cluster.operatorFile)
  await run('deploy', '--healthy-for', '1s')

  const args = [...BROWSER_FLAGS, '--host-resolver-rules=MAP shop.example 127.0.0.1']
  const browser = await chromium.launch({ executablePath: chromiumPath(), args })
  t.after(() => browser.close())
  const shop = await browser.newPage()
  const order = async (item: string): Promise<string> => {
    await shop.goto(`http://shop.example:${port}/`)
    await shop.getByLabel('Item').fill(item)
    await shop.getByRole('button', { name: 'Order' }).click()
    await shop.waitForURL('**/orders')
    return shop.locator('body').innerText()
  }

  const page = await browser.newPage({ ignoreHTTPSErrors: true })
  page.setDefaultTimeout(60_000)
  const errors: Error[] = []
  page.on('pageerror', (error) => errors.push(error))
  await page.goto((await run('login', '--link')).trim())
  await page
    .getByRole('link', { name: /^Projects/ })
    .first()
    .waitFor()
  const openProject = () => page.goto(new URL('/dashboard/projects/shop', page.url()).href)
  const follow = async (error: RegExp): Promise<void> => {
    await openProject()
    await openTab(page, 'Traces')
    await page.getByRole('row', { name: error }).first().getByRole('link').click()
  }
  const steps = page.getByRole('list', { name: 'Steps of the trace' }).locator('summary .name')
  const failure = (text: string) => page.getByRole('status').filter({ hasText: text }).waitFor()

  assert.match(await order('chair'), /Thank you/)

  await t.test('a bug in the Python service', async () => {
    assert.match(await order('sofa'), /The order has failed/)
    await follow(/POST \/orders.*KeyError: 'sofa'/)

    const location = locationIn(delivery, 'main.py', BUG)
    await failure(`Failed in shop-delivery/estimate at ${location}: KeyError: 'sofa'`)
    assert.match((await steps.allTextContents()).join(), /POST \/orders failed.*shop-delivery\/estimate failed/)
    assert.ok((await page.locator('details[open]').getByLabel('Stack trace').innerText()).includes(location))
    await capture(page, 'python')
  })

  await t.test('an item that is sold out', async () => {
    assert.match(await order('chair'), /sold out/)
    await follow(/No chair is available/)

    const location = locationIn(readFileSync(join(cwd, 'stock/main.ts'), 'utf8'), 'main.ts', "'SOLD_OUT'")
    await failure(`${location}: No chair is available`)
    assert.deepEqual(
      (await steps.allTextContents()).map((text) => text.trim()),
      ['POST /orders', 'shop-delivery/estimate', 'shop-orders/place failed', 'shop-stock/reserve failed'],
    )
    await capture(page, 'sold-out')
  })

  await t.test('the project draws who calls whom', async () => {
    await openProject()
    await openTab(page, 'Traces')
    for (const name of [
      /^shop\.example to web: /,
      /^web to delivery: [\d.]+ calls\/\w+, 33 % fail, p50 [\d.]+ m?s/,
      /^web to orders: .* 50 % fail/,
      /^orders to stock: /,
      /^orders to invoices: [\d.]+ events\/\w+, p50/,
    ])
      await page.getByRole('listitem', { name }).waitFor()
    await capture(page, 'map')
  })

  await t.test('a problem links to an example', async () => {
    await eventually(
      async () => {
        for (let count = 0; count < 5; count++) await order('sofa')
        return run('why', 'shop-delivery').catch(String)
      },
      (text) => text.includes('p2p trace'),
    )
    await openProject()
    await page.getByRole('link', { name: 'View a trace' }).first().waitFor()
    await capture(page, 'problem')

    await page.getByRole('link', { name: 'View a trace' }).first().click()
    await failure('KeyError')
  })

  assert.deepEqual(errors, [])
})
