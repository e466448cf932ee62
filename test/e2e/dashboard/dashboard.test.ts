import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { Readable } from 'node:stream'
import { test, type TestContext } from 'node:test'
import { AxeBuilder } from '@axe-core/playwright'
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core'
import { packBundle } from '../../../src/builds/packing/pack-bundle.ts'
import { readBundleManifest } from '../../../src/bundles/archive/read-bundle.ts'
import { imageAdvisories } from '../../../src/telemetry/problems/image-advisories.ts'
import { BROWSER_FLAGS, chromiumPath, openTab } from '../support/browser.ts'
import {
  CONNECTED,
  DATABASE_BACKUPS,
  FAILING_ROUTE,
  HOSTILE_BRANCH,
  PREVIEW,
  REPOSITORY,
} from '../support/dashboard-project.ts'
import {
  ALERTS,
  SILENCES,
  TARGETS,
  stubProblem,
  type DashboardStub,
  HOSTILE_SERVICE,
  STUB_CODE,
  STUB_CREDENTIAL,
  STUB_INVITATION,
  STUB_LINK,
  STUB_PASSWORD,
  startDashboardStub,
  stubLines,
} from '../support/dashboard-stub.ts'
import { DEAD_TASK, SLEEPING_TASK } from '../support/dashboard-tasks.ts'
import { isLeftOut } from '../support/left-out.ts'
import {
  eventually,
  freePort,
  makeHome,
  type NodeProcess,
  SHIPPED_SERVICES,
  startNode,
} from '../support/node-process.ts'

const SCREENS = { phone: { width: 390, height: 844 }, desktop: { width: 1440, height: 900 } }

const PAGE_DIRECTORY = resolve(import.meta.dirname, '../../../dist/dashboard')
/** Maximum gzipped size of the first load. */
const FIRST_LOAD_BYTES_MAX = 250_000

/** Console errors that are expected when the session check fails, or when a route or the WebSocket is missing. */
const KNOWN = [/^Failed to load resource/, /^WebSocket connection to .* failed/]

interface Visit {
  page: Page
  /** Console errors and warnings, uncaught exceptions, and cross-origin requests. */
  complaints: string[]
}

async function visit(
  t: TestContext,
  browser: Browser,
  url: string,
  options: BrowserContextOptions = {},
): Promise<Visit> {
  const context = await browser.newContext({ ignoreHTTPSErrors: true, viewport: SCREENS.desktop, ...options })
  t.after(() => context.close())
  const page = await context.newPage()
  // Generous enough for a busy machine, while still failing a test that hangs.
  page.setDefaultTimeout(60_000)
  const complaints: string[] = []
  page.on('console', (message) => {
    const isBad = message.type() === 'error' || message.type() === 'warning'
    if (isBad && !KNOWN.some((known) => known.test(message.text()))) complaints.push(message.text())
  })
  page.on('pageerror', (error) => complaints.push(String(error)))
  page.on('request', (request) => {
    const { host, protocol } = new URL(request.url())
    if (host !== new URL(url).host && protocol !== 'data:' && protocol !== 'blob:') complaints.push(request.url())
  })
  await page.goto(url)
  return { page, complaints }
}

/** Opens the stub's dashboard and signs in with its link. */
function enter(t: TestContext, browser: Browser, stub: DashboardStub, path = '', options: BrowserContextOptions = {}) {
  return visit(t, browser, `${stub.url}/dashboard${path}#login=${STUB_LINK}`, options)
}

/** Overview headline for the stub's cluster: the most severe unacknowledged problem. */
const HEADLINE = /^worker-lisbon-1 is not responding for \d/

/** The rules of axe that depend on the colour scheme. */
const COLOUR_RULES = ['color-contrast', 'link-in-text-block']

/** Returns the accessibility violations that axe finds. */
async function violationsOf(page: Page, rules?: string[]): Promise<string[]> {
  // The default mode opens another tab for each analysis in order to cover cross-origin frames, which the dashboard does not have.
  const axe = new AxeBuilder({ page }).options({ resultTypes: ['violations'] }).setLegacyMode()
  const { violations } = await (rules ? axe.withRules(rules) : axe).analyze()
  return violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join(' ')}`)
}

/** Waits until a page subscribes to logs. Lines pushed before that are lost. */
const waitForLogSubscription = (stub: DashboardStub): Promise<unknown> =>
  eventually(
    async () => stub.subscriptions.at(-1)?.['logs'],
    (logs) => Boolean(logs),
  )

const heading = (page: Page, name: string | RegExp) => page.getByRole('heading', { level: 1, name })

const navLink = (page: Page, name: string) =>
  page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name, exact: true })

/** Switches to the operator credential form and returns its field. */
async function credentialField(page: Page) {
  await page.getByRole('button', { name: 'Use the operator credential' }).click()
  return page.getByLabel('Operator credential', { exact: true })
}

/** Playwright's own `waitForFunction` needs `eval`, which the Content Security Policy forbids. */
const waitUntil = (page: Page, expression: string) => eventually(() => page.evaluate(expression), Boolean)

function isAsWideAsTheScreen(page: Page): Promise<boolean> {
  return page.evaluate('document.documentElement.scrollWidth <= window.innerWidth')
}

/** Matches the labels of buttons that change the cluster, and of the admin-only audit view. */
const CHANGES =
  /^(Restart$|Stop…|Scale|Move…|Drain|Deploy…|Roll back|Approve|Revoke|Create|Audit|Acknowledge|Silence|Add (host|gateway|domain|redirect|database)|Invite|Edit…|Pause…|Connect|Remove…)/

/** Tabs of the stub's project, each with a text that shows that it has loaded. */
const TABS = {
  Overview: 'Uses db',
  Deploys: 'Send tickets as PDF',
  Domains: 'Certificate ready',
  Logs: 'POST /orders',
  Metrics: 'Slowest routes',
  Data: '894 MB',
  Settings: 'Deployed from',
}

test('dashboard with a stub coordinator', { skip: isLeftOut('chromium') }, async (t) => {
  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  const stub = await startDashboardStub(t)

  await t.test('signs in with a one-time link and removes it from the URL', async (t) => {
    const { page, complaints } = await enter(t, browser, stub)
    await heading(page, HEADLINE).waitFor()
    assert.equal(new URL(page.url()).hash, '')
    await page.reload()
    await heading(page, HEADLINE).waitFor()
    assert.deepEqual(await page.evaluate('Object.keys(sessionStorage)'), [], 'the cookie is enough')
    await page.getByRole('button', { name: 'Sign out' }).click()
    await page.getByLabel('Password', { exact: true }).waitFor()
    await page.reload()
    await page.getByLabel('Password', { exact: true }).waitFor()
    assert.deepEqual(complaints, [])
  })

  await t.test('keeps the first load small', async (t) => {
    const { page } = await enter(t, browser, stub)
    await heading(page, HEADLINE).waitFor()
    const loaded = (await page.evaluate(
      "performance.getEntriesByType('resource').map(({ name }) => name).filter((name) => name.includes('/assets/'))",
    )) as string[]
    const sizes = loaded.map((name) => statSync(join(PAGE_DIRECTORY, `${new URL(name).pathname.slice(11)}.gz`)).size)
    assert.ok(sizes.length > 2)
    assert.ok(sizes.reduce((sum, size) => sum + size) <= FIRST_LOAD_BYTES_MAX, sizes.join(' + '))
  })

  await t.test('rejects a wrong credential with a reason and accepts the correct one', async (t) => {
    const { page, complaints } = await visit(t, browser, `${stub.url}/dashboard/nodes`)
    const field = await credentialField(page)
    await field.fill('P2PO1-wrong')
    await page.keyboard.press('Enter')
    await page.getByRole('alert').filter({ hasText: 'Invalid operator credential' }).waitFor()
    await field.fill(STUB_CREDENTIAL)
    await page.keyboard.press('Enter')
    await heading(page, 'Nodes').waitFor()
    assert.deepEqual(complaints, [])
  })

  await t.test('signs in with a username and password, plus a code if a second factor is set up', async (t) => {
    const { page, complaints } = await visit(t, browser, `${stub.url}/dashboard/nodes`)
    await page.getByLabel('Username').fill('grace')
    const password = page.getByLabel('Password', { exact: true })
    await password.fill('wrong')
    await page.keyboard.press('Enter')
    await page.getByRole('alert').waitFor()
    await password.fill(STUB_PASSWORD)
    await page.keyboard.press('Enter')
    const code = page.getByLabel('Code')
    await code.fill('000000')
    await page.keyboard.press('Enter')
    await page.getByRole('alert').waitFor()
    await code.fill(STUB_CODE)
    await page.keyboard.press('Enter')
    await heading(page, 'Nodes').waitFor()
    assert.deepEqual(complaints, [])
  })

  await t.test('accepts an invitation, and offers sign-in if it was already used', async (t) => {
    const { page, complaints } = await visit(t, browser, `${stub.url}/dashboard#invitation=${STUB_INVITATION}`)
    await heading(page, 'Welcome, ada').waitFor()
    assert.equal(new URL(page.url()).hash, '')
    await page.getByLabel('Password', { exact: true }).fill(STUB_PASSWORD)
    await page.keyboard.press('Enter')
    await heading(page, HEADLINE).waitFor()
    assert.deepEqual(stub.acts.splice(0), ['POST /auth/invitation'])
    const used = await visit(t, browser, `${stub.url}/dashboard#invitation=used`)
    await used.page.getByRole('button', { name: 'Go to sign-in' }).click()
    await used.page.getByLabel('Password', { exact: true }).waitFor()
    assert.deepEqual(complaints, [])
  })

  await t.test('sets up a second factor, shows recovery codes and invites a user', async (t) => {
    const { page, complaints } = await enter(t, browser, stub, '/settings')
    const step = page.getByRole('region', { name: 'Two-factor' })
    await step.getByLabel('Your password', { exact: true }).fill(STUB_PASSWORD)
    await page.keyboard.press('Enter')
    await step.getByText('GEZD GNBV').waitFor()
    await step.getByLabel('Verification code').fill(STUB_CODE)
    await page.keyboard.press('Enter')
    await step.getByText('aaaa-bbbb-cccc-ddda').waitFor()
    await page.getByRole('link', { name: 'Users' }).click()
    const users = page.getByRole('region', { name: 'Users' }).first()
    await users.getByLabel('Name').fill('Margaret')
    await users.getByLabel('Role').first().selectOption('operator')
    await users.getByRole('button', { name: 'Invite' }).click()
    await users.getByText('/dashboard#invitation=xxx').waitFor()
    assert.deepEqual(stub.acts.splice(0), [
      `POST /auth/totp {"password":"${STUB_PASSWORD}"}`,
      `PUT /auth/totp {"code":"${STUB_CODE}"}`,
      'POST /api/users {"name":"margaret","role":"operator"}',
    ])
    assert.deepEqual(complaints, [])
  })

  for (const colorScheme of ['light', 'dark'] as const) {
    await t.test(`renders accessible sign-in pages on a phone, ${colorScheme}`, async (t) => {
      for (const [hash, title] of [
        ['', 'P2P Core'],
        [`#invitation=${STUB_INVITATION}`, 'Welcome, ada'],
      ] as const) {
        const { page } = await visit(t, browser, `${stub.url}/dashboard${hash}`, {
          colorScheme,
          viewport: SCREENS.phone,
        })
        await heading(page, title).waitFor()
        assert.ok(await isAsWideAsTheScreen(page))
        assert.deepEqual(await violationsOf(page), [], title)
      }
    })
  }

  await t.test('shows an error on the sign-in page for a used link', async (t) => {
    const { page } = await visit(t, browser, `${stub.url}/dashboard#login=used`)
    await page.getByRole('alert').waitFor()
    assert.equal(new URL(page.url()).hash, '')
  })

  await t.test('signs in when a link is pasted into a tab that shows the sign-in page', async (t) => {
    const { page } = await visit(t, browser, `${stub.url}/dashboard`)
    await page.getByLabel('Password', { exact: true }).waitFor()
    // The browser does not reload the page when only the hash changes.
    await page.goto(`${stub.url}/dashboard#login=${STUB_LINK}`)
    await heading(page, HEADLINE).waitFor()
    assert.equal(new URL(page.url()).hash, '')
  })

  const pages: [path: string, title: string | RegExp, content: string][] = [
    ['', HEADLINE, 'Services outside projects'],
    ['/cluster', HEADLINE, 'worker-madrid-1'],
    ['/nodes', 'Nodes', 'worker-madrid-1'],
    ['/nodes/worker-berlin-1', 'worker-berlin-1', '5b1d0c19…63c1'],
    ['/services', 'Services', 'Cannot find module'],
    ['/services/shop', 'shop', 'Deploying shop 2.5.0'],
    ['/services/payments', 'payments is down', 'Connection refused by 10.20.0.40:5432, on worker-oslo-1.'],
    ['/services/shop?tab=settings', 'shop', 'page_size'],
    [`/logs?at=${new Date(Date.now() - 20_000).toISOString()}`, /^Logs at/, 'connect ECONNREFUSED'],
    ['/logs', 'Logs', 'connect ECONNREFUSED'],
    ['/hosts', 'Hosts', 'for-those-who-arrive-by-ship'],
    ['/hosts?host=pay.harbour.example', 'pay.harbour.example', 'No instance of payments is running.'],
    ['/updates', 'Updates', 'Cannot find module'],
    ['/certificates', 'Certificates', 'worker-porto-9'],
    ['/settings', 'Your account', '10.20.7.31'],
    ['/tasks', 'Tasks', 'the card of order 48213 has expired'],
    [`/tasks/${DEAD_TASK}`, /^tickets-web.refund/, 'provider.ts:41:11'],
    ['/people', 'Users', 'grace@example.org'],
    ['/events', 'Events', 'shop 2.5.0 is deployed'],
  ]
  for (const [size, colorScheme] of [
    ['phone', 'dark'],
    ['desktop', 'light'],
  ] as const) {
    await t.test(`renders every page completely and accessibly within the ${size} width, ${colorScheme}`, async (t) => {
      const { page, complaints } = await enter(t, browser, stub, '', { viewport: SCREENS[size], colorScheme })
      await heading(page, HEADLINE).waitFor()
      for (const [path, title, content] of pages) {
        await page.goto(`${stub.url}/dashboard${path}`)
        await heading(page, title).waitFor()
        await page.getByText(content).first().waitFor({ state: 'attached' })
        assert.ok(await isAsWideAsTheScreen(page), `${path} is too wide`)
        assert.ok(
          await page.evaluate('document.documentElement.scrollHeight <= window.innerHeight'),
          `${path} has a second scroll bar`,
        )
        assert.deepEqual(await violationsOf(page), [], path)
        if (colorScheme === 'dark') continue

        // The scheme changes only the colours, so the page is not loaded again.
        await page.emulateMedia({ colorScheme: 'dark', reducedMotion: 'reduce' })
        await page.locator('html[data-mantine-color-scheme="dark"]').waitFor()
        assert.deepEqual(await violationsOf(page, COLOUR_RULES), [], `${path}, dark`)
        await page.emulateMedia({ colorScheme, reducedMotion: null })
      }
      assert.deepEqual(complaints, [])
    })
  }

  await t.test('renders hostile names and log lines as inert text', async (t) => {
    const { page, complaints } = await enter(t, browser, stub, '/services')
    await page.getByRole('link', { name: HOSTILE_SERVICE }).waitFor()
    await page.goto(`${stub.url}/dashboard/logs`)
    await page.getByRole('region', { name: 'Log lines' }).waitFor()
    await waitForLogSubscription(stub)
    const hostile = `${HOSTILE_SERVICE}\u0007\u202e<script>window.wasRun = true</script>`
    stub.push({
      type: 'new_logs',
      node_id: 'worker-oslo-2',
      logs: [
        { ...stubLines(1)[0], timestamp: new Date(Date.now() + 1000).toISOString(), message: hostile, seq: 9_001 },
      ],
    })
    await page.getByText('\u2407\\u202e<script>').waitFor()
    assert.equal(await page.evaluate('window.wasRun'), undefined)
    assert.equal(await page.locator('img').count(), 0)
    assert.deepEqual(complaints, [])
  })

  await t.test('shows the leader, the standbys and how many machines may fail', async (t) => {
    const { page } = await enter(t, browser, stub, '/nodes')
    const section = page.getByRole('region', { name: 'Coordinators' })
    await section.getByText('No machine may fail now').waitFor()
    assert.match(await section.innerText(), /coordinator-1\s+leader[^]*coordinator-2\s+standby[^]*It does not respond/)
    const marks = await section.locator('tbody .state svg').all()
    assert.deepEqual(await Promise.all(marks.map((mark) => mark.getAttribute('class'))), ['ok', 'warn', 'bad'])
  })

  await t.test('shows what the loss of each machine would do, worst first', async (t) => {
    const { page } = await enter(t, browser, stub, '/nodes')
    const section = page.getByRole('region', { name: 'If a machine is lost' })
    await section.getByText('You would have to act for 1 of 3 machines').waitFor()
    assert.match(
      await section.innerText(),
      /berlin-1\s+Down until you act\s+shop-db[^]*p2p backups set[^]*berlin-2[^]*oslo-1/,
    )
  })

  await t.test('shows pushed updates when a node dies or is removed', async (t) => {
    const { page } = await enter(t, browser, stub, '/nodes')
    const row = page.getByRole('row', { name: /^worker-oslo-2/ })
    await row.getByText('alive').waitFor()
    const fallen = { ...stubNode('worker-oslo-2'), status: 'dead' }
    stub.push({ type: 'update', data: { nodes: [fallen] }, cursor: 'c2' })
    await row.getByText('dead').waitFor()
    stub.push({ type: 'update', data: { removed: { nodes: ['worker-oslo-2'] } }, cursor: 'c3' })
    await row.waitFor({ state: 'detached' })
  })

  await t.test('keeps the row order while a row is hovered', async (t) => {
    const own = await startDashboardStub(t, { isCalm: true })
    const { page } = await enter(t, browser, own, '/cluster')
    const rows = page.getByRole('group', { name: 'Services', exact: true }).locator('tbody tr')
    await rows.first().getByText('shop', { exact: true }).waitFor()
    const one = { name: 'inventory', wanted: 1, running: 1, healthy: 1, versions: ['1.3.0'], nodes: ['coordinator-1'] }
    await rows.nth(1).hover()
    own.push({ type: 'update', data: { services: [{ ...one, calls_per_s: 9_000, error_ratio: 0, p99_ms: 9 }] } })
    await page.getByText('9.0k', { exact: true }).waitFor()
    assert.match(await rows.first().innerText(), /^shop/)
    await heading(page, 'All systems operational').hover()
    await rows.first().getByText('inventory', { exact: true }).waitFor()
  })

  await t.test('does not present stale data of a dead node as current', async (t) => {
    const own = await startDashboardStub(t)
    const { page } = await enter(t, browser, own, '/nodes/worker-oslo-2')
    const services = page.getByRole('group', { name: 'Services', exact: true })
    await services.getByText('healthy').first().waitFor()
    await services.getByRole('button', { name: 'Restart' }).first().waitFor()
    // Retry, because the page may receive a new snapshot when it subscribes to logs.
    const shop = { version: '2.5.0', status: 'healthy', description: '', methods: [] }
    const node = { ...stubNode('worker-oslo-2'), status: 'dead', services: { shop } }
    await eventually(
      async () => {
        own.push({ type: 'update', data: { nodes: [node] } })
        return services.getByText('lost').count()
      },
      (count) => count > 0,
    )
    await page.getByText('CPU, last known').waitFor()
    assert.equal(await services.getByText('healthy').count(), 0)
    assert.equal(await services.getByRole('button', { name: 'Restart' }).count(), 0)
    await page.getByRole('link', { name: 'Nodes', exact: true }).first().click()
    await heading(page, 'Nodes').waitFor()
    assert.doesNotMatch(await page.getByRole('row', { name: /^worker-oslo-2/ }).innerText(), /\d %/)
  })

  await t.test('runs a job on demand without changing its schedule', async (t) => {
    const own = await startDashboardStub(t, { isCalm: true })
    const { page } = await enter(t, browser, own, '/services/backup')
    await page.getByRole('button', { name: 'Run now' }).click()
    await page.getByRole('dialog').getByRole('button', { name: 'Run now' }).click()
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    assert.deepEqual(own.acts, ['POST /api/deployments/backup/start'])
  })

  await t.test('reports a lost connection and resumes automatically', async (t) => {
    const own = await startDashboardStub(t)
    const { page } = await enter(t, browser, own, '/nodes')
    const row = page.getByRole('row', { name: /^worker-oslo-2/ })
    await row.getByText('alive').waitFor()
    own.push({ type: 'update', data: { nodes: [{ ...stubNode('worker-oslo-2'), status: 'dead' }] }, cursor: 'c7' })
    await row.getByText('dead').waitFor()
    await navLink(page, 'Logs').click()
    // If the page's code could not be fetched, the dashboard would reload and forget its cursor.
    await waitForLogSubscription(own)
    own.fail()
    await page.getByText('Disconnected.').waitFor()
    own.subscriptions.length = 0
    own.recover()
    await page.getByText('Disconnected.').waitFor({ state: 'detached' })
    await waitForLogSubscription(own)
    assert.equal(own.subscriptions[0]?.['resume'], 'c7')
  })

  await t.test('keeps polling after requests fail', async (t) => {
    const { page } = await enter(t, browser, stub)
    await heading(page, HEADLINE).waitFor()
    let isCut = true
    let refused = 0
    await page.route('**/api/nodes/pending', async (route) => {
      if (!isCut) return route.continue()
      refused++
      await route.abort('internetdisconnected')
    })
    await page.getByRole('link', { name: 'Nodes', exact: true }).click()
    await heading(page, 'Nodes').waitFor()
    // The overview already cached the response, so reload to force a new request.
    await page.reload()
    // The request is retried twice and fails, and then polling resumes.
    await eventually(
      async () => refused,
      (count) => count > 3,
    )
    isCut = false
    await page.getByRole('button', { name: 'Approve…' }).waitFor()
  })

  await t.test('retries an initially unreachable node without losing the sign-in link', async (t) => {
    const { page } = await enter(t, browser, stub)
    await heading(page, HEADLINE).waitFor()
    for (const path of ['/dashboard/nodes', `/dashboard/nodes#login=${STUB_LINK}`]) {
      const context = await browser.newContext({ storageState: await page.context().storageState() })
      t.after(() => context.close())
      const other = await context.newPage()
      await other.route('**/auth/session', (route) => route.abort('connectionaborted'), { times: 1 })
      await other.goto(stub.url + path)
      await other.getByText('Node unreachable').first().waitFor()
      await heading(other, 'Nodes').waitFor()
    }
  })

  await t.test('reaches a local node while the browser reports being offline', async (t) => {
    const { page } = await enter(t, browser, stub, '/services/shop')
    await page.getByText('More actions').click()
    await page.getByRole('button', { name: 'Scale' }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByLabel('Instances').fill('6')
    await page.evaluate(`
      Object.defineProperty(navigator, 'onLine', { value: false })
      window.dispatchEvent(new Event('offline'))
    `)
    await dialog.getByRole('button', { name: 'Scale' }).click()
    await dialog.waitFor({ state: 'detached' })
    assert.deepEqual(stub.acts.splice(0), ['POST /api/deployments/shop/scale {"count":6}'])
  })

  await t.test('polls with a per-tab token when WebSockets and sessions are unavailable', async (t) => {
    const poor = await startDashboardStub(t, { hasSocket: false, hasSessions: false })
    const { page, complaints } = await visit(t, browser, `${poor.url}/dashboard`)
    await (await credentialField(page)).fill(STUB_CREDENTIAL)
    await page.keyboard.press('Enter')
    await heading(page, HEADLINE).waitFor()
    await page.getByText('worker-lisbon-1 is not responding for').waitFor()
    await navLink(page, 'Logs').click()
    await page.getByText('connect ECONNREFUSED').first().waitFor()
    assert.deepEqual(await page.evaluate('[Object.keys(sessionStorage), document.cookie]'), [['p2p-token'], ''])
    await page.reload()
    await heading(page, 'Logs').waitFor()
    await page.getByRole('button', { name: 'Sign out' }).click()
    await page.getByLabel('Password', { exact: true }).waitFor()
    assert.deepEqual(await page.evaluate('Object.keys(sessionStorage)'), [])
    assert.deepEqual(complaints, [])
  })

  await t.test('warns before scaling a stateful service, and moves it with its data', async (t) => {
    const { page } = await enter(t, browser, stub, '/services/payments')
    await page.getByText('More actions').click()
    await page.getByRole('button', { name: 'Scale…' }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByLabel('Instances').fill('3')
    await dialog.getByText('has data on worker-oslo-1. Instances on other nodes start without that data').waitFor()
    await dialog.getByRole('button', { name: 'Scale anyway' }).click()
    await dialog.waitFor({ state: 'detached' })
    assert.deepEqual(stub.acts.splice(0), ['POST /api/deployments/payments/scale {"count":3}'])

    await page.getByRole('button', { name: 'Move…' }).click()
    await dialog.getByText('its data is copied from worker-oslo-1').waitFor()
    await dialog.getByLabel('To').selectOption('worker-berlin-2')
    await dialog.getByRole('button', { name: 'Move', exact: true }).click()
    await dialog.waitFor({ state: 'detached' })
    assert.deepEqual(stub.acts.splice(0), [
      'POST /api/deployments/payments/move {"from":"worker-oslo-1","to":"worker-berlin-2"}',
    ])
  })

  await t.test('edits variables and sets a secret', async (t) => {
    const { page } = await enter(t, browser, stub, '/services/shop?tab=settings')
    const current = page.getByRole('navigation', { name: 'Service tabs' }).locator('[aria-current]')
    await current.first().waitFor()
    assert.deepEqual(await current.allTextContents(), ['Configuration'])
    const dialog = page.getByRole('dialog')
    const submit = async (button: string, fields: Record<string, string>, confirm = 'Save and redeploy') => {
      await page.getByRole('button', { name: button }).click()
      for (const [label, text] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(text)
      await dialog.getByRole('button', { name: confirm }).click()
      await dialog.waitFor({ state: 'detached' })
    }
    await submit('Edit…', { Value: 'debug' })
    await submit('Add variable…', { Name: 'GREETING', Value: 'a\nb' })
    await submit('Remove…', {}, 'Remove')
    await submit('Set…', { 'New value': 'hunter2' })
    assert.deepEqual(stub.acts.splice(0), [
      'PUT /api/deployments/shop {"env":{"LOG_LEVEL":"debug"}}',
      'PUT /api/deployments/shop {"env":{"GREETING":"a\\nb"}}',
      'PUT /api/deployments/shop {"env":{"LOG_LEVEL":null}}',
      'PUT /api/secrets/shop-card-key {"value":"hunter2"}',
    ])
    await page.getByRole('button', { name: 'Set…' }).click()
    await dialog.getByText('is redeployed: shop, payments').waitFor()
    assert.equal(await dialog.getByLabel('New value').inputValue(), '')
  })

  await t.test('finds tasks, offers only the actions that can work, and names what is unknown', async (t) => {
    const { page } = await enter(t, browser, stub, '/tasks')
    await page.getByText('The tasks on worker-lisbon-1 are unknown').waitFor()
    await page.getByText('The tasks in blog-db are unknown').waitFor()
    const dialog = page.getByRole('dialog')
    const button = (name: string) => page.getByRole('button', { name, exact: true })
    const confirm = async (name: string): Promise<void> => {
      await dialog.getByRole('button', { name }).click()
      await dialog.waitFor({ state: 'detached' })
    }

    await page.getByLabel('Tenant').fill('harbour-tours')
    await button('All 1').waitFor()
    await button('Drop all dead-lettered…').click()
    await confirm('Drop all dead-lettered')
    await page.getByText('1 task dropped.').waitFor()

    await page.getByRole('link', { name: 'tickets-web/refund' }).click()
    await button('Retry').click()
    await confirm('Retry')
    await page.getByText('You have retried it.').waitFor()
    assert.equal(await button('Send signal…').or(button('Cancel task…')).count(), 0)

    await page.goto(`${stub.url}/dashboard/tasks/${SLEEPING_TASK}`)
    await button('Send signal…').click()
    await dialog.getByLabel('Data').fill('{by: ada}')
    await dialog.getByRole('button', { name: 'Send signal', disabled: true }).waitFor()
    await dialog.getByLabel('Data').fill('{"by":"ada"}')
    await confirm('Send signal')
    assert.equal(await button('Retry').count(), 0)

    assert.deepEqual(
      stub.acts.splice(0).map((act) => act.trim()),
      [
        'POST /api/tasks/drop {"state":"dead","tenant":"harbour-tours"}',
        `POST /api/tasks/${DEAD_TASK}/retry`,
        `POST /api/tasks/${SLEEPING_TASK}/signal {"name":"approval","data":{"by":"ada"}}`,
      ],
    )
  })

  await t.test('scales a service after confirmation and calls a method', async (t) => {
    const { page } = await enter(t, browser, stub, '/services/shop')
    await page.getByText('More actions').click()
    await page.getByRole('button', { name: 'Scale' }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByLabel('Instances').fill('6')
    assert.deepEqual(stub.acts, [], 'sends nothing before confirmation')
    await dialog.getByRole('button', { name: 'Scale' }).click()
    await dialog.waitFor({ state: 'detached' })
    assert.deepEqual(stub.acts.splice(0), ['POST /api/deployments/shop/scale {"count":6}'])

    await page.getByLabel('customer').fill('ada')
    await page.getByLabel('state', { exact: true }).selectOption('paid')
    await page.getByRole('button', { name: 'Call list_orders' }).click()
    await page.getByLabel('Result').getByText('48213').waitFor()
    const [call] = stub.acts.splice(0)
    assert.deepEqual(JSON.parse((call ?? '').replace('POST /rpc ', '')), {
      jsonrpc: '2.0',
      id: 1,
      method: 'shop/list_orders',
      params: { customer: 'ada', state: 'paid', limit: 20 },
    })
    await page.getByLabel('between (JSON)').fill('{no')
    await page.getByRole('button', { name: 'Call list_orders' }).click()
    await page.getByRole('alert').filter({ hasText: 'between is not valid JSON' }).waitFor()
    assert.deepEqual(stub.acts, [])
  })

  await t.test('builds the call form from another node’s schema if the service runs only there', async (t) => {
    const { page } = await enter(t, browser, stub, '/services/search')
    await page.getByLabel('customer').fill('ada')
    await page.getByLabel('Node', { exact: true }).selectOption('worker-oslo-2')
    const called = page.waitForRequest((request) => request.url().endsWith('/rpc?node=worker-oslo-2'))
    await page.getByRole('button', { name: 'Call list_orders' }).click()
    await called
    await page.getByLabel('Result').getByText('48213').waitFor()
    assert.equal(stub.acts.splice(0).length, 1)
  })

  await t.test('headlines the worst problem, and acknowledges, silences and tests alerts in one click', async (t) => {
    const { page, complaints } = await enter(t, browser, stub, '/cluster')
    const hour = page.getByRole('region', { name: 'Last hour' })
    await hour.getByText('acknowledged by grace').waitFor()
    // The headline appears once, however many signals there are. The lane below shows only a short note.
    assert.equal(await page.getByText(/worker-lisbon-1 is not responding/).count(), 1)
    const answered = (path: string) => page.waitForResponse((response) => response.url().includes(path))
    const acknowledged = answered('/api/alerts/acknowledge')
    await page.getByRole('button', { name: 'Acknowledge' }).click()
    await acknowledged
    assert.deepEqual(stub.acts.splice(0), ['POST /api/alerts/acknowledge {"id":"node/worker-lisbon-1"}'])
    const silenced = answered('/api/alerts/silences')
    await page.getByRole('button', { name: 'Silence for 1 h' }).click()
    await silenced
    const [silence] = stub.acts.splice(0)
    assert.match(silence ?? '', /^POST \/api\/alerts\/silences \{"alert_id":"node\/worker-lisbon-1","until":"\d{4}-/)
    // When the node responds again, its problem stays in the history.
    const back = { ...stubNode('worker-lisbon-1'), status: 'alive' }
    const problems = [stubProblem('service', 'ledger', 'is down', 60, { cause: 'deploy' })]
    stub.push({ type: 'update', data: { problems, nodes: [back] }, cursor: 'c2' })
    const past = [{ ...ALERTS[0], until: new Date().toISOString() }]
    stub.push({ type: 'alerts', data: { alerts: [], past_problems: past, silences: SILENCES, targets: TARGETS } })
    // A problem is in the headline even before its alert fires.
    await heading(page, /^ledger is down/).waitFor()
    stub.push({ type: 'update', data: { problems: [] } })
    await heading(page, 'All systems operational').waitFor()
    await page.getByText('The disk on worker-oslo-2 will be full in about 7 weeks.').waitFor()
    await page
      .getByRole('region', { name: 'Last 24 hours' })
      .or(hour)
      .getByText(/^Resolved: Node worker-lisbon-1/)
      .waitFor()
    // The stub keeps the last pushed alerts, and later tests share it.
    stub.push({ type: 'alerts', data: { alerts: ALERTS, silences: SILENCES, targets: TARGETS } })
    await page.goto(`${stub.url}/dashboard/events?view=alerts`)
    await page.getByRole('button', { name: 'Send test' }).click()
    await page.getByText('test sent in 84 ms').waitFor()
    await page.getByText('connect ECONNREFUSED 10.20.0.9:587').waitFor()
    assert.deepEqual(await violationsOf(page), [])
    const ended = answered('/api/alerts/silences/')
    await page.getByRole('button', { name: 'Remove', exact: true }).click()
    await ended
    assert.deepEqual(stub.acts.splice(0), ['POST /api/alerts/test {}', 'DELETE /api/alerts/silences/3f0a9c21b7d4'])
    assert.deepEqual(complaints, [])
  })

  await t.test('adds a notification target, tests it and removes it', async (t) => {
    const stub = await startDashboardStub(t, { role: 'admin' })
    const { page, complaints } = await enter(t, browser, stub, '/events?view=alerts')
    const target = { name: 'ntfy', format: 'ntfy', severity: 'error', host: 'ntfy.example', waiting: 0, lost: 0 }
    const show = (targets: object[]) =>
      stub.push({ type: 'alerts', data: { alerts: ALERTS, silences: SILENCES, targets } })
    const sent = (path: string) => page.waitForResponse(`**/api/alerts/${path}`).then((response) => response.request())
    await page.route('**/api/alerts/targets', (route) => route.fulfill({ json: target }))
    await page.getByLabel('Webhook URL').fill('https://ntfy.example/topic')
    await page.getByLabel('Format').selectOption('ntfy')
    await page.getByLabel('Receives').selectOption('error')
    const [added, tested] = await Promise.all([sent('targets'), sent('test'), page.getByText('Add target').click()])
    assert.deepEqual(added.postDataJSON(), { url: 'https://ntfy.example/topic', format: 'ntfy', severity: 'error' })
    assert.deepEqual(tested.postDataJSON(), { target: 'ntfy' })
    assert.equal(await page.getByLabel('Webhook URL').inputValue(), '')
    show([...TARGETS, target])
    await page.locator('.line-row', { hasText: 'ntfy at ntfy.example, only errors' }).getByRole('button').click()
    await Promise.all([sent('targets/ntfy'), page.getByRole('dialog').getByRole('button', { name: 'Remove' }).click()])
    assert.equal(stub.acts.splice(0).at(-1), 'DELETE /api/alerts/targets/ntfy')
    assert.deepEqual(complaints, [])
  })

  await t.test('schedules recurring and one-off silences', async (t) => {
    const { page, complaints } = await enter(t, browser, stub, '/events?view=alerts')
    const answered = () => page.waitForResponse((response) => response.url().endsWith('/api/alerts/silences'))
    const silence = page.getByRole('button', { name: 'Silence', exact: true })
    await page.getByLabel('Silence', { exact: true }).selectOption('worker-oslo-2')
    await page.getByLabel('Start').fill('at night')
    await silence.click()
    await page.getByText('Invalid time "at night". Use 22:00 or 2026-12-31 22:00.').waitFor()
    await page.getByLabel('Start').fill('22:00')
    await page.getByLabel('Duration').selectOption('10 hours')
    await page.getByLabel('Repeat').selectOption('daily')
    const nightly = answered()
    await silence.click()
    await nightly
    const [made = ''] = stub.acts.splice(0)
    assert.match(made, /^POST \/api\/alerts\/silences \{"node_id":"worker-oslo-2","recurrence":/)
    assert.match(made, /"schedule":"0 22 \* \* \*","time_zone":"[\w/+-]+","duration_s":36000/)
    await page.getByLabel('Silence', { exact: true }).selectOption('payments')
    await page.getByLabel('Start').fill('2100-01-03 04:30')
    await page.getByLabel('Repeat').selectOption('once')
    const once = answered()
    await silence.click()
    await once
    assert.match(stub.acts.splice(0)[0] ?? '', /"service":"payments","until":"2100-01-03T[^"]+","from":"2100-01-0[23]T/)
    assert.deepEqual(complaints, [])
  })

  await t.test('shows the cause, recent logs and rollback changes, then rolls back', async (t) => {
    const own = await startDashboardStub(t, { isTaken: false })
    const { page, complaints } = await enter(t, browser, own)
    await heading(page, /^payments is down for \d+ min/).waitFor()
    await page.getByText('Connection refused by 10.20.0.40:5432, on worker-oslo-1.').waitFor()
    await page.getByRole('definition').getByText('The problem started 4 min after version 5.0.2').waitFor()
    await page.getByText('retrying 3 refunds').waitFor()
    assert.match(
      (await page.getByRole('link', { name: /^Logs at/ }).getAttribute('href')) ?? '',
      /service=payments&at=/,
    )
    await page.getByRole('button', { name: 'Roll back to 5.0.1' }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByRole('row', { name: 'config.ledger_port 5433 5432' }).waitFor()
    assert.deepEqual(own.acts, [], 'sends nothing before confirmation')
    await dialog.getByRole('button', { name: 'Roll back' }).click()
    await dialog.waitFor({ state: 'detached' })
    assert.deepEqual(own.acts, ['POST /api/deployments/payments/rollback {"fingerprint":"f"}'])

    // Services that are down at the same time share the headline.
    const inventory = { name: 'inventory', wanted: 1, running: 0, healthy: 0, versions: ['1.3.0'], nodes: [] }
    const problems = ['payments', 'inventory'].map((name) => stubProblem('service', name, 'is down', 420))
    own.push({ type: 'update', data: { services: [inventory], problems } })
    await heading(page, /^payments and 1 more are down for \d+ min/).waitFor()
    assert.deepEqual(complaints, [])
  })

  await t.test('leaves log lines from long before a problem out of its header', async (t) => {
    const own = await startDashboardStub(t, { isTaken: false })
    const { page } = await enter(t, browser, own)
    await page.getByText('retrying 3 refunds').waitFor()
    await page.route('**/api/why/service/payments*', async (route) => {
      const response = await route.fetch()
      const why = await response.json()
      why.logs[0].timestamp = new Date(Date.parse(why.cause.since) - 3_600_000).toISOString()
      await route.fulfill({ json: why })
    })

    await page.reload()
    const lines = page.locator('.words-short p')
    await lines.getByText('ECONNREFUSED').waitFor()
    assert.equal(await lines.count(), 1)
  })

  await t.test('explains a service’s state with the cause, preceding events, logs and a fix', async (t) => {
    const { page } = await enter(t, browser, stub, '/services/shop')
    await page.getByRole('button', { name: 'Why?' }).click()
    const dialog = page.getByRole('dialog')
    for (const text of [
      'The problem began 2 minutes after this event',
      'killed: out of memory',
      'Raise limits.memoryMb',
      'shop failed and will not be restarted',
      'heap out of memory',
    ]) {
      await dialog.getByText(text).first().waitFor()
    }
    assert.deepEqual(await violationsOf(page), [])
  })

  await t.test('approves a node by its verified fingerprint, not by its name', async (t) => {
    const { page } = await enter(t, browser, stub, '/nodes')
    await page.getByRole('button', { name: 'Approve…' }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByText('4f1c 9a07 b2d3').waitFor()
    await dialog.getByRole('button', { name: 'Approve' }).click()
    await dialog.waitFor({ state: 'detached' })
    const [approval] = stub.acts.splice(0)
    assert.match(approval ?? '', /^POST \/api\/nodes\/r-1\/approve \{"fingerprint":"4f1c9a07b2d3/)
  })

  await t.test('adds and edits a host, sending only the changed fields', async (t) => {
    const { page, complaints } = await enter(t, browser, stub, '/hosts')
    await page.getByRole('button', { name: 'Add host' }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByLabel('Hostname').fill('docs.harbour.example')
    await dialog.getByLabel('Routes to').selectOption('search')
    assert.deepEqual(await violationsOf(page), [])
    await dialog.getByRole('button', { name: 'Add' }).click()
    await dialog.waitFor({ state: 'detached' })
    await page.getByRole('link', { name: 'harbour.example', exact: true }).click()
    await page.getByRole('button', { name: 'Edit…' }).click()
    await dialog.getByLabel('Access').selectOption('operator')
    await dialog.getByLabel('Max upload size (MB)').fill('20')
    await dialog.getByRole('button', { name: 'Save' }).click()
    await dialog.waitFor({ state: 'detached' })
    assert.deepEqual(stub.acts.splice(0), [
      'PUT /api/hosts {"host":"docs.harbour.example","service":"search","move":false}',
      'PUT /api/hosts {"host":"harbour.example","service":"shop","move":true,"login":"operator","body_bytes_max":20000000}',
    ])
    assert.deepEqual(complaints, [])
  })

  await t.test('shows a viewer no buttons that change the cluster', async (t) => {
    const viewed = await startDashboardStub(t, { role: 'viewer' })
    const { page } = await enter(t, browser, viewed)
    await heading(page, HEADLINE).waitFor()
    for (const [path, title] of pages) {
      await page.goto(`${viewed.url}/dashboard${path}`)
      await heading(page, title).waitFor()
      // Every user may remove their own passkey.
      const own = path === '/settings' ? ['Remove…'] : []
      for (const name of own)
        await page.getByRole('region', { name: 'Passkeys' }).getByRole('button', { name }).waitFor()
      assert.deepEqual(await page.getByRole('button', { name: CHANGES }).allInnerTexts(), own, path)
    }
  })

  await t.test('shows the drain state and offers only the applicable action', async (t) => {
    const own = await startDashboardStub(t)
    const told = (drain?: string): void => {
      own.push({ type: 'update', data: { nodes: [{ ...stubNode('worker-berlin-1'), status: 'alive', drain }] } })
    }
    const { page, complaints } = await enter(t, browser, own, '/nodes/worker-berlin-1')
    const drain = page.getByRole('button', { name: 'Drain…', exact: true })
    const undrain = page.getByRole('button', { name: 'Undrain', exact: true })
    await drain.click()
    await page.getByRole('dialog').getByRole('button', { name: 'Drain', exact: true }).click()
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    told('draining')
    await page.locator('.band').getByText('alive, draining').waitFor()
    await undrain.waitFor()
    assert.equal(await drain.count(), 0)
    told('drained')
    await page.locator('.band').getByText('alive, drained').waitFor()
    await page.getByRole('link', { name: 'Nodes', exact: true }).first().click()
    await heading(page, 'Nodes').waitFor()
    const row = page.getByRole('row').filter({ hasText: 'worker-berlin-1' })
    await row.getByText('drained', { exact: true }).waitFor()
    await page.goBack()
    await undrain.click()
    await page.getByRole('dialog').getByRole('button', { name: 'Undrain', exact: true }).click()
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    told()
    await drain.waitFor()
    assert.equal(await undrain.count(), 0)
    assert.deepEqual(own.acts, ['POST /api/nodes/worker-berlin-1/drain', 'POST /api/nodes/worker-berlin-1/undrain'])
    assert.deepEqual(complaints, [])
  })

  await t.test('virtualises, filters, pauses and exports 100,000 log lines', async (t) => {
    const long = await startDashboardStub(t, { lines: [] })
    const { page, complaints } = await enter(t, browser, long, '/logs')
    await page.getByText('No matching lines').waitFor()
    await waitForLogSubscription(long)
    const lines = stubLines(100_000)
    for (let at = 0; at < lines.length; at += 10_000) {
      long.push({ type: 'new_logs', node_id: '*', logs: lines.slice(at, at + 10_000) })
    }
    await page.getByText('100,000 lines').waitFor()
    assert.ok((await page.locator('.log-row').count()) < 120, 'renders only the visible rows')
    const box = page.getByRole('region', { name: 'Log lines' })
    await box.evaluate('(element) => { element.scrollTop = 0 }')
    await page.locator('.log-row').first().waitFor()

    // The node applies the filter. It returns the newest matches first, and earlier ones as the user scrolls up.
    await page.getByLabel('Level').selectOption('ERROR')
    await page.getByText('1,000 lines, more available').waitFor()
    await box.press('Home')
    await box.evaluate('(element) => { element.scrollTop = 0 }')
    await page.getByText('2,000 lines, more available').waitFor()
    await page.getByRole('button', { name: '↓ Newest' }).click()
    await page.getByRole('button', { name: 'Pause' }).click()
    const more = { ...lines.at(-1), level: 'ERROR', message: 'one more', seq: 100_001 }
    long.push({ type: 'new_logs', node_id: '*', logs: [more] })
    await page.getByRole('button', { name: 'Resume (1 new)' }).waitFor()
    await page.getByRole('button', { name: 'Resume (1 new)' }).click()
    long.push({ type: 'dropped', count: 12_000, reason: 'too slow' })
    await page.getByText('12,000 lines were dropped').waitFor()
    await page.getByRole('button', { name: 'Reload latest lines' }).click()
    await page.getByText('12,000 lines were dropped').waitFor({ state: 'detached' })
    await page.getByLabel('Search').fill('one more')
    await page.getByText('1 line', { exact: true }).waitFor()
    const download = page.waitForEvent('download')
    await page.getByRole('button', { name: 'Export' }).click()
    const [saved, ...rest] = readFileSync(await (await download).path(), 'utf8')
      .trim()
      .split('\n')
    assert.equal(JSON.parse(saved ?? '').message, 'one more')
    assert.deepEqual(rest, [])
    assert.deepEqual(complaints, [])
  })

  await t.test('opens the logs from a point on a graph, and a trace from a log line', async (t) => {
    const { page, complaints } = await enter(t, browser, stub, '/nodes/worker-berlin-1')
    const graph = page.getByRole('slider', { name: 'CPU over time' })
    await graph.locator('canvas').waitFor()
    await graph.focus()
    await page.keyboard.press('ArrowLeft')
    await page.keyboard.press('ArrowLeft')
    const read = await graph.getAttribute('aria-valuetext')
    assert.match(read ?? '', /^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d: \d+ %$/)
    await page.keyboard.press('Enter')
    await heading(page, /^Logs at/).waitFor()
    await page.getByText(`around ${(read ?? '').slice(5, 19)}`).waitFor()
    assert.equal(await page.getByLabel('Node', { exact: true }).inputValue(), 'worker-berlin-1')
    await page.locator('.log-row[data-at=true]').waitFor()
    for (const node of await page.locator('.log-node').allInnerTexts()) assert.equal(node, 'worker-berlin-1')

    // A time can be typed in the log format, and a single click selects text without opening the line.
    const time = page.getByLabel('Time')
    const typed = (read ?? '').slice(0, 19)
    assert.equal(await time.inputValue(), typed)
    await time.fill('2026-02-30 10:00')
    await page.keyboard.press('Enter')
    await page.getByText('Invalid time').waitFor()
    await time.fill(typed)
    await page.keyboard.press('Enter')
    await page.getByRole('button', { name: 'Go live' }).click()
    await page.getByLabel('Node', { exact: true }).selectOption('')
    // The filter applies after a delay, and then other lines take the place of those that are shown.
    await page.locator('.log-node', { hasNotText: 'worker-berlin-1' }).first().waitFor()
    await page.locator('.log-row.level-ERROR').last().click()
    assert.equal(await page.getByRole('region', { name: 'Log line details' }).count(), 0)
    await page.locator('.log-row.level-ERROR').last().dblclick()
    await page.getByRole('button', { name: 'Show all lines of this trace' }).click()
    await page.getByRole('button', { name: /^Trace c0ffee/ }).waitFor()
    await page.locator('.log-row:not(.level-ERROR)').first().waitFor({ state: 'detached' })
    assert.match(new URL(page.url()).search, /trace=/)
    assert.deepEqual(complaints, [])
  })

  await t.test('graphs the calls of a service and opens its logs at a selected time', async (t) => {
    const { page, complaints } = await enter(t, browser, stub, '/services/shop')
    const calls = page.getByRole('slider', { name: 'Calls/s over time' })
    await calls.locator('canvas').waitFor()
    assert.match((await calls.getAttribute('aria-valuetext')) ?? '', /: all \S+ · failed \S+$/)
    const latency = page.getByRole('slider', { name: 'Latency over time' })
    assert.match((await latency.getAttribute('aria-valuetext')) ?? '', /: p99 \S+ ms · p50 \S+ ms$/)
    await page.getByRole('group', { name: 'Time range' }).getByRole('button', { name: '7 d' }).click()
    await calls.focus()
    await page.keyboard.press('ArrowLeft')
    await page.keyboard.press('Enter')
    await heading(page, /^Logs at/).waitFor()
    assert.equal(await page.getByLabel('Service', { exact: true }).inputValue(), 'service shop')
    assert.match(new URL(page.url()).search, /service=shop/)
    assert.deepEqual(complaints, [])
  })

  await t.test('draws and lists calls between nodes, and links to each node', async (t) => {
    const { page, complaints } = await enter(t, browser, stub, '/cluster')
    const calls = page.getByRole('region', { name: 'Calls between nodes' }).first()
    await calls.getByRole('row', { name: 'worker-berlin-2 calls worker-oslo-2 1.3k' }).waitFor()
    assert.equal(await calls.locator('path').count(), 6)
    stub.push({ type: 'update', data: { calls: [{ from: 'worker-oslo-2', to: 'coordinator-1', calls_per_s: 7 }] } })
    await calls.getByRole('row', { name: 'worker-oslo-2 calls coordinator-1 7' }).waitFor()
    assert.equal(await calls.locator('path').count(), 1)
    stub.push({ type: 'update', data: { calls: [] } })
    await calls.waitFor({ state: 'detached' })
    await page.getByRole('region', { name: 'Nodes' }).getByRole('link', { name: 'worker-oslo-2' }).first().click()
    await heading(page, 'worker-oslo-2').waitFor()
    assert.equal(await page.title(), '(1) worker-oslo-2 · harbour')
    assert.deepEqual(complaints, [])
  })

  await t.test('lists unhealthy services first among 200, and stores the search and filter in the URL', async (t) => {
    const long = await startDashboardStub(t, { services: 200, isTaken: false })
    const { page, complaints } = await enter(t, browser, long, '/services')
    const broken = page.getByRole('group', { name: 'Unhealthy services' })
    await broken
      .getByRole('row', { name: /^payments/ })
      .getByText('Connection refused by')
      .waitFor()
    const others = page.getByRole('group', { name: 'Services', exact: true })
    const name = others.getByRole('link', { name: /^order-fulfilment-tracking-webhook-relay/ }).first()
    const whole = await name.boundingBox()
    const cell = await name.locator('..').boundingBox()
    assert.ok(whole && cell && whole.x + whole.width <= cell.x + cell.width, 'a long name is not truncated')
    await page.keyboard.press('/')
    await page.keyboard.type('relay 2.7')
    await page.getByRole('button', { name: /^Stopped/ }).click()
    await page.reload()
    assert.equal(await page.getByLabel('Search').inputValue(), 'relay 2.7')
    assert.equal(await page.getByRole('button', { name: /^Stopped/ }).getAttribute('aria-pressed'), 'true')
    await page.getByRole('link', { name: 'Show all' }).click()
    await name.waitFor()
    assert.deepEqual(complaints, [])
  })

  await t.test('groups services by project, and warns that its next deploy undoes a manual change', async (t) => {
    const own = await startDashboardStub(t, { isCalm: true, hasProject: true })
    const { page, complaints } = await enter(t, browser, own, '/cluster', { viewport: { width: 1120, height: 800 } })
    const group = page.getByRole('rowgroup').filter({ hasText: 'tickets-confirmation-mailer' })
    const members = ['tickets', 'tickets-confirmation-mailer', 'tickets-db', 'tickets-web']
    const name = group.getByRole('link', { name: 'tickets-confirmation-mailer' })
    const whole = await name.boundingBox()
    const cell = await name.locator('..').boundingBox()
    assert.ok(whole && cell && whole.x + whole.width <= cell.x + cell.width, 'a long name is not truncated')
    assert.deepEqual(await group.getByRole('link').allInnerTexts(), members)
    await navLink(page, 'Services').click()
    await group
      .getByRole('row', { name: /^tickets-web/ })
      .getByRole('link', { name: 'failed' })
      .waitFor()
    assert.deepEqual(await violationsOf(page), [])

    await page.setViewportSize(SCREENS.phone)
    await group.getByRole('link', { name: 'tickets', exact: true }).click()
    await page
      .getByRole('region', { name: 'Latest deploy' })
      .getByText('tickets-web: The release command exited')
      .waitFor()
    await page.getByText('postgres:17 on worker-berlin-1').waitFor()
    assert.ok(await isAsWideAsTheScreen(page))
    assert.deepEqual(await violationsOf(page), [])

    await page.getByRole('link', { name: 'tickets-web' }).click()
    await page.getByText('More actions').click()
    assert.equal(await page.getByRole('button', { name: 'Deploy…' }).count(), 0)
    await page.getByRole('button', { name: 'Scale…' }).click()
    await page.getByRole('dialog').getByText('The next deploy of p2p.yaml undoes this change').waitFor()

    const parent = mkdtempSync(join(tmpdir(), 'p2p-dashboard-'))
    t.after(() => rmSync(parent, { recursive: true }))
    const folder = join(parent, 'tickets-web')
    mkdirSync(folder)
    writeFileSync(join(folder, 'manifest.json'), '{"version":"2.0.0","exec":{"command":"true"}}')
    await page.goto(`${own.url}/dashboard/services`)
    await group.waitFor()
    await page.getByRole('button', { name: 'Deploy…' }).click()
    await page.getByLabel('Service folder').setInputFiles(folder)
    await page.getByRole('alert').filter({ hasText: 'tickets-web belongs to the project tickets' }).waitFor()
    assert.deepEqual(own.acts, [])
    assert.deepEqual(complaints, [])
  })

  await t.test('names the services with a vulnerable image, and gives the advice once', async (t) => {
    const { page } = await enter(t, browser, stub)
    await heading(page, HEADLINE).waitFor()
    const notices = ['blog-web', 'news-web'].flatMap((service) => imageAdvisories(service, 'wordpress:6-apache'))
    await page.route('**/api/status', async (route) => {
      const response = await route.fetch()
      await route.fulfill({ json: { ...(await response.json()), notices } })
    })

    await page.reload()
    const notice = page.getByRole('note', { name: 'Security notice' })
    assert.match(await notice.innerText(), /^blog-web .*\nnews-web .*\n.*Dashboard > Updates/)
    assert.deepEqual(await violationsOf(page), [])
  })

  await t.test('leads with projects, and shows the logs, rollback and restore of one', async (t) => {
    const own = await startDashboardStub(t, { isCalm: true, hasProject: true })
    const { page, complaints } = await enter(t, browser, own)
    const cards = page.getByRole('list', { name: 'Projects' }).getByRole('listitem')
    const card = cards
      .first()
      .filter({ hasText: /^tickets.*harbour.example.*last deploy failed.*11c4e7b.*staging.*1 preview/ })
    await card.waitFor()
    assert.equal(await cards.count(), 5, 'an environment has no card of its own')
    assert.deepEqual(await violationsOf(page), [])
    await card.getByRole('link', { name: 'tickets' }).click()
    await page.locator('[data-box=tickets-web]').getByText('Uses db, uploads').waitFor()
    // One arrow from the host, and two from each service to the database and the volume.
    await waitUntil(page, "document.querySelectorAll('.map-edges path').length === 5")
    await openTab(page, 'Logs')
    const logs = page.getByRole('region', { name: 'Log lines' })
    for (const text of ['checkpoint complete', 'POST /orders']) await logs.getByText(text).waitFor()
    assert.equal(await logs.locator('.log-row').count(), 3)
    assert.deepEqual(await violationsOf(page), [])
    await page.getByLabel('Service', { exact: true }).selectOption('service tickets-web')
    await logs.getByText('checkpoint complete').waitFor({ state: 'detached' })

    const dialog = page.getByRole('dialog')
    await openTab(page, 'Deploys')
    await page.getByText('Checking out 12c4e7b').waitFor()
    assert.equal(await page.locator('.deploy').count(), 3, 'the push and its revision are one row')
    await page.getByRole('button', { name: 'Roll back to 10…' }).click()
    await dialog.getByRole('row', { name: /^Code 11c4e7b Round prices.* 10c4e7b Send tickets/ }).waitFor()
    await dialog.getByRole('row', { name: 'Variable CURRENCY EUR CHF' }).waitFor()
    await dialog.getByRole('group', { name: 'Taken back' }).getByText('11c4e7b').waitFor()
    assert.doesNotMatch(await dialog.innerText(), /9f8e7d6c5b4a/)
    await dialog.getByRole('button', { name: 'Cancel' }).click()

    await openTab(page, 'Data')
    await page.getByRole('row', { name: /^tickets-db safe 3 of 3 nothing the last 4 s 5 h/ }).waitFor()
    await page.getByRole('button', { name: 'Restore…' }).first().click()
    await dialog.getByText('The changes of the last 2 d are lost').waitFor()
    await dialog.getByText('was not backed up together').waitFor()
    assert.equal(await dialog.getByText('IDs of their own').isVisible(), false)
    await dialog.getByLabel('Restore into').selectOption('tickets-staging')
    await dialog.getByText('All data in tickets-staging-db').waitFor()
    assert.deepEqual(await violationsOf(page), [])
    await dialog.getByRole('button', { name: 'Replace the data' }).click()
    await heading(page, 'tickets-staging').waitFor()
    const request = { name: 'tickets', id: '5b1d0c05', into: 'tickets-staging', backups: { 'tickets-db': '5b1d0c05' } }
    assert.deepEqual(own.acts, [`POST /api/restores ${JSON.stringify(request)}`])
    assert.deepEqual(complaints, [])
  })

  await t.test("shows a database's facts or why they are unknown, and restores it to a time", async (t) => {
    const own = await startDashboardStub(t, { isCalm: true, hasProject: true })
    const { page } = await enter(t, browser, own, '/services/tickets-db')
    const facts = page.getByRole('region', { name: 'Database tickets-db' })
    for (const text of ['postgres 17.6', '894 MB', '12 of 100', /^any time from .+ to /])
      await facts.getByText(text).waitFor()
    await page.getByRole('navigation', { name: 'Service tabs' }).getByRole('link', { name: 'Backups' }).click()
    await page.getByRole('button', { name: 'Restore to a time…' }).click()
    await page.getByLabel('Time in UTC').fill('2026-01-02T03:04')
    await page.getByRole('button', { name: 'Replace the data' }).click()
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    assert.match(own.acts.join(), /^POST \/api\/restores \{"name":"tickets-db","at":"2026-01-02T03:04:00Z","backups"/)
    const json = { code: 'P2P_DEPLOY_REFUSED', detail: 'The server does not answer' }
    await page.route('**/api/databases/*', (route) => route.fulfill({ status: 409, json }))
    await page.goto(`${own.url}/dashboard/projects/tickets/data`)
    await facts.getByText(json.detail).waitFor()
    assert.match(await facts.innerText(), /postgres 17\s+Size\s+unknown\s+Connections\s+unknown/)
  })

  await t.test('connects a repository, and shows its error before the project exists', async (t) => {
    const own = await startDashboardStub(t, { isCalm: true })
    const { page, complaints } = await enter(t, browser, own, '/new', { viewport: SCREENS.phone })
    const dialog = page.getByRole('dialog')
    await page.getByLabel('Repository URL').fill(` ${REPOSITORY.url} `)
    await page.getByLabel('Project', { exact: true }).fill('tickets')
    await page.getByLabel('Branch', { exact: true }).fill('main')
    await page.getByText('More settings').click()
    await page.getByLabel('Branches with previews').fill('*')
    assert.deepEqual(await violationsOf(page), [])
    const error = 'The server refused the deploy key'
    await page.route('**/api/repos', async (route) => {
      if (route.request().method() === 'POST')
        own.respond('/api/repos', {
          repositories: [{ ...REPOSITORY, state: 'unreachable', error, last_push: undefined }],
        })
      await route.continue()
    })
    await page.getByRole('button', { name: 'Continue' }).click()
    const { deploy_key: key = '', host_keys: hostKeys, webhook_url: webhook } = REPOSITORY
    for (const text of [key, ...hostKeys, webhook, CONNECTED.webhook_secret, ...CONNECTED.notes])
      await page.getByText(text).waitFor()
    await page.getByRole('alert').getByText(error).waitFor()
    await page.getByText(key).waitFor()
    assert.ok(await isAsWideAsTheScreen(page))
    await page.getByRole('button', { name: 'Settings…' }).click()
    await dialog.getByLabel('Branches with previews').fill('')
    await dialog.getByRole('button', { name: 'Save' }).click()
    await dialog.getByText(CONNECTED.webhook_secret).waitFor()
    const settings = { url: REPOSITORY.url, project: 'tickets', branch: 'main' }
    assert.deepEqual(
      own.acts,
      ['*', null].map((previews) => `POST /api/repos ${JSON.stringify({ ...settings, previews })}`),
    )
    assert.deepEqual(complaints, [])
  })

  await t.test("deploys a repository's head and removes a preview, and shows branches as text", async (t) => {
    const own = await startDashboardStub(t, { isCalm: true, hasProject: true })
    const source = { commit: 'abcdef12', subject: HOSTILE_SERVICE }
    own.respond('/api/previews', { previews: [{ ...PREVIEW, branch: HOSTILE_BRANCH, source }], settings: [] })
    const refused = { ...REPOSITORY.last_push, ...source, branch: HOSTILE_BRANCH, message: 'One preview too many' }
    own.respond('/api/repos', { repositories: [{ ...REPOSITORY, preview_pushes: [refused] }] })
    const { page, complaints } = await enter(t, browser, own, '/projects/tickets')
    const dialog = page.getByRole('dialog')
    const row = page.getByRole('row', { name: /^fix\/<img.*\\u202e abcdef1 <img .* ready .* in 6 d/ })
    const site = row.getByRole('link', { name: 'www.harbour.example', exact: true })
    assert.equal(await site.getAttribute('href'), 'https://www.harbour.example')
    await page.getByText(refused.message).waitFor()
    assert.equal(await page.locator('img').count(), 0)
    await page.getByRole('button', { name: 'Show log' }).click()
    await page.getByText('Checking out 12c4e7b').waitFor()
    for (const [tab, region, name] of [
      ['Deploys', 'Deploys', 'Deploy now'],
      ['Overview', 'Previews', 'Remove'],
      ['Settings', 'Repository', 'Disconnect'],
    ] as const) {
      await openTab(page, tab)
      await page
        .getByRole('region', { name: region })
        .getByRole('button', { name: `${name}…` })
        .click()
      await dialog.getByRole('button', { name }).click()
      await dialog.waitFor({ state: 'detached' })
    }
    assert.deepEqual(own.acts, [
      'POST /api/repos/tickets/deploy {"branch":"main"}',
      'DELETE /api/previews/tickets/gift-cards',
      'DELETE /api/repos/tickets',
    ])
    assert.deepEqual(complaints, [])

    const viewed = await startDashboardStub(t, { isCalm: true, hasProject: true, role: 'viewer' })
    const viewer = await enter(t, browser, viewed, '/projects/tickets')
    await viewer.page.getByText('Sell gift cards').waitFor()
    for (const [tab, content] of Object.entries(TABS)) {
      await openTab(viewer.page, tab)
      await viewer.page.getByText(content).first().waitFor()
      assert.equal(await viewer.page.getByRole('region', { name: 'Repository' }).count(), 0)
      assert.deepEqual(await viewer.page.getByRole('button', { name: CHANGES }).allInnerTexts(), [], tab)
    }
  })

  for (const [size, colorScheme] of [
    ['phone', 'dark'],
    ['desktop', 'light'],
  ] as const) {
    await t.test(
      `renders a project's tabs accessibly on a ${size}, and keeps the tab in another environment`,
      async (t) => {
        const own = await startDashboardStub(t, { isCalm: true, hasProject: true })
        const { page, complaints } = await enter(t, browser, own, '/projects', { viewport: SCREENS[size], colorScheme })
        await page.getByRole('link', { name: 'tickets', exact: true }).click()
        for (const [tab, content] of Object.entries(TABS)) {
          await openTab(page, tab)
          await page.getByText(content).first().waitFor()
          assert.ok(await page.evaluate('main.scrollWidth <= main.clientWidth'), `${tab} is too wide`)
          assert.deepEqual(await violationsOf(page), [], tab)
        }
        await openTab(page, 'Domains')
        await page.getByRole('region', { name: 'Domains' }).getByText('DNS ready').waitFor()
        await page
          .locator('.domain', { hasText: 'DNS not ready' })
          .getByText('www.harbour.example. A 203.0.113.11')
          .waitFor()
        assert.equal(await page.getByLabel('Routes to').inputValue(), 'tickets-web')
        assert.doesNotMatch(await page.getByLabel('Routes to').innerText(), /tickets-db/)
        for (const [label, name] of [
          ['staging', 'tickets-staging'],
          ['gift-cards', PREVIEW.runs_as],
          ['production', 'tickets'],
        ] as const) {
          await page.getByLabel('Environment').selectOption({ label })
          await page.waitForURL(`**/projects/${name}/domains`)
        }
        assert.deepEqual(complaints, [])
      },
    )
  }

  await t.test('never shows a project as healthy while its site fails or its status is unknown', async (t) => {
    const own = await startDashboardStub(t, { isCalm: true, hasProject: true })
    const { page, complaints } = await enter(t, browser, own)
    const cards = (tone: string) => page.locator(`.project-card[data-tone=${tone}]`)
    await cards('ok').first().waitFor()
    own.push({ type: 'update', data: { problems: [stubProblem('service', 'tickets-web', '', 240, FAILING_ROUTE)] } })
    await cards('bad').getByRole('link', { name: 'tickets' }).click()
    await heading(page, 'tickets').locator('svg.bad').waitFor()
    const banner = page.locator('.band-bad', { hasText: "reading 'cents'" })
    await banner.locator('.acts').getByRole('button', { name: 'Roll back…' }).click()
    await page.getByRole('dialog').getByRole('button', { name: 'Roll back' }).click()
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    assert.deepEqual(own.acts, ['POST /api/projects/tickets/rollback {"revision":10}'])
    await navLink(page, 'Projects').click()
    await cards('ok').first().waitFor()
    own.fail()
    await page.getByText('Disconnected.').waitFor()
    assert.equal(await cards('ok').count(), 0)
    assert.deepEqual(complaints, [])
  })

  await t.test('wraps log lines on a phone, and follows the newest', async (t) => {
    const lines = stubLines(300).map((line) => ({ ...line, message: `${line.message.repeat(3)} end ${line.seq}` }))
    const own = await startDashboardStub(t, { lines })
    const { page, complaints } = await enter(t, browser, own, '/logs', { viewport: SCREENS.phone })
    // The rows follow each other without overlapping, hold all their text, and the newest ends at the bottom.
    await waitUntil(
      page,
      `(() => {
      const rows = [...document.querySelectorAll('.log-row')]
      const boxes = rows.map((row) => row.getBoundingClientRect())
      return rows.at(-1)?.textContent.includes('end 300') &&
        Math.abs(boxes.at(-1).bottom - document.querySelector('.log').getBoundingClientRect().bottom) < 2 &&
        boxes.every((box, index) => box.height > 40 && (index === 0 || Math.abs(box.top - boxes[index - 1].bottom) < 1)) &&
        rows.every((row) => row.scrollWidth <= row.clientWidth)
    })()`,
    )
    await page.goto(`${own.url}/dashboard/logs?at=${lines[150]?.timestamp}`)
    await waitUntil(
      page,
      `(() => {
      const box = document.querySelector('.log-row[data-at=true]')?.getBoundingClientRect()
      return box && document.elementFromPoint(box.x + 30, box.y + 5)?.closest('.log-row')?.textContent.includes('end 151')
    })()`,
    )
    assert.deepEqual(complaints, [])
  })

  await t.test('never shows a refused request as an empty list, and recovers without a reload', async (t) => {
    const own = await startDashboardStub(t, { isCalm: true, hasProject: true })
    const { page } = await enter(t, browser, own)
    await heading(page, 'Projects').waitFor()
    const refused = /\/api\/(logs|projects\/tickets\/revisions|backups)\b/
    const json = { code: 'P2P_RPC_RATE_LIMITED', detail: 'Too many requests from person:ada' }
    await page.route(refused, (route) => route.fulfill({ status: 429, json }))
    await page.getByRole('link', { name: 'tickets', exact: true }).first().click()
    const empty = page.getByText(/No (matching lines|deploys yet)/)
    await heading(page, 'tickets').waitFor()
    assert.equal(await empty.count(), 0)
    await page.getByRole('region', { name: 'Latest deploy' }).getByRole('alert').getByText(json.detail).waitFor()
    await openTab(page, 'Logs')
    await page.locator('.page-full').getByRole('alert').getByText(json.detail).waitFor()
    const banner = page.getByText('Part of this page is missing or out of date')
    await banner.waitFor()
    assert.equal(await empty.count(), 0)
    await page.unroute(refused)
    await page.getByText('POST /orders').waitFor()
    await openTab(page, 'Overview')
    await page.getByText('The release command exited').waitFor()
    await banner.waitFor({ state: 'detached' })
  })

  await t.test('restores a backup after saying what is lost, and follows the restore to its end', async (t) => {
    const own = await startDashboardStub(t, { isCalm: true, hasProject: true })
    const lost = { ...DATABASE_BACKUPS, restore_node: 'worker-oslo-2', group: ['tickets_volumes', 'payments'] }
    const respond = (...operations: object[]) => own.respond('/api/backups/tickets-db', { ...lost, operations })
    const { page, complaints } = await enter(t, browser, own, '/services/tickets-db?tab=backups', {
      viewport: SCREENS.phone,
      colorScheme: 'dark',
    })
    const dialog = page.getByRole('dialog')
    const restore = page.getByRole('row', { name: /5b1d0c29/ }).getByRole('button', { name: 'Restore…' })
    await restore.click()
    await dialog.getByText(/tickets-db is replaced with backup 5b1d0c29 .* the last 1 d \d h/).waitFor()
    respond()
    await dialog.getByRole('button', { name: 'Replace the data' }).click()
    await dialog.waitFor({ state: 'detached' })

    await restore.click()
    await dialog.getByText(/tickets_volumes must be on the same node.* the last 2 d/).waitFor()
    await dialog.getByText(/payments must be on the same node.* starts empty/).waitFor()
    const operation = { id: 'a1', kind: 'restore', state: 'running', phase: 'restoring', notes: [] }
    respond({ ...operation, bytes: 2 ** 28, total_bytes: 2 ** 30 })
    await dialog.getByRole('button', { name: 'Replace the data' }).click()
    await page.getByText('256 MB of about 1.0 GB').waitFor()
    assert.deepEqual(own.acts, [
      'POST /api/backups/tickets-db/restore {"id":"5b1d0c29"}',
      'POST /api/backups/tickets-db/restore {"id":"5b1d0c29","node":"worker-oslo-2"}',
    ])
    assert.ok(await isAsWideAsTheScreen(page))
    assert.deepEqual(await violationsOf(page), [])
    respond()
    await page.getByRole('alert').filter({ hasText: 'Restore interrupted' }).waitFor()
    assert.deepEqual(complaints, [])
  })

  await t.test('shows failed, late and missing backups, and lets an operator back up but not restore', async (t) => {
    const own = await startDashboardStub(t, { isCalm: true, hasProject: true, role: 'operator' })
    const { page, complaints } = await enter(t, browser, own, '/services/payments')
    await page.getByText('p2p backups set payments').waitFor()
    await page.goto(`${own.url}/dashboard/services/tickets-web?tab=backups`)
    await page.getByRole('alert').filter({ hasText: 'The destination is full' }).waitFor()
    await page.getByText('A backup was due 1 d').waitFor()
    assert.equal(await page.getByRole('button', { name: 'Restore…' }).count(), 0)
    assert.deepEqual(await violationsOf(page), [])
    await page.getByRole('button', { name: 'Back up now' }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByText('This stops tickets-web, tickets-confirmation-mailer').waitFor()
    await dialog.getByRole('button', { name: 'Back up now' }).click()
    await dialog.waitFor({ state: 'detached' })
    assert.deepEqual(own.acts, ['POST /api/backups/tickets_volumes/run'])
    const problem = stubProblem('service', 'tickets-web', 'failed its last backup', 60, { cause: 'service-backup' })
    own.push({ type: 'update', data: { problems: [problem] } })
    await page.getByRole('link', { name: 'View backups' }).waitFor()
    await navLink(page, 'Services').click()
    await page.getByRole('group', { name: 'Unhealthy services' }).getByText('1 of 1, backup problem').waitFor()
    assert.deepEqual(complaints, [])
  })

  await t.test('packs a folder as the CLI does, and deploys it once its permissions are granted', async (t) => {
    const { page, complaints } = await enter(t, browser, stub, '/services')
    const folder = mkdtempSync(join(tmpdir(), 'p2p-drop-'))
    t.after(() => rmSync(folder, { recursive: true }))
    const service = join(folder, 'payments')
    mkdirSync(join(service, 'lib'), { recursive: true })
    writeFileSync(
      join(service, 'manifest.json'),
      '{"version":"5.1","exec":{"command":"./pay.sh"},"permissions":{"net":true}}',
    )
    writeFileSync(join(service, 'pay.sh'), '#!/bin/sh\necho ok\n', { mode: 0o755 })
    writeFileSync(join(service, 'lib', 'rates.txt'), 'EUR 1\n')
    writeFileSync(join(service, '.env'), 'KEY=secret\n')
    const packed = await packBundle(service, join(folder, 'bundle'))

    await page.getByRole('button', { name: 'Deploy…' }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByLabel('Service folder').setInputFiles(service)
    await dialog.getByText('payments 5.1.0').first().waitFor()
    const manifest = await readBundleManifest(
      Readable.from([stub.uploaded() ?? Buffer.alloc(0)]),
      new AbortController().signal,
    )
    assert.deepEqual(manifest, packed.manifest)

    const deploy = dialog.getByRole('button', { name: 'Deploy' })
    await dialog.getByText('2.5.0 → 2.4.1, on 4 nodes').waitFor()
    assert.ok(await deploy.isDisabled(), 'permissions must be granted explicitly')
    await dialog.getByLabel('Allow the service to use the network, write /var/lib/payments').check()
    stub.acts.splice(0)
    await deploy.click()
    await dialog.waitFor({ state: 'detached' })
    const [act = ''] = stub.acts.splice(0)
    assert.match(act, /^PUT \/api\/deployments\/payments /)
    const granted = { net: true, child_process: false, read: [], write: ['/var/lib/payments'] }
    assert.deepEqual(JSON.parse(act.slice(act.indexOf('{'))).granted, granted)
    assert.deepEqual(complaints, [])
  })

  await t.test('previews and deploys a stored version, then rolls back', async (t) => {
    const { page, complaints } = await enter(t, browser, stub, '/services/shop')
    await page.getByRole('button', { name: 'Deploy…', exact: true }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByLabel('Version').selectOption('a'.repeat(64))
    await dialog.getByLabel('Reason (shown in the history)').fill('back to what worked')
    await dialog.getByText('2.5.0 → 2.4.1, on 4 nodes').waitFor()
    assert.deepEqual(stub.acts, [], 'sends nothing before confirmation')
    await dialog.getByRole('button', { name: 'Deploy' }).click()
    await dialog.waitFor({ state: 'detached' })
    const reason = 'back to what worked'
    assert.deepEqual(stub.acts.splice(0), [
      `PUT /api/deployments/shop ${JSON.stringify({ artifact: 'a'.repeat(64), count: 4, reason })}`,
    ])
    await page.getByText('More actions').click()
    await page.getByRole('button', { name: 'Roll back' }).click()
    await dialog.getByLabel('Roll back to').selectOption('6')
    await dialog.getByText('shop gets value 1 of the secret shop-card-key').waitFor()
    await dialog.getByRole('button', { name: 'Roll back' }).click()
    await dialog.waitFor({ state: 'detached' })
    assert.deepEqual(stub.acts.splice(0), ['POST /api/deployments/shop/rollback {"generation":6,"fingerprint":"f"}'])
    assert.deepEqual(complaints, [])
  })

  await t.test('renews all certificates, and bans and unbans nodes', async (t) => {
    const { page } = await enter(t, browser, stub, '/certificates')
    const confirm = async (button: string, answer: string): Promise<void> => {
      await page.getByRole('button', { name: button, exact: true }).first().click()
      const dialog = page.getByRole('dialog')
      await dialog.getByRole('button', { name: answer, exact: true }).click()
      await dialog.waitFor({ state: 'detached' })
    }
    await confirm('Renew all certificates', 'Rotate')
    // The certificate that expires first is at the top.
    await confirm('Ban…', 'Ban')
    await confirm('Unban', 'Unban')
    assert.deepEqual(stub.acts.splice(0), [
      'POST /api/ca/rotation {"kind":"issuing"}',
      'POST /api/nodes/worker-oslo-2/ban {}',
      'DELETE /api/nodes/worker-porto-9/ban',
    ])
  })

  await t.test('receives pushed events and alerts, and polls if they are not pushed', async (t) => {
    const own = await startDashboardStub(t)
    const { page } = await enter(t, browser, own, '/events')
    await page.getByText('shop 2.5.0 is deployed').waitFor()
    await eventually(
      async () => own.subscriptions.length,
      (count) => count > 0,
    )
    const event = {
      id: '99',
      time: new Date().toISOString(),
      kind: 'health',
      severity: 'error',
      title: 'cart crashed',
    }
    own.push({ type: 'new_events', events: [event], cursor: '99' })
    await page.getByText('cart crashed').waitFor()
    await page.getByLabel('Type').selectOption('deploy')
    await page.getByText('cart crashed').waitFor({ state: 'detached' })
    await page.goto(`${own.url}/dashboard/cluster`)
    const taken = page.getByRole('region', { name: 'Last hour' }).getByText('acknowledged by grace')
    await taken.waitFor()
    own.push({ type: 'alerts', data: { alerts: [], silences: [], targets: [] } })
    await taken.waitFor({ state: 'detached' })

    const old = await startDashboardStub(t, { pushes: false })
    const asking = await enter(t, browser, old, '/cluster')
    await asking.page.getByRole('region', { name: 'Last hour' }).getByText('acknowledged by grace').waitFor()
  })

  await t.test('shows a loading message before its scripts arrive', async (t) => {
    const slow = await startDashboardStub(t)
    const context = await browser.newContext()
    t.after(() => context.close())
    const page = await context.newPage()
    page.setDefaultTimeout(60_000)
    let open = (): void => {}
    const opened = new Promise<void>((resolve) => {
      open = resolve
    })
    await page.route('**/assets/index-*.js', async (route) => {
      await opened
      await route.continue()
    })
    await page.goto(`${slow.url}/dashboard#login=${STUB_LINK}`, { waitUntil: 'commit' })
    await page.getByText('Loading…').waitFor()
    open()
    await heading(page, HEADLINE).waitFor()
  })

  await t.test('reports a page that fails to load, and recovers on reload', async (t) => {
    const { page } = await enter(t, browser, stub)
    await heading(page, HEADLINE).waitFor()
    await page.route('**/assets/certificates-*.js', (route) => route.abort())
    await page.getByRole('link', { name: 'Certificates', exact: true }).click()
    const again = page.getByRole('button', { name: 'Reload page' })
    await again.waitFor()
    await page.unroute('**/assets/certificates-*.js')
    await again.click()
    await heading(page, 'Certificates').waitFor()
  })

  await t.test('keeps the invitation if the sign-in page fails to load', async (t) => {
    const { page } = await visit(t, browser, 'about:blank')
    await page.route(/\/sign-in-pages-.*\.js/, (route) => route.abort(), { times: 1 })
    await page.goto(`${stub.url}/dashboard#invitation=${STUB_INVITATION}`)
    await page.getByText('Failed to load the sign-in page').waitFor()
    await page.getByRole('button', { name: 'Reload page' }).click()
    await heading(page, /^Welcome, /).waitFor()
  })

  await t.test('interprets hand-typed query parameters', async (t) => {
    const { page, complaints } = await enter(t, browser, stub, '/services?search=42')
    const search = page.getByLabel('Search')
    assert.equal(await search.inputValue(), '42')
    // The caret stays in place while typing before existing text.
    await search.focus()
    await page.keyboard.press('Home')
    await page.keyboard.type('pay 7 ')
    assert.equal(await search.inputValue(), 'pay 7 42')
    await page.goto(`${stub.url}/dashboard/logs?level=error&at=soon`)
    await heading(page, 'Logs').waitFor()
    assert.equal(await page.getByLabel('Level').inputValue(), 'ERROR')
    // Clicking the link of the current page clears its filters.
    await navLink(page, 'Logs').click()
    await waitUntil(page, "document.querySelector('[aria-label=Level]').value === ''")
    // Go from the live tail to a point in time, and back.
    await page.getByLabel('Time').fill('yesterday 22:00')
    await page.keyboard.press('Enter')
    await heading(page, /^Logs at yesterday, 22:00/).waitFor()
    await page.goBack()
    await heading(page, 'Logs').waitFor()
    assert.deepEqual(complaints, [])
  })

  await t.test('supports keyboard shortcuts and remembers the theme', async (t) => {
    const { page } = await enter(t, browser, stub, '', { colorScheme: 'light' })
    await heading(page, HEADLINE).waitFor()
    await page.keyboard.press('4')
    await heading(page, 'Logs').waitFor()
    await page.getByLabel('Search').fill('22')
    await heading(page, 'Logs').waitFor()
    await page.getByRole('button', { name: 'Pause' }).focus()
    await page.keyboard.press('?')
    await page.getByRole('dialog', { name: 'Keyboard shortcuts' }).getByText('Search this page').waitFor()
    await page.keyboard.press('Escape')
    await page.keyboard.press('/')
    await page.keyboard.type('payments')
    assert.equal(await page.getByLabel('Search').inputValue(), '22payments')
    await page.getByRole('button', { name: 'Dark theme' }).click()
    await page.reload()
    await page.getByRole('button', { name: 'Light theme' }).waitFor()
    assert.equal(await page.evaluate('document.documentElement.dataset.mantineColorScheme'), 'dark')
  })
})

test('dashboard with a real cluster', { skip: isLeftOut('chromium') }, async (t) => {
  const { url, credential, startWorker, startStranger } = await startCluster(t)
  let worker = await startWorker()
  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  const { page, complaints } = await visit(t, browser, url)

  await t.test('redirects from the root and opens a cookie session with a credential', async () => {
    assert.equal(new URL(page.url()).pathname, '/dashboard')
    await (await credentialField(page)).fill(credential)
    await page.keyboard.press('Enter')
    await page.getByText('All systems operational').waitFor()
    assert.deepEqual(await page.evaluate('[Object.keys(sessionStorage), document.cookie]'), [[], ''])
  })

  await t.test('accepts a one-time link only once', async (t) => {
    const answer = await page.request.post(`${url}/auth/link`, { data: { credential } })
    const { secret } = (await answer.json()) as { secret: string }
    const first = await visit(t, browser, `${url}/dashboard#login=${secret}`)
    await heading(first.page, 'Projects').waitFor()
    const second = await visit(t, browser, `${url}/dashboard#login=${secret}`)
    await second.page.getByRole('alert').waitFor()
  })

  await t.test('shows a killed node going down and coming back', async () => {
    await page.getByRole('link', { name: 'Nodes', exact: true }).click()
    const row = page.getByRole('row', { name: /^worker-1/ })
    await row.getByText('alive').waitFor()
    worker.kill('SIGKILL')
    await row.getByText(/suspected|dead/).waitFor()
    worker = await startWorker()
    await row.getByText('alive').waitFor()
  })

  await t.test('reports the restart in the timeline and in the node’s explanation', async () => {
    await page.getByRole('link', { name: 'Events', exact: true }).click()
    await page.getByLabel('Type').selectOption('member')
    await page.getByLabel('Node', { exact: true }).selectOption('worker-1')
    await page
      .getByText(/worker-1 (restarted|is back|is responding again)/)
      .first()
      .waitFor()
    await page.getByRole('link', { name: 'Nodes', exact: true }).click()
    await page.getByRole('link', { name: 'worker-1' }).first().click()
    await page.getByRole('button', { name: 'Why?' }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByText(/worker-1 is alive and has been running for/).waitFor()
    await dialog.getByRole('button', { name: 'Close' }).click()
    await dialog.waitFor({ state: 'detached' })
    await page.getByRole('link', { name: 'Nodes', exact: true }).click()
  })

  await t.test('approves a pending node by its fingerprint and then lists it', async (t) => {
    const stranger = await startStranger(t)
    const { fingerprint } = await stranger.event('pending')
    const row = page
      .getByRole('region', { name: 'Pending approval' })
      .last()
      .getByRole('row', { name: /^edge-5/ })
    await row.getByRole('button', { name: 'Approve…' }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByText(fingerprint.match(/.{1,4}/g)?.join(' ') ?? '').waitFor()
    await dialog.getByRole('button', { name: 'Approve' }).click()
    await dialog.waitFor({ state: 'detached' })
    await page
      .getByRole('row', { name: /^edge-5/ })
      .getByText('alive')
      .waitFor()
    await row.waitFor({ state: 'detached' })
  })

  await t.test('shows a node’s certificate and graphs, and opens the logs from a graph', async () => {
    await page.getByRole('link', { name: 'coordinator-1', exact: true }).click()
    await heading(page, 'coordinator-1').waitFor()
    await page.getByText('renews automatically').waitFor()
    const graph = page.getByRole('slider', { name: 'CPU over time' })
    await graph.locator('canvas').waitFor()
    assert.match((await graph.getAttribute('aria-valuetext')) ?? '', /: \d+ %$/)
    await graph.press('Enter')
    await page.locator('.log-row[data-at=true]').waitFor()
    await page.getByRole('button', { name: 'Go live' }).waitFor()
  })

  await t.test('shows the certificate chain and renews a certificate', async () => {
    await page.getByRole('link', { name: 'Certificates', exact: true }).click()
    await page.getByRole('heading', { name: '4 valid certificates' }).waitFor()
    const row = page.getByRole('row', { name: /^worker-2/ })
    const serial = await row.locator('.mono').innerText()
    await row.getByRole('button', { name: 'Renew' }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByRole('button', { name: 'Renew' }).click()
    await dialog.waitFor({ state: 'detached' })
    await page.getByText(serial).waitFor({ state: 'detached' })
    await row.getByText('valid').waitFor()
  })

  await t.test('builds a form from a method’s schema and shows the method’s error', async () => {
    await page.getByRole('link', { name: 'Services', exact: true }).click()
    await page.getByRole('link', { name: 'watch', exact: true }).click()
    await page.getByLabel('Method', { exact: true }).selectOption('history')
    await page.getByLabel('name').fill('none')
    await page.getByRole('button', { name: 'Call history' }).click()
    await page.getByRole('alert').waitFor()
  })

  await t.test('calls a method and restarts a service on one node', async () => {
    await page.getByRole('link', { name: 'Services', exact: true }).click()
    await page.getByRole('link', { name: 'inventory', exact: true }).click()
    await page.getByLabel('Method', { exact: true }).selectOption('summary')
    await page.getByRole('button', { name: 'Call summary' }).click()
    await page.getByLabel('Result').getByText('cpu').first().waitFor()
    const row = page.getByRole('row', { name: /^worker-1/ })
    await row.getByRole('button', { name: 'Restart' }).click()
    const dialog = page.getByRole('dialog')
    await dialog.getByRole('button', { name: 'Restart' }).click()
    await dialog.waitFor({ state: 'detached' })
    await row.getByText('healthy').first().waitFor()
    await page.getByRole('slider', { name: 'Calls/s over time' }).locator('canvas').waitFor()
    await page.getByRole('slider', { name: 'Latency over time' }).locator('canvas').waitFor()
  })

  await t.test('shows and searches the logs of all nodes', async () => {
    await navLink(page, 'Logs').click()
    await page.getByLabel('Node', { exact: true }).selectOption('worker-1')
    await page.locator('.log-row', { hasText: 'worker-1' }).first().waitFor()
    await page.getByLabel('Node', { exact: true }).selectOption('')
    await page.getByLabel('Search').fill('access token issued')
    await page.locator('.log-row', { hasText: 'Access token issued' }).first().waitFor()
  })

  await t.test('creates a join token and signs out', async () => {
    await page.getByRole('link', { name: 'Nodes', exact: true }).click()
    await page.getByRole('button', { name: 'Make a token' }).click()
    await page.getByText(/^P2P_JOIN_TOKEN=P2P\S+ p2p --config config\/worker\.yaml --coord /).waitFor()
    await page.getByRole('button', { name: 'Sign out' }).click()
    await page.getByLabel('Password', { exact: true }).waitFor()
    await page.reload()
    await page.getByLabel('Password', { exact: true }).waitFor()
    assert.deepEqual(complaints, [])
  })
})

interface RealCluster {
  url: string
  credential: string
  /** Starts or restarts `worker-1`. */
  startWorker: () => Promise<NodeProcess>
  /** Starts `edge-5` as if on another machine, without a join token. */
  startStranger: (t: TestContext) => Promise<NodeProcess>
}

/** Starts a coordinator and `worker-2` on this machine. Use `startWorker` to start `worker-1`. */
async function startCluster(t: TestContext): Promise<RealCluster> {
  const home = makeHome(t, SHIPPED_SERVICES)
  const port = await freePort()
  const file = home.config('coordinator-1', { port, bind_address: '127.0.0.1', coordinator_mode: true })
  const { url } = await startNode(t, file).ready()
  const workers = await Promise.all(
    ['worker-1', 'worker-2'].map(async (nodeId) =>
      home.config(nodeId, {
        port: await freePort(),
        bind_address: '127.0.0.1',
        coordinator_addresses: [`127.0.0.1:${port}`],
      }),
    ),
  )
  const start = async (file: string | undefined): Promise<NodeProcess> => {
    const node = startNode(t, file as string)
    await node.ready()
    return node
  }
  await start(workers[1])
  const operator = readFileSync(join(home.directory, 'data/coordinator-1/operator.json'), 'utf8')
  const { credential } = JSON.parse(operator) as { credential: string }
  const startStranger = async (t: TestContext): Promise<NodeProcess> => {
    const seeds = { port: await freePort(), bind_address: '127.0.0.1', coordinator_addresses: [`127.0.0.1:${port}`] }
    return startNode(t, makeHome(t).config('edge-5', seeds))
  }
  return { url, credential, startWorker: () => start(workers[0]), startStranger }
}

/** Builds a node record in the stub's format. */
function stubNode(nodeId: string): object {
  return {
    node_id: nodeId,
    address: '10.20.0.14',
    port: 8002,
    role: 'worker',
    services: {},
    addresses: ['10.20.0.14'],
    last_seen: new Date().toISOString(),
    metadata: { started_at: new Date().toISOString(), version: '3.0.0', cpus: 8, memory_bytes: 1, labels: {} },
  }
}
