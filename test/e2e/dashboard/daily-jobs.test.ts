/* Counts the steps of each daily job from a project's page. A step is a click or filling in one form. The coordinator is a stub. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { chromium, type Page } from 'playwright-core'
import { BROWSER_FLAGS, chromiumPath, openTab } from '../support/browser.ts'
import { REPOSITORY } from '../support/dashboard-project.ts'
import { STUB_LINK, startDashboardStub } from '../support/dashboard-stub.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually } from '../support/node-process.ts'

type Step = (page: Page) => Promise<void>

const tab =
  (name: string): Step =>
  (page) =>
    openTab(page, name)
const link =
  (name: string): Step =>
  (page) =>
    page.getByRole('link', { name }).click()
const button =
  (name: string): Step =>
  (page) =>
    page.getByRole('button', { name, exact: true }).first().click()
const fill =
  (fields: Record<string, string>): Step =>
  async (page) => {
    for (const [label, text] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).first().fill(text)
  }
const removeMember: Step = (page) =>
  page
    .getByRole('row', { name: /^member/ })
    .getByRole('button')
    .click()

/** Each job has at most three steps. It ends with a text on the page, or with a request that matches a pattern. */
const JOBS: Record<string, [steps: [Step?, Step?, Step?], result: string | RegExp]> = {
  'find why a deploy failed': [[], 'column "seat" of relation "orders" already exists'],
  'add a domain': [
    [tab('Domains'), fill({ Domain: 'new.example' }), button('Add domain')],
    /^PUT \/api\/hosts {"host":"new.example","service":"tickets-web"}/,
  ],
  'add a redirect': [
    [tab('Domains'), fill({ 'Redirect from': 'old.example' }), button('Add redirect')],
    /^PUT \/api\/hosts {"host":"old.example","redirect":"https:..harbour.example","project":"tickets"}/,
  ],
  'add a database': [[button('Add database…'), button('Show the lines')], 'database: "postgres:17"'],
  'set a variable': [
    [tab('Variables'), fill({ Name: 'MOTTO', Value: 'Ahoy' }), button('Add and redeploy')],
    /^POST \/api\/projects\/tickets\/variables .*"MOTTO","value":"Ahoy"/,
  ],
  'find a slow route': [[tab('Metrics')], 'POST /cart/pay'],
  "go to yesterday's logs": [
    [tab('Logs'), fill({ Time: 'yesterday 22:00' }), (page) => page.keyboard.press('Enter')],
    'Logs at yesterday, 22:00',
  ],
  'run a command': [[tab('Console'), fill({ Command: 'date' }), button('Run')], /^POST \S+\/tickets-\S+ .*"date"/],
  'look into the database': [[tab('Data'), link('Open client'), button('Connect')], /^POST \S+\/tickets-db\//],
  'restore a backup': [[tab('Data'), button('Restore…'), button('Replace the data')], /^POST \/api\/restores /],
  'invite a colleague': [
    [tab('Settings'), fill({ Username: 'colleague' }), button('Invite')],
    /^POST \/api\/users {"name":"colleague","role":"operator","projects":\["tickets"\]}/,
  ],
  'remove a colleague': [[tab('Settings'), removeMember, button('Remove')], /^DELETE \/api\/users\/member/],
  'start an app from a git URL': [
    [link('New project'), fill({ 'Repository URL': 'https://git.example/team/forum.git' }), button('Continue')],
    /^POST \/api\/repos .*forum.git/,
  ],
}

test('each daily job takes at most three steps', { skip: isLeftOut('chromium') }, async (t) => {
  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  for (const [screen, width] of Object.entries({ desktop: 1440, phone: 390 })) {
    const stub = await startDashboardStub(t, { isCalm: true, hasProject: true })
    const start = `${stub.url}/dashboard/projects/tickets`
    const page = await browser.newPage({ viewport: { width, height: 844 } })
    page.setDefaultTimeout(60_000)
    page.on('dialog', (dialog) => void dialog.accept())
    await page.goto(`${start}#login=${STUB_LINK}`)
    await page.getByRole('heading', { name: 'tickets' }).waitFor()
    for (const [job, [steps, result]] of Object.entries(JOBS)) {
      await t.test(`${screen}: ${job}`, async () => {
        stub.acts.length = 0
        await page.goto(start)
        for (const step of steps) await step?.(page)
        if (typeof result === 'string') await page.getByText(result).first().waitFor()
        else assert.match(await eventually(async () => stub.acts.join(), Boolean), result)
      })
    }
    await t.test(`${screen}: watch a build`, async () => {
      const push = { branch: 'main', commit: 'abcdef12', project: 'tickets', state: 'running', at_ms: Date.now() }
      stub.respond('/api/repos', { repositories: [{ ...REPOSITORY, last_push: push }] })
      await page.goto(start)
      for (const line of ['Installing packages', 'Compiling']) {
        stub.respond('/api/repos/tickets/log', { push, log: { lines: [line], total: 1 } })
        await page.getByText(line).waitFor()
      }
    })
    await t.test(`${screen}: run a missing release command`, async () => {
      const project = { name: 'tickets', services: ['tickets-web'], volumes: [], hosts: [] }
      const comparison = [
        { kind: 'release', service: 'tickets-web', subject: 'Release command', after: 'runs: migrate' },
      ]
      stub.respond('/api/projects', { projects: [{ ...project, missing_releases: project.services }] })
      stub.respond('/api/projects/tickets/migrate', { services: [], warnings: [], refusals: [], comparison })
      stub.acts.length = 0

      await page.goto(start)
      await button('Run the release command…')(page)
      await page.getByRole('row', { name: 'Release command – runs: migrate' }).waitFor()
      await button('Run')(page)
      assert.equal(await eventually(async () => stub.acts.join(), Boolean), 'POST /api/projects/tickets/migrate')
    })
    await page.close()
  }
})
