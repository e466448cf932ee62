/* Forms send what was typed, once, and say when that has failed. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { test } from 'node:test'
import { chromium } from 'playwright-core'
import { RESTIC } from '../../../scripts/parts.ts'
import { fc } from '../../support/fast-check.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { makeHome, p2pRunner } from '../support/node-process.ts'

const FILES = {
  'p2p.yaml': 'name: shop\nservices:\n  till: { path: till, healthy-for: 0s }\n',
  'till/main.ts': `import { writeFileSync } from 'node:fs'
import { defineService, method, z } from 'p2p-core/service'
let calls = 0
export default defineService({ name: 'till', version: '1.0.0', description: 'A till', methods: {
  pay: method({ description: 'Pays', public: true, params: z.object({ amount: z.number(), isGift: z.boolean() }),
    handler(params, { service }) {
      writeFileSync(service.dataDirectory + '/receipt', 'paid')
      if (params.amount === 13) throw new RangeError('支払いが失敗しました')
      return { ...params, calls: ++calls }
    } }),
} })`,
}
const KEYS = fc.array(fc.constantFrom(...'-0125.'.split(''), 'Backspace'), { minLength: 2, maxLength: 6 })

test('forms', { skip: isLeftOut('chromium') }, async (t) => {
  const home = makeHome(t)
  const env = { PATH: [RESTIC.current, process.env['PATH']].join(delimiter) }
  const cluster = await startCluster(t, home, { workers: {}, start: { env } })
  const run = p2pRunner({ cwd: home.directory })
  await run('login', '--credential-file', cluster.operatorFile)
  await writeFolder(join(home.directory, 'shop'), FILES)
  await run('deploy', 'shop')

  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  const page = await browser.newPage({ ignoreHTTPSErrors: true, timezoneId: 'Europe/Oslo' })
  page.setDefaultTimeout(90_000)
  await page.goto((await run('login', '--link')).trim())
  await page.getByText('Times in Europe/Oslo').waitFor()

  const open = (path: string) => page.goto(new URL(`/dashboard${path}`, page.url()).href)
  const button = (name: string) => page.getByRole('button', { name, exact: true })
  let calls = 0
  const result = async (): Promise<unknown> =>
    JSON.parse(
      await page
        .getByLabel('Result')
        .filter({ hasText: `"calls": ${++calls}` })
        .innerText(),
    )

  await t.test('the call form sends the number that the keystrokes spell, or says that it is none', async () => {
    await open('/services/shop-till')
    const amount = page.getByLabel('amount')
    for (const keys of ['-0.5'.split(''), [...'12.5'.split(''), 'Backspace', '7'], ...fc.sample(KEYS, 12)]) {
      const text = keys.reduce((before, key) => (key === 'Backspace' ? before.slice(0, -1) : before + key), '')
      await amount.clear()
      for (const key of keys) await amount.press(key)
      await button('Call pay').click()

      if (text === '' || Number.isNaN(Number(text)))
        await page
          .getByRole('alert')
          .getByText(/^amount /)
          .waitFor()
      else assert.deepEqual(await result(), { amount: Number(text) + 0, isGift: false, calls }, keys.join(' '))
    }
  })

  await t.test('a double click sends once', async () => {
    await page.getByLabel('amount').fill('1')
    await button('Call pay').dblclick({ delay: 150 })
    await result()
    await button('Call pay').click()
    assert.deepEqual(await result(), { amount: 1, isGift: false, calls })
  })

  await t.test('equal errors are one row of the traces, and the log finds them by a part of a word', async () => {
    for (let count = 0; count < 3; count++)
      await assert.rejects(run('call', 'shop-till/pay', 'amount=13', 'isGift=false'))
    await open('/projects/shop/traces')
    await page.getByRole('row', { name: /failed 3 RangeError/ }).waitFor()
    await open(`/logs?search=${encodeURIComponent('失敗 ngeErr')}`)
    await page.getByText('支払いが失敗しました').first().waitFor()
  })

  await t.test('data that is at risk gets its backups from the buttons beside it', async () => {
    await open('/projects/shop/data')
    const dialog = page.getByRole('dialog')
    await button('Set up backups…').first().click()
    await dialog.getByLabel('Destination').fill('node:nowhere')
    await button('Set up backups').click()
    await dialog
      .getByRole('alert')
      .getByText(/nowhere/)
      .waitFor()

    mkdirSync(join(home.directory, 'backups'))
    await dialog.getByLabel('Destination').fill(join(home.directory, 'backups'))
    await button('Set up backups').click()
    await button('Make a backup…').first().click()
    await button('Make a backup').click()
    await dialog.waitFor({ state: 'detached' })
    assert.equal(JSON.parse(await run('backups', 'shop-till', '--output', 'json')).length, 1)
  })

  await t.test('a sign-out that has failed says so', async () => {
    await page.route('**/auth/session', (route) => route.abort())
    await page.getByLabel('Sign out').click()
    await page.getByText('You are still signed in').waitFor()

    await page.unroute('**/auth/session')
    await button('Sign out').click()
    await page
      .getByRole('button', { name: /^Sign in/ })
      .first()
      .waitFor()
    await page.reload()
    await page
      .getByRole('button', { name: /^Sign in/ })
      .first()
      .waitFor()
  })
})
