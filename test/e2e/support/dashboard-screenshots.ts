/*
 * Regenerates docs/screenshots from the built dashboard and the stub cluster: healthy, during an incident and with 200 services.
 * node --conditions=source test/e2e/support/dashboard-screenshots.ts [--to FOLDER] [--all] [NAME…]
 * By default it captures only the screenshots that the docs use. --all captures every page on desktop and phone, in both themes.
 */
import { mkdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { chromium } from 'playwright-core'
import { BROWSER_FLAGS, chromiumPath } from './browser.ts'
import { FAILING_ROUTE } from './dashboard-project.ts'
import { HOSTILE_SERVICE, stubProblem, STUB_LINK, startDashboardStub, type StubOptions } from './dashboard-stub.ts'
import { DEAD_TASK, SLEEPING_TASK } from './dashboard-tasks.ts'

const CALM = { isCalm: true }
const BAD = { isTaken: false }
const PROJECT = { ...CALM, hasProject: true }
const TABS = ['deploys', 'variables', 'domains', 'logs', 'tasks', 'metrics', 'data', 'console', 'settings']

const PAGES: Record<string, [path: string, cluster: Partial<StubOptions>]> = {
  overview: ['', { ...BAD, hasProject: true }],
  cluster: ['/cluster', BAD],
  empty: ['', CALM],
  new: ['/new', CALM],
  calm: ['', PROJECT],
  nodes: ['/nodes', BAD],
  node: ['/nodes/worker-berlin-1', CALM],
  services: ['/services', { ...BAD, services: 200 }],
  service: ['/services/payments', BAD],
  grouped: ['/services', { ...BAD, hasProject: true }],
  project: ['/projects/tickets', PROJECT],
  failing: ['/projects/tickets', PROJECT],
  ...Object.fromEntries(TABS.map((tab) => [`project-${tab}`, [`/projects/tickets/${tab}`, PROJECT]])),
  backups: ['/services/tickets-web?tab=backups', PROJECT],
  deploying: ['/services/shop', BAD],
  hosts: ['/hosts', BAD],
  host: ['/hosts?host=pay.harbour.example', BAD],
  logs: ['/logs', BAD],
  moment: [`/logs?at=${new Date(Date.now() - 12_000).toISOString()}`, BAD],
  variables: ['/services/shop?tab=settings', BAD],
  tasks: ['/tasks', BAD],
  task: [`/tasks/${DEAD_TASK}`, PROJECT],
  'task-sleeping': [`/tasks/${SLEEPING_TASK}`, PROJECT],
  updates: ['/updates', BAD],
  certificates: ['/certificates', CALM],
  events: ['/events', BAD],
  alerts: ['/events?view=alerts', BAD],
  people: ['/people', CALM],
  settings: ['/settings', CALM],
}
const SIZES = { desktop: { width: 1440, height: 900 }, phone: { width: 390, height: 844 } }
const SCHEMES = ['light', 'dark'] as const

/** The screenshots that the docs use. */
const KEPT = new Set([
  ...['overview', 'calm', 'project'].flatMap((name) => SCHEMES.map((scheme) => `${name}-desktop-${scheme}`)),
  'task-desktop-light',
  'calm-phone-dark',
  'project-phone-light',
  'project-domains-phone-light',
])

const { values, positionals } = parseArgs({
  options: { to: { type: 'string' }, all: { type: 'boolean', default: false } },
  allowPositionals: true,
})
const directory = values.to ?? resolve(import.meta.dirname, '../../../docs/screenshots')
mkdirSync(directory, { recursive: true })
const endings: (() => unknown)[] = []
try {
  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  endings.push(() => browser.close())
  for (const [name, [path, cluster]] of Object.entries(PAGES)) {
    if (positionals.length > 0 && !positionals.includes(name)) continue
    const shots = Object.entries(SIZES)
      .flatMap(([size, viewport]) =>
        SCHEMES.map((colorScheme) => ({ file: `${name}-${size}-${colorScheme}`, viewport, colorScheme })),
      )
      .filter(({ file }) => values.all || KEPT.has(file))
    if (shots.length === 0) continue
    const stub = await startDashboardStub({ after: (end) => void endings.push(end) }, cluster)
    // Disable animations to make the screenshots reproducible.
    const page = await browser.newPage({ viewport: SIZES.desktop, reducedMotion: 'reduce' })
    page.on('pageerror', (error) => console.error(name, error))
    await page.goto(`${stub.url}/dashboard${path}#login=${STUB_LINK}`)
    await page.getByRole('heading', { level: 1 }).waitFor()
    await page.waitForLoadState('networkidle')
    if (name === 'failing') {
      stub.push({
        type: 'update',
        data: { problems: [stubProblem('service', 'tickets-web', '', 240, FAILING_ROUTE)] },
      })
      await page.getByRole('heading', { name: FAILING_ROUTE.headline }).waitFor()
    }
    // Hide the hostile service name, which exists only for tests.
    const rows = await page.locator('tr', { hasText: HOSTILE_SERVICE }).all()
    for (const row of rows) await row.evaluate((element) => element.remove())
    for (const { file, viewport, colorScheme } of shots) {
      await page.setViewportSize(viewport)
      await page.emulateMedia({ colorScheme })
      await page.locator(`html[data-mantine-color-scheme=${colorScheme}]`).waitFor()
      // Graphs and arrows are redrawn in the next frame.
      await page.evaluate('new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))')
      await page.screenshot({ path: join(directory, `${file}.png`) })
    }
    await page.close()
  }
} finally {
  for (const end of endings.reverse()) await end()
}
