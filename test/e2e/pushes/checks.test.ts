/* A push waits for its commit's checks, with a real node, Gitea and Chromium. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { chromium } from 'playwright-core'
import type { ApiResult } from '../../../src/api/types.ts'
import { BROWSER_FLAGS, chromiumPath, openTab } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { gitClient, NO_FORGE, variablesFor } from '../support/git-client.ts'
import { startGitea } from '../support/gitea.ts'
import { isLeftOut } from '../support/left-out.ts'
import { getJson, signIn } from '../support/node-api.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

type Push = ApiResult<'GET /api/repos/{name}/log'>['push']

const PROJECT = 'name: shop\nservices:\n  web: { path: site, healthy-for: 0s }\n'
/** More than the largest page of Gitea. */
const MATRIX_JOBS = 55

test("a push waits for its commit's checks on Gitea", {
  skip: NO_FORGE || (isLeftOut('chromium') && 'needs chromium'),
}, async (t) => {
  const forge = await startGitea(t)
  const home = makeHome(t)
  const cwd = home.directory
  const start = { cwd, env: variablesFor(forge) }
  const cluster = await startCluster(t, home, { workers: {}, config: { rate_limit_enabled: false }, start })
  const run = p2pRunner({ cwd, includesStderr: true })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }

  const git = await gitClient(forge, cwd)
  const push = (subject: string) => git.push('shop', subject, { 'p2p.yaml': PROJECT, 'site/index.html': subject })
  const report = (commit: string, context: string, state: string) =>
    forge.api(`repos/team/shop/statuses/${commit}`, { context, state })
  const add = (url: string, flags: string[]) =>
    p2p(['repos', 'add', url, '--project', 'shop', '--branch', 'main', ...flags], { cwd, input: forge.token })
  const reaches = (commit: string, expected: Partial<Push>) =>
    eventually(
      async () => (await getJson<{ push: Push }>(api, '/api/repos/shop/log?poll=true')).push,
      (found) => Object.entries({ commit, ...expected }).every(([key, value]) => found[key as keyof Push] === value),
    )

  await git.create('shop')
  const first = await push('First')
  const url = `${forge.url}/team/shop.git`

  await t.test('the setting is refused without a token, and with contradicting flags', async () => {
    assert.match((await add(url, ['--wait-for-checks'])).stderr, /--wait-for-checks requires --token/)
    assert.match((await add(url, ['--no-wait-for-checks', '--check', 'test'])).stderr, /contradicts/)
  })

  await t.test('missing and failed checks hold the push back, and a second run deploys it', async () => {
    await report(first, 'p2p/shop-staging', 'success')
    assert.match((await add(url, ['--token', '--wait-for-checks'])).stdout, /waits for its commit's checks: all/)
    await reaches(first, { state: 'waiting', message: 'The commit has no checks yet' })

    await report(first, 'test', 'pending')
    for (let job = 0; job < MATRIX_JOBS; job++) await report(first, `matrix ${job}`, 'success')
    await report(first, 'zz lint', 'pending')
    await reaches(first, { state: 'waiting', message: 'Not finished: test, zz lint' })
    assert.match(await run('repos'), /CHECKS[^]* all .* waiting for checks[^]*p2p repos deploy shop --skip-checks/)

    await report(first, 'zz lint', 'success')
    await report(first, 'test', 'failure')
    const followed = await p2p(['repos', 'log', 'shop', '--follow'], { cwd })
    assert.equal(followed.code, 1)
    assert.match(followed.stderr, /checks failed: Failed: test/)

    await report(first, 'test', 'success')
    await reaches(first, { state: 'succeeded', checks: 'passed', revision: 1 })
  })

  await t.test('a commit that CI skips does not wait, and a user may skip the checks', async () => {
    await reaches(await push('Notes [skip ci]'), { state: 'succeeded', is_skipped: true })

    const urgent = await push('Urgent')
    await run('repos', 'deploy', 'shop', '--skip-checks')
    await reaches(urgent, { state: 'succeeded', checks: 'bypassed', revision: 2 })
  })

  await t.test('the dashboard shows the checks, deploys without them, and changes the setting', async () => {
    const broken = await push('Broken')
    await report(broken, 'test <img>', 'failure')
    await reaches(broken, { checks: 'failed' })
    await eventually(
      () => p2p(['status'], { cwd }),
      ({ stdout }) => stdout.includes('has not passed its checks'),
    )

    const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
    t.after(() => browser.close())
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    page.setDefaultTimeout(120_000)
    await page.goto((await p2pRunner({ cwd })('login', '--link')).trim())
    await page.getByRole('link', { name: 'shop', exact: true }).first().click()

    const dialog = page.getByRole('dialog')
    const latest = page.getByRole('region', { name: 'Latest deploy' })
    await latest.getByText('Failed: test <img>').waitFor()
    await latest.getByRole('button', { name: 'Deploy anyway…' }).click()
    await dialog.getByRole('button', { name: 'Deploy anyway' }).click()
    await reaches(broken, { state: 'succeeded', checks: 'bypassed' })

    const repository = page.getByRole('region', { name: 'Repository' })
    const changeSettings = async (change: () => Promise<void>): Promise<void> => {
      await repository.getByRole('button', { name: 'Settings…' }).click()
      await change()
      await dialog.getByRole('button', { name: 'Save and show the webhook' }).click()
      await dialog.getByRole('button', { name: 'Done' }).click()
    }
    await openTab(page, 'Settings')
    await changeSettings(() => dialog.getByLabel('Names of the checks').fill('test (22, linux)\n'))

    const last = await push('Last')
    await report(last, 'test (24, linux)', 'success')
    await reaches(last, { checks: 'pending' })
    await repository.getByText('No check matches "test (22, linux)" yet. The commit has: test (24, linux)').waitFor()

    await changeSettings(() => dialog.getByLabel('Wait for checks').uncheck())
    await reaches(last, { state: 'succeeded', checks: undefined })
  })
})
