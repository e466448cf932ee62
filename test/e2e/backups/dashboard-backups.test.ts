/* Operates a project, and backs up and restores its volume, from the dashboard, with real nodes, restic and Chromium. */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { chromium } from 'playwright-core'
import { RESTIC } from '../../../scripts/parts.ts'
import { BROWSER_FLAGS, chromiumPath, openTab } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2pRunner } from '../support/node-process.ts'

const PROJECT = `name: shop
x-app: &app
  path: app
  command: sleep 3600
  healthy-for: 0s
  label: { node: w1 }
  volumes: [uploads]
  env: { UPLOADS: "{volume:uploads}" }
services:
  web: *app
  worker: *app
backup: { to: "node:coordinator-1", cron: "0 0 29 2 *" }
`

test('the dashboard operates a project, and backs up and restores its volume', {
  skip: ['chromium', 'restic 0.14'].some(isLeftOut) && 'needs chromium and restic 0.14',
}, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  mkdirSync(join(cwd, 'app'))
  writeFileSync(join(cwd, 'app/package.json'), '{"name":"shop","version":"1.0.0"}')
  writeFileSync(join(cwd, 'p2p.yaml'), PROJECT)
  const { operatorFile } = await startCluster(t, home, {
    workers: { w1: {} },
    start: { env: { PATH: `${RESTIC.oldest}:${process.env['PATH']}` } },
  })
  const run = p2pRunner({ cwd })
  const inside = (script: string) => run('exec', 'shop-web', '--', 'sh', '-c', script)
  await run('login', '--credential-file', operatorFile)
  await run('deploy')
  await inside('echo first >"$UPLOADS/note"')

  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  const page = await browser.newPage({ ignoreHTTPSErrors: true })
  const errors: Error[] = []
  page.on('pageerror', (error) => errors.push(error))
  page.setDefaultTimeout(120_000)
  await page.goto((await run('login', '--link')).trim())
  await page.getByRole('link', { name: 'shop', exact: true }).first().click()
  await page.getByRole('heading', { level: 1, name: 'shop' }).waitFor()
  await openTab(page, 'Data')
  await page.getByRole('link', { name: 'shop_volumes' }).click()

  const dialog = page.getByRole('dialog')
  const restores = page.getByRole('button', { name: 'Restore…' })
  // A new schedule makes its first backup by itself.
  await restores.waitFor()
  await page.getByRole('button', { name: 'Back up now' }).click()
  await dialog.getByRole('button', { name: 'Back up now' }).click()
  await restores.nth(1).waitFor()
  await page.getByRole('status').getByText('Backup succeeded').waitFor()
  await eventually(
    () => inside('echo second >"$UPLOADS/note"; cat "$UPLOADS/note"').catch(String),
    (text) => text === 'second\n',
  )

  await restores.first().click()
  await dialog.getByText('shop-web, shop-worker are stopped meanwhile').waitFor()
  await dialog
    .getByRole('row', { name: /^Data of / })
    .first()
    .waitFor()
  await dialog.getByRole('button', { name: 'Replace the data' }).click()
  await page.getByRole('status').getByText('Restore succeeded').waitFor()
  assert.equal(await inside('cat "$UPLOADS/note"'), 'first\n')

  writeFileSync(join(cwd, 'p2p.yaml'), PROJECT.replace('env: {', 'env: { RELEASE: second,'))
  await run('deploy')
  const menu = page.getByRole('navigation', { name: 'Pages' })
  await menu.getByRole('link', { name: 'Backups' }).click()
  await page.getByRole('region', { name: 'Project shop' }).getByRole('link', { name: 'shop_volumes' }).waitFor()
  await menu.getByRole('link', { name: 'Projects' }).click()
  await page.getByRole('listitem').filter({ hasText: 'Revision 2' }).getByRole('link', { name: 'shop' }).click()
  await openTab(page, 'Deploys')
  await page.getByRole('button', { name: 'Roll back to 1…' }).click()
  await dialog.getByText('RELEASE').first().waitFor()
  await dialog.getByRole('button', { name: 'Roll back', exact: true }).click()
  await page
    .getByRole('listitem')
    .filter({ hasText: /^succeeded.*current.*Revision 3 · rollback to 1/ })
    .waitFor()
  assert.equal(await inside('echo "${RELEASE:-first}"'), 'first\n')

  await openTab(page, 'Metrics')
  await page.getByRole('row', { name: /^shop-web .* w1 1.0.0 .*[KM]i?B$/ }).waitFor()
  await openTab(page, 'Data')
  await inside('echo third >"$UPLOADS/note"')
  await restores.first().click()
  await dialog.getByText(/The changes of the last .* are lost in shop_volumes/).waitFor()
  await dialog.getByRole('group', { name: 'Taken back' }).waitFor()
  await dialog.getByRole('button', { name: 'Replace the data' }).click()
  await page.getByRole('status').getByText('Restore succeeded').waitFor()
  assert.equal(await inside('cat "$UPLOADS/note"'), 'first\n')

  await openTab(page, 'Overview')
  await page.getByRole('button', { name: 'Stop…' }).click()
  // The action must wait for the rate limit. Unknown routes count towards the same one as changes.
  const refusal = await dialog.getByRole('button', { name: 'Stop', exact: true }).evaluate(async (button) => {
    let status = 0
    for (let sent = 0; sent < 500 && status !== 429; sent++) status = (await fetch('/api/no-such-route')).status
    button.click()
    return status
  })
  assert.equal(refusal, 429)
  await page.getByRole('status').getByText('Stop succeeded').waitFor()
  assert.deepEqual(errors, [])
})
