import './support/prepare.ts'
import { readFileSync, statSync } from 'node:fs'
import { loadavg } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { type BrowserContext, type CDPSession, chromium, type Page } from 'playwright-core'
import { BROWSER_FLAGS, chromiumPath } from '../test/e2e/support/browser.ts'
import { send, upload } from '../test/e2e/support/deployments.ts'
import { callMethod } from '../test/e2e/support/node-api.ts'
import { eventually } from '../test/e2e/support/node-process.ts'
import type { ApiResult } from '../src/api/types.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { COORDINATOR, LiveCluster, type ServiceFiles } from '../test/faults/support/live-cluster.ts'

/*
 * Benchmarks the built dashboard in Chromium, against a coordinator and a worker that run as separate processes with TLS.
 * Load: size of the first load, time until the cluster state is shown and time to interactive, with an empty cache, a warm cache and a
 * slow link, and again with many projects, each of which runs one idle program.
 * Tail: a service logs lines while the Logs page follows them. Reports long tasks (W3C Long Tasks: over 50 ms), main thread
 * usage and whether every line arrives.
 *   node --conditions=source bench/page.ts [--projects 200] [--rounds 5] [--rates 1000] [--seconds 20] [--slowdown 1]
 */

const PAGE_DIRECTORY = resolve(import.meta.dirname, '../dist/dashboard')
/** Matches Lighthouse's "slow 4G": 1.6 Mbit/s down, 750 kbit/s up, 150 ms round trip. */
const SLOW_LINK = { offline: false, latency: 150, downloadThroughput: 204_800, uploadThroughput: 96_000 }
/** Work done within this time after the first render counts as part of the page load. */
const SETTLE_MS = 500
const LONG_MS = 50
const LAST_LINE_MS_MAX = 20_000
const FAR_TOO_LONG_MS = 100
/** The scripts of the first page in 3.12.0, uncompressed. */
const BASELINE_SCRIPT_BYTES = 504_188
const WORKER = 'w1'

/** A service that writes typical log lines. */
const CHATTER: ServiceFiles = {
  'manifest.json': { name: 'chatter', version: '1.0.0' },
  'main.js': `
    import { defineService, method, z } from 'p2p-core/service'
    const TICK_MS = 5
    let log
    export default defineService({
      name: 'chatter', version: '1.0.0', description: 'Writes log lines at a rate',
      initialize: (service) => { log = service.logger },
      methods: {
        write: method({
          description: 'Writes lines',
          public: true,
          timeoutMs: 600_000,
          params: z.strictObject({ rate: z.number(), seconds: z.number() }),
          handler: ({ rate, seconds }) => new Promise((resolve) => {
            const startedAt = performance.now()
            let written = 0
            const timer = setInterval(() => {
              const due = Math.min(rate * seconds, ((performance.now() - startedAt) / 1000) * rate)
              for (; written + 1 <= due; written++) {
                log.info('Order placed: three items, sent with the next truck', { order: written, path: '/api/things/77' })
              }
              if (written < rate * seconds) return
              clearInterval(timer)
              resolve(written)
            }, TICK_MS)
          }),
        }),
      },
    })`,
}

/** Injected before the page's own scripts to record long tasks and when the projects are shown with their states. */
const WATCH = `
  window.benchTasks = []
  new PerformanceObserver((list) => {
    for (const { startTime, duration } of list.getEntries()) window.benchTasks.push([startTime, duration])
  }).observe({ type: 'longtask', buffered: true })
  window.benchShown = new Promise((resolve) => {
    const look = () => {
      if (document.querySelector('.project-card[data-tone=ok], .drop .empty b')) resolve(performance.now())
      else requestAnimationFrame(look)
    }
    look()
  })`

type Task = [startMs: number, durationMs: number]

interface Opened {
  page: Page
  devtools: CDPSession
}

interface Load {
  shownMs: number
  interactiveMs: number
  /** CPU time of the page's main thread, which depends less on the machine's load. */
  cpuMs: number
  /** Bytes transferred, including headers. */
  bytes: number
  files: string[]
}

async function open(context: BrowserContext, slowdown: number): Promise<Opened> {
  const page = await context.newPage()
  const devtools = await context.newCDPSession(page)
  await devtools.send('Network.enable')
  // Measure CPU time instead of wall-clock time, so that a busy machine does not skew the result.
  await devtools.send('Performance.enable', { timeDomain: 'threadTicks' })
  if (slowdown > 1) await devtools.send('Emulation.setCPUThrottlingRate', { rate: slowdown })
  await page.addInitScript(WATCH)
  return { page, devtools }
}

async function load(url: string, { page, devtools }: Opened): Promise<Load> {
  let bytes = 0
  const files: string[] = []
  const onBytes = ({ encodedDataLength }: { encodedDataLength: number }): void => void (bytes += encodedDataLength)
  devtools.on('Network.loadingFinished', onBytes)
  page.on('response', (response) => {
    const [, file] = /\/dashboard\/(assets\/.+)$/.exec(response.url()) ?? []
    if (file !== undefined) files.push(file)
  })
  await page.goto(`${url}/dashboard`)
  const shownMs = (await page.evaluate('window.benchShown')) as number
  await page.evaluate(`new Promise((resolve) => setTimeout(resolve, ${SETTLE_MS}))`)
  const tasks = (await page.evaluate('window.benchTasks')) as Task[]
  const ends = tasks.filter(([start]) => start < shownMs + SETTLE_MS).map(([start, duration]) => start + duration)
  devtools.off('Network.loadingFinished', onBytes)
  return {
    shownMs,
    interactiveMs: Math.max(shownMs, ...ends),
    cpuMs: (await taskSeconds(devtools)) * 1_000,
    bytes,
    files,
  }
}

async function deployProjects({ api, home }: LiveCluster, count: number): Promise<void> {
  for (let number = 1; number <= count; number++) {
    const service = `app${number}-web`
    const manifest = { name: service, version: '1.0.0', exec: { command: 'sleep', args: ['3600'] } }
    const artifact = await upload(api, join(home.directory, service), { 'manifest.json': manifest })
    await send(api, 'PUT', `/api/projects/app${number}`, {
      services: [{ service, request: { artifact, healthy_ms: 0 } }],
      source: { remote: `git.example/app${number}`, commit: artifact.slice(0, 40), subject: 'Add the first page' },
    })
    if (number % 10 !== 0 && number !== count) continue
    await eventually(
      () => send<ApiResult<'GET /api/projects'>>(api, 'GET', '/api/projects'),
      ({ projects }) => projects.every(({ deploy }) => deploy?.state === 'succeeded'),
    )
  }
}

interface Tail {
  written: number
  shown: number
  tasks: Task[]
  /** Fraction of the time, from 0 to 1. */
  mainThread: number
}

async function tail(
  cluster: LiveCluster,
  { page, devtools }: Opened,
  { rate, seconds }: { rate: number; seconds: number },
): Promise<Tail> {
  await page.goto(`${cluster.api.url}/dashboard/logs?search=order`)
  await page.getByRole('heading', { level: 1, name: 'Logs' }).waitFor()
  await page.getByText(/^\d[\d,]* lines?/).waitFor()
  const before = await linesShown(page)
  await page.evaluate('window.benchTasks.length = 0')
  const busyBefore = await taskSeconds(devtools)
  const startedAt = performance.now()
  const written = (await callMethod(cluster.api, {
    method: 'chatter/write',
    params: { rate, seconds },
    node: WORKER,
    timeoutMs: (seconds + 60) * 1_000,
  })) as number
  const elapsedS = (performance.now() - startedAt) / 1_000
  const busy = (await taskSeconds(devtools)) - busyBefore
  // Lines that never arrive are reported below.
  const all = page.getByText(new RegExp(`^${(before + written).toLocaleString('en')} line`))
  await all.waitFor({ timeout: LAST_LINE_MS_MAX }).catch(() => {})
  const tasks = (await page.evaluate('window.benchTasks')) as Task[]
  return { written, shown: (await linesShown(page)) - before, tasks, mainThread: busy / elapsedS }
}

async function linesShown(page: Page): Promise<number> {
  const text = await page.locator('.title-row > .muted').first().innerText()
  return Number(/[\d,]+/.exec(text)?.[0].replaceAll(',', ''))
}

async function taskSeconds(devtools: CDPSession): Promise<number> {
  const { metrics } = await devtools.send('Performance.getMetrics')
  return metrics.find(({ name }) => name === 'TaskDuration')?.value ?? 0
}

/** Formats the median with the minimum and maximum. */
function spread(values: number[], unit: string): string {
  const sorted = values.toSorted((a, b) => a - b)
  const text = (value: number | undefined): string => (value ?? 0).toFixed(0)
  return `${text(sorted[sorted.length >> 1])} ${unit} (${text(sorted[0])}–${text(sorted.at(-1))})`
}

function loadLine(name: string, loads: Load[]): string {
  return [
    `${name}: state shown after ${spread(
      loads.map(({ shownMs }) => shownMs),
      'ms',
    )}`,
    `interactive after ${spread(
      loads.map(({ interactiveMs }) => interactiveMs),
      'ms',
    )}`,
    `${spread(
      loads.map(({ bytes }) => bytes / 1_000),
      'kB',
    )} transferred`,
    `main thread ${spread(
      loads.map(({ cpuMs }) => cpuMs),
      'ms',
    )}`,
  ].join(', ')
}

const { values } = parseArgs({
  options: {
    projects: { type: 'string', default: '200' },
    rounds: { type: 'string', default: '5' },
    rates: { type: 'string', default: '1000' },
    seconds: { type: 'string', default: '20' },
    slowdown: { type: 'string', default: '1' },
  },
})
const rounds = Number(values.rounds)
const slowdown = Number(values.slowdown)

await withCleanup(async (cleanup) => {
  const cluster = new LiveCluster(cleanup, { workers: [WORKER] })
  await cluster.start()
  await cluster.deploy('chatter', CHATTER, { count: 1 })
  await cluster.rolledOut('chatter')
  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  cleanup.after(() => browser.close())
  const { url } = cluster.api

  const enter = async (): Promise<BrowserContext> => {
    const context = await browser.newContext({ ignoreHTTPSErrors: true, viewport: { width: 1440, height: 900 } })
    const { credential } = JSON.parse(readFileSync(join(cluster.stateOf(COORDINATOR), 'operator.json'), 'utf8'))
    await context.request.post(`${url}/auth/session`, { data: { credential } })
    return context
  }
  const cold: Load[] = []
  const warm: Load[] = []
  for (let round = 0; round < rounds; round++) {
    const context = await enter()
    const opened = await open(context, slowdown)
    cold.push(await load(url, opened))
    warm.push(await load(url, opened))
    await context.close()
  }
  console.log(loadLine('empty cache', cold))
  const files = new Set(cold[0]?.files)
  const gzip = [...files].reduce((sum, file) => sum + statSync(join(PAGE_DIRECTORY, `${file}.gz`)).size, 0)
  console.log(`first load: ${files.size} files, ${(gzip / 1_000).toFixed(0)} kB with gzip`)
  const scripts = [...files]
    .filter((file) => file.endsWith('.js'))
    .reduce((sum, file) => sum + statSync(join(PAGE_DIRECTORY, file)).size, 0)
  console.log(`scripts: ${scripts} bytes, ${(scripts / BASELINE_SCRIPT_BYTES).toFixed(3)} times those of 3.12.0`)
  console.log(loadLine('warm cache', warm))

  const poor = await enter()
  const opened = await open(poor, slowdown)
  await opened.devtools.send('Network.emulateNetworkConditions', SLOW_LINK)
  console.log(loadLine('slow link (1.6 Mbit/s, 150 ms), empty cache', [await load(url, opened)]))
  await poor.close()

  for (const rate of values.rates.split(',').filter(Boolean).map(Number)) {
    const context = await enter()
    const measured = await tail(cluster, await open(context, slowdown), {
      rate,
      seconds: Number(values.seconds),
    })
    const durations = measured.tasks.map(([, duration]) => duration)
    const tooLong = durations.filter((duration) => duration > FAR_TOO_LONG_MS).length
    console.log(
      `tail of ${rate} lines/s, ${values.seconds} s: ${measured.shown} of ${measured.written} lines shown; ${durations.length} tasks over ${LONG_MS} ms, ${tooLong} over ${FAR_TOO_LONG_MS} ms, longest ${Math.max(0, ...durations).toFixed(0)} ms; main thread ${(measured.mainThread * 100).toFixed(0)} % of a core`,
    )
    await context.close()
  }

  await deployProjects(cluster, Number(values.projects))
  const full: Load[] = []
  for (let round = 0; round < rounds; round++) {
    const context = await enter()
    full.push(await load(url, await open(context, slowdown)))
    await context.close()
  }
  console.log(loadLine(`${values.projects} projects, empty cache (target: interactive within 1000 ms)`, full))
  const ratios = full.map(({ interactiveMs }, round) => (100 * interactiveMs) / (cold[round]?.interactiveMs ?? 0))
  console.log(`that is ${spread(ratios, '%')} of the time without projects, at a load average of ${loadavg()[0]}`)
})
