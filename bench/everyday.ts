/*
 * Times each everyday feature through each interface that has it: the command, HTTP, both SDKs and the dashboard. Two clusters take turns, one
 * with a small input and one with ten times as much. The floor is `node -e 0`, as many requests to a bare HTTP server, or an empty page.
 * The features are listed in everyday/features.ts. With --database, tasks are stored in PostgreSQL.
 *   node --conditions=source bench/everyday.ts [FEATURE…] [--via command,http,typescript,python,dashboard] [--rounds 5] [--database]
 */
import './support/prepare.ts'
import assert from 'node:assert/strict'
import { loadavg } from 'node:os'
import { parseArgs } from 'node:util'
import { chromium } from 'playwright-core'
import { messageOf } from '../src/base/errors.ts'
import { BROWSER_FLAGS, chromiumPath } from '../test/e2e/support/browser.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { type Feature, FEATURES } from './everyday/features.ts'
import { times } from './everyday/inputs.ts'
import { type Interface, startInterfaces, type Use } from './everyday/interfaces.ts'
import { type Site, startSite } from './everyday/site.ts'
import { spread } from './support/spread.ts'

const { values: flags, positionals: names } = parseArgs({
  options: {
    via: { type: 'string', default: 'command,http,typescript,python,dashboard' },
    rounds: { type: 'string', default: '5' },
    database: { type: 'boolean', default: false },
  },
  allowPositionals: true,
})
for (const name of names)
  assert.ok(name in FEATURES, `Unknown feature ${name}. Choose from: ${Object.keys(FEATURES).join(', ')}`)

await withCleanup(async (cleanup) => {
  const interfaces = await startInterfaces(cleanup)
  const ways = flags.via
    .split(',')
    .map((via) => ({ via, ...(interfaces[via] ?? assert.fail(`Unknown interface ${via}`)) }))

  const browser = flags.via.includes('dashboard')
    ? await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
    : undefined
  cleanup.after(() => browser?.close())
  const start = (scale: number): Promise<Site> => startSite(cleanup, browser, scale, flags.database)
  const [small, large] = await Promise.all([start(1), start(10)])

  printRow('Feature', 'Interface', 'Small input', 'Small, ms', 'Ten times, ms', 'Ratio', 'Floor, ms')
  printRow(...Array<string>(7).fill('---'))

  for (const [name, feature] of Object.entries(FEATURES)) {
    const offered = ways.filter(({ key }) => key in feature)
    if (offered.length === 0 || (names.length > 0 && !names.includes(name))) continue

    const { count, unit, create } = feature.input
    await Promise.all([small, large].map(async (site) => create?.(site, count * site.scale)))

    for (const { via, ...way } of offered) {
      const cells = await compare(feature, way, small, large).catch((error: unknown) => {
        process.exitCode = 1
        return [`Failed: ${messageOf(error).replaceAll('\n', ' ').slice(0, 500)}`]
      })
      printRow(name, via, `${count} ${unit}`, ...cells)
    }
  }
  console.log(`Load average: ${loadavg()[0]?.toFixed(1)}`)
})

/** @returns both times, their ratio and the floor */
async function compare(feature: Feature, { run, floor }: Interface, small: Site, large: Site): Promise<string[]> {
  const { before: _, ...unprepared } = feature
  const rounds: number[][] = []
  while (rounds.length <= Number(flags.rounds)) {
    const smallMs = await timeMs(feature, small, run)
    const largeMs = await timeMs(feature, large, run)
    rounds.push([smallMs, largeMs, largeMs / smallMs, await timeMs(unprepared, large, floor)])
  }

  // The first round fills the caches of the command, the browser and the JavaScript engine.
  return times(4, (column) => {
    const values = rounds.slice(1).map((round) => round[column] ?? NaN)
    return spread(values, Math.min(...values) < 20 ? 1 : 0)
  })
}

async function timeMs(feature: Feature, site: Site, work: (use: Use) => Promise<unknown>): Promise<number> {
  const count = feature.input.count * site.scale
  const prepared = String(await feature.before?.(site, count))

  const startedMs = performance.now()
  await work({ feature, site, count, prepared })
  const elapsedMs = performance.now() - startedMs

  // An open dashboard would keep polling during the next measurement.
  if (site.page && site.page.url() !== 'about:blank') await site.page.goto('about:blank')
  return elapsedMs
}

function printRow(...cells: string[]): void {
  const widths = [14, 10, 14, 19, 19, 16, 16]
  console.log(`| ${cells.map((cell, index) => cell.padEnd(widths[index] ?? 0)).join(' | ')} |`)
}
