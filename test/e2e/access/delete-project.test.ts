import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { chromium } from 'playwright-core'
import { RESTIC } from '../../../scripts/parts.ts'
import type { ApiResult } from '../../../src/api/types.ts'
import { BROWSER_FLAGS, chromiumPath, openTab } from '../support/browser.ts'
import { send } from '../support/deployments.ts'
import { isLeftOut } from '../support/left-out.ts'
import { getJson } from '../support/node-api.ts'
import { eventually, p2p } from '../support/node-process.ts'
import { MARKER, PASSWORD, startTwoProjects } from '../support/two-projects.ts'

const LIST_FILES = 'exec shop-web -- node -p fs.readdirSync(process.env.FILES)'

test('an owner deletes a project, and the next owner of its name inherits nothing', async (t) => {
  const { cwd, admin, run, write } = await startTwoProjects(t, { PATH: `${RESTIC.oldest}:${process.env['PATH']}` })
  const fingerprint = (await getJson<{ ca_fingerprint: string }>(admin, '/api/ca')).ca_fingerprint
  const env = { P2P_USER_PASSWORD: PASSWORD }

  async function member(name: string, flags: string): Promise<(line: string) => Promise<string>> {
    const command = async (line: string): Promise<string> => {
      const args = line.replace(/(?= -- |$)/, ` --profile ${name}`).split(' ')
      const { code, stdout, stderr } = await p2p(args, { cwd, env })
      return `${code} ${stdout}${stderr}`
    }
    await p2p(`users add ${name} ${flags} --password`.split(' '), { cwd, env })
    assert.match(await command(`login ${admin.url} --name ${name} --fingerprint ${fingerprint}`), /^0 /)
    return command
  }

  const setSecret = (name: string) =>
    send(admin, 'PUT', `/api/secrets/${encodeURIComponent(name)}`, { value: 'a value' })
  const owner = await member('dee', '--role owner --project shop')
  const successor = await member('eve', `--role owner --project ${MARKER} --create-projects`)

  await t.test('an owner deletes only the unused secrets of their own project', async () => {
    for (const name of ['shop/spare', 'mail/key']) await setSecret(name)
    assert.match(await successor('secrets delete shop/spare --yes'), /^77 /)
    assert.match(await owner('secrets delete mail/key --yes'), /^77 /)
    assert.match(await owner('secrets delete shop/shop-key --yes'), /is used by shop-web/)
    assert.match(await owner('secrets delete shop/spare --yes'), /^0 /)
  })

  await t.test('nothing is deleted by a stranger, while it is needed, or without consent for the data', async () => {
    assert.match(await successor('projects delete shop --delete-data --yes'), /was not found/)
    const needed = await owner('projects delete shop --delete-data --yes')
    assert.match(needed, /shop-web cannot be removed/)
    assert.doesNotMatch(needed, new RegExp(MARKER))

    await run('remove', MARKER, '--yes')
    assert.match(await owner('projects delete shop --yes'), /no backup of shop_volumes.*--delete-data/s)
    assert.match(await owner(LIST_FILES), /shop-note/)
  })

  await t.test('the plan of a removed project names what it inherits', async () => {
    const plan = await successor(`plan ${MARKER}`)
    assert.match(plan, /inherits what it kept: the data in zebra_volumes; the secrets zebra\/zebra-key/)
    assert.doesNotMatch(plan, /, new/)
  })

  await t.test('the deletion leaves only the backups', async () => {
    mkdirSync(join(cwd, 'backups'))
    await run('backups', 'set', 'shop', '--to', join(cwd, 'backups'), '--live')
    await run('backups', 'run', 'shop')
    await run('deploy', 'shop', '--preview', 'cart')
    await setSecret('shop-preview/key')
    await send(admin, 'PUT', '/api/hosts', { host: 'added.localhost', service: 'shop-web' })
    await send(admin, 'POST', '/api/users', { name: 'ci', program: 'deploy', projects: ['shop'] })
    await send(admin, 'POST', '/api/users', { name: 'cd', program: 'deploy', projects: ['shop', MARKER] })
    await send(admin, 'POST', '/api/users', { name: 'cy', role: 'operator', projects: ['shop', MARKER] })

    const output = await owner('projects delete shop --delete-data --yes')
    assert.match(output, /^0 .*backups of shop_volumes.*Deleted/s)
    for (const path of ['projects', 'secrets', 'previews', 'hosts', 'users', 'data', 'volumes'])
      assert.doesNotMatch(JSON.stringify(await getJson(admin, `/api/${path}`)), /shop/, path)

    const { artifacts } = await getJson<ApiResult<'GET /api/artifacts'>>(admin, '/api/artifacts')
    assert.ok(artifacts.every(({ service }) => !service.startsWith('shop')))
    const { users } = await getJson<ApiResult<'GET /api/users'>>(admin, '/api/users')
    const projects = Object.fromEntries(users.map((user) => [user.name, user.projects]))
    assert.deepEqual(projects, { cd: [MARKER], cy: [MARKER], dee: [], eve: [MARKER] })
    assert.match(await run('secrets', 'list'), /mail\/key.*zebra\/zebra-key/s)
  })

  await t.test('another member takes the name, and gets neither data, backups nor history', async () => {
    assert.match(await successor('projects create shop'), /^0 /)
    await write('shop', { secrets: {}, env: { NOTE: 'second', FILES: '{volume:shop-files}' } })
    assert.match(await successor('deploy shop'), /^0 .*shop was deleted on.*only an admin can restore/s)
    assert.match(await successor(LIST_FILES), /^0 \[ 'second' \]/)
    assert.match(await successor('backups restore shop --yes'), /^77 /)
    assert.doesNotMatch(await successor('operations'), /dee/)
    assert.match(await successor('events --service shop-web'), /^0 (?!.*dee)/s)

    await eventually(
      () => successor('logs shop-web'),
      (lines) => lines.includes('tick of second'),
    )
    assert.match(await successor('logs shop-web --grep note'), /^0 (?!.*shop-note)/s)
    assert.match(await run('logs', 'shop-web', '--grep', 'note'), /shop-note/)

    assert.match(await owner(`login ${admin.url} --name dee --fingerprint ${fingerprint}`), /^0 /)
    assert.doesNotMatch(await owner('projects'), /shop/)
    await run('backups', 'restore', 'shop', '--yes')
    assert.match(await successor(LIST_FILES), /shop-note/)
  })

  await t.test('an environment does not replace a project that has its name', async () => {
    await write('wiki-staging', { secrets: {}, env: { NOTE: 'own', FILES: '{volume:wiki-staging-files}' } })
    await run('deploy', 'wiki-staging')
    await write('wiki')

    const { code, stderr } = await p2p('deploy wiki --environment staging --yes'.split(' '), { cwd })
    assert.notEqual(code, 0)
    assert.match(stderr, /wiki-staging is a project of its own, but this deploy is an environment of wiki/)
  })

  await t.test('the dashboard deletes a secret and a project', { skip: isLeftOut('chromium') }, async (t) => {
    await setSecret('shop/spare')
    const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
    t.after(() => browser.close())
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    page.setDefaultTimeout(60_000)
    const button = (name: string) => page.getByRole('button', { name, exact: true })
    await page.goto(`${admin.url}/dashboard/projects/shop/variables`)
    await page.getByLabel('Username').fill('eve')
    await page.getByLabel(/^Password/).fill(PASSWORD)
    await page.keyboard.press('Enter')

    await button('Delete…').click()
    await button('Delete').click()
    await page.getByText('No other secrets').waitFor()

    await openTab(page, 'Settings')
    await button('Delete project…').click()
    assert.ok(await button('Delete project and data').isDisabled())
    await page.getByLabel('Type shop to confirm').fill('shop')
    await button('Delete project and data').click()
    await page.getByLabel(/^Password/).waitFor()
    assert.doesNotMatch(await run('volumes'), /shop/)
  })
})
