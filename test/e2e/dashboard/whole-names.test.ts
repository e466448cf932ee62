/* Follows the links of the dashboard with each role, and looks on each kind of page for names that are cut off. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { chromium } from 'playwright-core'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { STUB_LINK, startDashboardStub } from '../support/dashboard-stub.ts'
import { isLeftOut } from '../support/left-out.ts'

const SCREENS = [
  { width: 1280, height: 800 },
  { width: 390, height: 844 },
]
/** Longer names may be shortened. */
const NAME_CHARACTERS_MAX = 24

/** A name is cut off if it reaches beyond an element that hides its overflow. One that scrolls is fine. */
const CUT_NAMES = `[...document.querySelectorAll('main .name, main a.link, main h1')].filter((name) => {
  if (!name.checkVisibility() || name.textContent.length > ${NAME_CHARACTERS_MAX}) return false
  const range = document.createRange()
  range.selectNodeContents(name)
  const { right } = range.getBoundingClientRect()
  for (let box = name; box; box = box.parentElement) {
    const { overflowX } = getComputedStyle(box)
    if (overflowX === 'auto' || overflowX === 'scroll') return false
    if (overflowX !== 'visible' && right > box.getBoundingClientRect().right + 1) return true
  }
  return false
}).map((name) => name.textContent)`

const LINKS = `[...document.querySelectorAll('a[href^="/dashboard"]')].map(({ pathname }) => pathname)`

const kindOf = (path: string): string => path.replace(/(?<=\/(services|nodes|projects|traces|tasks)\/)[^/]+/, 'NAME')

for (const role of ['admin', 'operator', 'viewer'] as const)
  test(`no page cuts off a name for the role ${role}`, { skip: isLeftOut('chromium') }, async (t) => {
    const stub = await startDashboardStub(t, { role, hasProject: true })
    const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
    t.after(() => browser.close())
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    page.setDefaultTimeout(60_000)
    await page.goto(`${stub.url}/dashboard#login=${STUB_LINK}`)
    await page.getByRole('navigation', { name: 'Pages' }).waitFor()

    const paths = new Map([['/dashboard', '/dashboard']])
    const cut: string[] = []
    for (const path of paths.values()) {
      await page.goto(stub.url + path, { waitUntil: 'networkidle' })
      for (const screen of SCREENS) {
        await page.setViewportSize(screen)
        const names = await page.evaluate<string[]>(CUT_NAMES)
        if (names.length > 0) cut.push(`${path} at ${screen.width} px: ${[...new Set(names)].join(', ')}`)
      }
      for (const link of await page.evaluate<string[]>(LINKS))
        if (!paths.has(kindOf(link))) paths.set(kindOf(link), link)
    }

    assert.ok(paths.size > 15, [...paths.keys()].join())
    assert.deepEqual(cut, [])

    await page.evaluate("Object.assign(document.querySelector('main h1').style, { width: '9px', overflow: 'hidden' })")
    assert.notDeepEqual(await page.evaluate(CUT_NAMES), [], 'the check notices a name that is cut off')
  })
