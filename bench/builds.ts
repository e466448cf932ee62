/*
 * Deploys a new Next.js app with one instance, and then a one-line change. With --apart, one worker builds it and another runs it. Both are
 * timed until the gateway serves the page, and compared with the same commands by hand, at the build's priority. Then a site on the builder is visited while it is idle, and
 * while a build spins on every core until it runs out of memory. A changed run-time variable is compared with
 * the start of a small app by hand.
 * In Python, Go and Java, three one-line changes of a program are compared in the same way, after a first deploy that is not timed.
 * Each round has a new cluster and empty caches.
 *   node --conditions=source bench/builds.ts [--rounds 3] [--only deploys,variable,visitors,python,go,java] [--apart]
 */
import './support/prepare.ts'
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { fetchedApp, GO } from '../scripts/parts.ts'
import { childEnvironment } from '../src/runtime/processes/child-environment.ts'
import { freePort } from '../test/e2e/support/node-process.ts'
import { INSTALLS_PACKAGES } from '../test/support/build-log.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { writeFolder } from '../test/unit/bundles/archive/support.ts'
import { LANGUAGE_APPS, type LanguageApp } from './support/language-apps.ts'
import {
  type BuildCluster,
  compare,
  execute,
  record,
  runRounds,
  startBuildCluster,
  untilServed,
  visit,
} from './support/timed-builds.ts'

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    only: { type: 'string' },
    apart: { type: 'boolean', default: false },
  },
})
const isChosen = (part: string): boolean => flags.only?.split(',').includes(part) ?? true
const CHANGES_PER_ROUND = 3
const VISIT_EVERY_MS = 10
const IDLE_MS = 10_000
/** Together, these processes take about 100 MB a second. */
const HOG = `const kept = []
for (;;) {
  for (const end = Date.now() + 100; Date.now() < end; );
  kept.push(Buffer.alloc(${Math.round(1e7 / availableParallelism())}, 1))
}`

// Both sides use the same tools. The sandbox would hide those in a home folder.
process.env['PATH'] = [dirname(process.execPath), GO, '/usr/bin', process.env['PATH']].join(delimiter)

/** @returns the seconds until the app's page has the words */
async function byHand(cwd: string, commands: string, start: string, words: string): Promise<number> {
  const port = await freePort()
  const env = { ...childEnvironment(process.env), HOME: cwd, CI: 'true', PORT: String(port) }
  const script = `nice -n 10 sh -c '${commands}' && exec ${start}`
  const child = spawn('sh', ['-c', script], { cwd: join(cwd, 'by-hand'), env, stdio: ['ignore', 'ignore', 'inherit'] })
  const exited = once(child, 'exit')
  try {
    return await untilServed(
      port,
      words,
      exited.then(() => assert.fail(`${script} has failed`)),
    )
  } finally {
    child.kill()
    await exited
  }
}

async function measureDeploys(cluster: BuildCluster, round: number): Promise<void> {
  const page = readFileSync(join(fetchedApp('new-nextjs'), 'app/app/page.tsx'), 'utf8')
  const folders = ['by-hand', 'app'].map((name) => join(cluster.cwd, name))
  for (const folder of folders) await execute('cp', ['-a', join(fetchedApp('new-nextjs'), 'app'), folder])
  const rows = { 'First build': 'npm ci --no-audit --no-fund && npm run build', 'One-line change': 'npm run build' }
  for (const [row, commands] of Object.entries(rows)) {
    for (const folder of folders) writeFileSync(join(folder, 'app/page.tsx'), page.replace('Hello world!', row))
    await compare(cluster, {
      row,
      round,
      byHand: () => byHand(cluster.cwd, commands, 'node_modules/.bin/next start', row),
      isApart: flags.apart,
    })
  }
}

async function measureLanguage(
  cluster: BuildCluster,
  language: string,
  app: LanguageApp,
  round: number,
): Promise<void> {
  const { cwd } = cluster
  const folders = ['by-hand', 'app'].map((name) => join(cwd, name))
  for (const folder of folders) await writeFolder(folder, app.files)

  await byHand(cwd, `${app.install} && ${app.build}`, app.start, 'TITLE')
  if (app.lockFile) cpSync(join(cwd, 'by-hand', app.lockFile), join(cwd, 'app', app.lockFile))
  const first = await cluster.deploy('app', { build: true })

  const row = `One-line change in ${language}`
  const [file = '', code = ''] = Object.entries(app.files)[0] ?? []
  const builder = /Building app-web on \S+/.exec(first)?.[0]

  for (let change = 0; change < CHANGES_PER_ROUND; change++) {
    const words = `Change ${change}`
    for (const folder of folders) writeFileSync(join(folder, file), code.replace('TITLE', words))
    const output = await compare(cluster, {
      row,
      words,
      round: round + change,
      byHand: () => byHand(cwd, app.build, app.start, words),
      isApart: false,
    })

    assert.ok(builder && output.includes(builder), `The build has not returned to its cache:\n${output}`)
    assert.doesNotMatch(output, INSTALLS_PACKAGES)
  }
}

async function measureVariable({ cwd, port, deploy }: BuildCluster): Promise<void> {
  const main = join(cwd, 'app/small/main.cjs')
  mkdirSync(join(main, '..'), { recursive: true })
  writeFileSync(
    main,
    "require('http').createServer((_, response) => response.end(process.env.BANNER)).listen(process.env.PORT)",
  )
  const web = { path: 'small', build: { command: 'sleep 5' }, command: 'node main.cjs' }
  await deploy('app', { ...web, env: { BANNER: 'first' } })
  const deployed = deploy('app', { ...web, env: { BANNER: 'second' } })
  const seconds = await untilServed(port, 'second', deployed)
  await deployed
  const own = await freePort()
  const child = spawn(process.execPath, [main], { env: { PORT: String(own), BANNER: 'second' } })
  const baseline = await untilServed(own, 'second', once(child, 'spawn')).finally(() => child.kill())
  record({
    'Changed variable, s': seconds,
    "The app's own start, s": baseline,
    'Changed variable, s more': seconds - baseline,
  })
}

/** Sends requests at a fixed rate until the work has ended. */
async function visitDuring(port: number, work: Promise<unknown>) {
  const visits: Promise<number | undefined>[] = []
  const timer = setInterval(() => {
    const startMs = performance.now()
    visits.push(
      visit(port, 'site.example').then(
        () => performance.now() - startMs,
        () => undefined,
      ),
    )
  }, VISIT_EVERY_MS)
  await work.finally(() => clearInterval(timer))
  const times = (await Promise.all(visits)).filter((ms) => ms !== undefined).sort((a, b) => a - b)
  return {
    count: visits.length,
    failed: visits.length - times.length,
    p99: times[Math.floor(times.length * 0.99)] ?? Number.NaN,
  }
}

async function measureVisitors({ cwd, port, deploy }: BuildCluster): Promise<void> {
  const label = { node: 'builder' }
  const site = "require('http').createServer((_, response) => response.end('x'.repeat(1e3))).listen(process.env.PORT)"
  for (const [name, code] of Object.entries({ site, hog: HOG })) {
    mkdirSync(join(cwd, name))
    writeFileSync(join(cwd, name, 'main.cjs'), code)
  }
  await deploy('site', { command: 'node main.cjs', label })
  // The first requests compile the code on their path.
  await visitDuring(port, setTimeout(IDLE_MS))
  const idle = await visitDuring(port, setTimeout(IDLE_MS))
  const build = { command: `${'node main.cjs & '.repeat(availableParallelism())}wait`, memory: 1_500 }
  const busy = await visitDuring(port, assert.rejects(deploy('hog', { build, label }), /ran out of memory/))
  record({
    'Requests during the build': busy.count,
    'Failed requests': busy.failed,
    'p99 during the build, ms': busy.p99,
    'p99 while idle, ms': idle.p99,
    'p99, ratio': busy.p99 / idle.p99,
  })
}

await runRounds(Number(flags.rounds), async (cleanup, round) => {
  for (const [language, app] of Object.entries(LANGUAGE_APPS)) {
    if (!isChosen(language.toLowerCase())) continue
    await withCleanup(async (own) => measureLanguage(await startBuildCluster(own), language, app, round))
  }
  if (!['deploys', 'variable', 'visitors'].some(isChosen)) return

  const cluster = await startBuildCluster(cleanup)
  if (isChosen('deploys')) await measureDeploys(cluster, round)
  if (isChosen('variable')) await measureVariable(cluster)
  if (isChosen('visitors')) await measureVisitors(cluster)
})
