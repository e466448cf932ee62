import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { chromium } from 'playwright-core'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { STUB_LINK, startDashboardStub, stubProblem } from '../support/dashboard-stub.ts'
import { isLeftOut } from '../support/left-out.ts'

test('revisions and past problems in the dashboard', { skip: isLeftOut('chromium') }, async (t) => {
  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())

  async function open(t: TestContext, path: string, options: Parameters<typeof startDashboardStub>[1]) {
    const stub = await startDashboardStub(t, { isCalm: true, ...options })
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    t.after(() => page.close())
    page.setDefaultTimeout(60_000)
    await page.goto(`${stub.url}/dashboard${path}#login=${STUB_LINK}`)
    return { stub, page }
  }

  await t.test("a project's service rolls back its project, and dead letters blame no deploy", async (t) => {
    const { stub, page } = await open(t, '/services/tickets-web', { hasProject: true })
    await page.getByText('More actions').click()
    await page.getByRole('button', { name: 'Roll back…' }).click()
    await page.getByRole('dialog').getByRole('button', { name: 'Roll back' }).click()
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    assert.deepEqual(stub.acts, ['POST /api/projects/tickets/rollback {"revision":10}'])

    const problems = [stubProblem('service', 'tickets-web', 'has dead letters', 60, { cause: 'tasks-dead-lettered' })]
    stub.push({ type: 'update', data: { problems } })
    await page.getByRole('heading', { name: /has dead letters/ }).waitFor()
    assert.equal(await page.getByText('The problem started').count(), 0)
  })

  await t.test('the overview keeps an outage that raised no alert', async (t) => {
    const { stub, page } = await open(t, '/cluster', {})
    await page.getByRole('heading', { name: /^All systems operational/ }).waitFor()

    const ago = (minutes: number): string => new Date(Date.now() - minutes * 60_000).toISOString()
    const outage = {
      id: 'node/w1',
      severity: 'error',
      title: 'w1 is down',
      node_id: 'w1',
      since: ago(7),
      until: ago(5),
    }
    stub.push({ type: 'alerts', data: { alerts: [], past_problems: [outage], silences: [], targets: [] } })
    await page.getByRole('region', { name: 'Last 24 hours' }).getByText('Resolved: w1 is down').waitFor()
    await page.getByText(/no problems for \d min/).waitFor()
  })

  await t.test('a viewer is told who can read the audit log', async (t) => {
    const { page } = await open(t, '/events?view=audit', { role: 'viewer' })
    await page.getByText('Only admins can read the audit log').waitFor()
  })
})
