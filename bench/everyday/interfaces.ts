/* How each interface runs a feature, and the floor that it is compared with. */
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { get } from 'node:http'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import type { Cleanup } from '../../test/e2e/support/node-process.ts'
import type { Feature, Sized } from './features.ts'
import type { Site } from './site.ts'

export interface Use {
  feature: Feature
  site: Site
  count: number
  prepared: string
}

export interface Interface {
  key: 'command' | 'http' | 'sdk' | 'dashboard'
  run: (use: Use) => Promise<unknown>
  floor: (use: Use) => Promise<unknown>
}

const BARE_SERVER = `http.createServer((_, response) => response.setHeader('content-type', 'text/html').end('<main>ok'))
  .listen(0, '127.0.0.1', function () { console.log(String(this.address().port)) })`

export async function startInterfaces(cleanup: Cleanup): Promise<Record<string, Interface>> {
  const server = spawn(process.execPath, ['-e', BARE_SERVER], { stdio: ['ignore', 'pipe', 'inherit'] })
  cleanup.after(() => void server.kill())
  const bareUrl = `http://127.0.0.1:${Number(String(await once(server.stdout, 'data')))}`

  const askBare = (): Promise<string> =>
    new Promise((resolve, reject) => get(bareUrl, (response) => resolve(text(response))).on('error', reject))
  const floor = (use: Use): Promise<void> => repeat(use, askBare)

  const sdk = (driver: string): Interface => ({
    key: 'sdk',
    run: ({ site, feature, count }) => site.call(`shop-${driver}/${feature.sdk}`, { count }),
    floor,
  })

  return {
    command: {
      key: 'command',
      run: (use) => use.site.run(...valueOf(use.feature.command, use).split(' ')),
      floor: () => promisify(execFile)(process.execPath, ['-e', '0']),
    },
    http: {
      key: 'http',
      async run(use) {
        await repeat(use, () => use.site.http(...valueOf(use.feature.http, use)))
        await settled(use)
      },
      floor,
    },
    typescript: sdk('typescript'),
    python: sdk('python'),
    dashboard: { key: 'dashboard', run: useDashboard, floor: ({ site }) => load(site, bareUrl, 'ok') },
  }
}

function valueOf<T extends string | unknown[]>(sized: Sized<T> | undefined, { count, prepared }: Use): T {
  assert.ok(sized)
  return typeof sized === 'function' ? sized(count, prepared) : sized
}

async function repeat({ feature, count }: Use, request: () => Promise<unknown>): Promise<void> {
  for (let left = feature.isRepeated ? count : 1; left > 0; left--) await request()
}

async function settled({ site, feature }: Use): Promise<void> {
  if (feature.operations) await site.settled(feature.operations)
}

async function useDashboard(use: Use): Promise<void> {
  const [path, shown, button] = valueOf(use.feature.dashboard, use)
  const page = await load(use.site, `/dashboard/${path}`, shown)
  if (!button) return

  await page.getByRole('button', { name: button }).first().click()
  const dialog = page.getByRole('dialog')
  await dialog.locator('.form-row button').first().click()
  await dialog.waitFor({ state: 'hidden' })
  await settled(use)
}

/** Loads a page, and checks on each frame whether it shows the text. */
async function load({ page }: Site, url: string, shown: string) {
  assert.ok(page)
  await page.goto(url, { waitUntil: 'commit' })
  await page.waitForFunction(`document.querySelector('main')?.textContent.includes(${JSON.stringify(shown)})`)
  return page
}
