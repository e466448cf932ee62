/* Kills, reloads and upgrades a node's process while its services and its gateway work. */
import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { setTimeout as pause } from 'node:timers/promises'
import { processesWith, residentOf } from '../../../src/runtime/processes/linux-processes.ts'
import { MARK_VARIABLE } from '../../../src/runtime/processes/orphan-reaper.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { withCleanup } from '../../support/cleanup.ts'
import {
  type Cleanup,
  eventually,
  freePort,
  makeHome,
  type NodeProcess,
  p2p,
  p2pRunner,
  startNode,
} from '../support/node-process.ts'
import { packReleaseAs } from '../support/release-tarball.ts'

const SEED = Number(process.env['P2P_TEST_SEED'] ?? 1)
const KILLS = Number(process.env['P2P_TEST_KILLS'] ?? 3)
/** What a node logs while it starts. A kill follows one of these closely. */
const MOMENTS = [/Adopted running service/g, /\| Starting /g, /Ready: /g]

/** An echo server. A second instance cannot take its fixed port, and says so. */
const STORE = `const net = require('net'), { appendFileSync } = require('fs')
const note = (event) => appendFileSync(process.env.NOTES + '/store', event + '\\n')
net.createServer().on('error', () => note('second writer')).listen(process.env.LOCK, () => note('started with ' + process.env.KEY))
net.createServer((socket) => socket.on('error', () => {}).pipe(socket)).listen(process.argv[2], '127.0.0.1')
process.on('SIGTERM', () => setTimeout(() => process.exit(note('stopped')), 300))`

/** Logs numbered lines, and responds with their count through the one connection that it has opened to the store. */
const WEB = `let count = 0
setInterval(() => console.log('line ' + ++count + ' ' + process.env.KEY), 10)
const store = require('net').connect(process.env.STORE_PORT, '127.0.0.1')
require('http').createServer((_, response) => {
  store.once('data', (echo) => response.end(process.pid + ' ' + echo)).write(String(count))
}).listen(process.env.PORT)`

const BOX = `i=0; while sleep 0.05; do i=$((i+1)); echo "line $i"; done`

test(
  'services and the gateway outlive the node process',
  {
    skip: process.platform !== 'linux' && 'only Linux has a shim',
  },
  (t) => withCleanup((cleanup) => restartInEveryWay(t, cleanup)),
)

async function restartInEveryWay(t: TestContext, cleanup: Cleanup): Promise<void> {
  const engine = NO_ENGINE ? undefined : await startEngine()
  cleanup.after(() => engine?.stop())
  const home = makeHome(cleanup)
  const cwd = home.directory
  const port = await freePort()
  const httpPort = await freePort()
  const httpsPort = await freePort()
  const lock = await freePort()
  const config = home.config('c1', {
    port,
    bind_address: '127.0.0.1',
    coordinator_mode: true,
    rate_limit_enabled: false,
    ...(engine && { container_engine: `unix://${engine.socketPath}` }),
  })
  const state = join(cwd, 'data/c1')
  const notes = join(cwd, 'notes')
  const node: NodeProcess = startNode(cleanup, config, { cwd, isAlone: true })
  const env = engine && { DOCKER_HOST: `unix://${engine.socketPath}` }
  const run = p2pRunner({ cwd, ...(env && { env }) })
  const count = (pattern: RegExp): number => node.output().match(pattern)?.length ?? 0
  const until = async (isTrue: () => boolean | Promise<boolean>): Promise<void> => {
    await eventually(async () => isTrue(), Boolean).catch(() => assert.fail(`${String(isTrue)}\n${ownLog(node)}`))
  }
  const nodePid = (): number => Number([...node.output().matchAll(/\| Starting .*pid=(\d+)/g)].at(-1)?.[1])
  const isReady = (): boolean => node.output().lastIndexOf('Ready: ') > node.output().lastIndexOf('| Starting ')
  const killNode = async (): Promise<void> => {
    const starts = count(/\| Starting /g)
    process.kill(nodePid(), 'SIGKILL')
    await until(() => count(/\| Starting /g) > starts)
  }
  const visit = (): Promise<string> =>
    new Promise((resolve, reject) => {
      const options = { host: '127.0.0.1', port: httpPort, agent: false, headers: { host: 'shop.example' } }
      get(options, (response) => resolve(text(response).then((body) => `${response.statusCode} ${body}`))).on(
        'error',
        reject,
      )
    })
  const processes = async (service: string): Promise<string> =>
    (await processesWith(MARK_VARIABLE, (mark) => mark.startsWith(state) && mark.includes(`#${service}`))).join()
  // A stopped container stays until a node has set its files aside, which the node does in another container.
  const containers = (): string => engine?.docker('ps', '--quiet', '--filter=name=box') ?? ''
  const everything = async () => [await processes('shop-store'), await processes('shop-web'), containers()]
  const linesOf = async (service: string): Promise<string[]> =>
    (await run('logs', service, '--grep', 'line', '--limit', '100000')).match(/\bline \d+.*/g) ?? []
  const numbersOf = (lines: string[]): number[] => lines.map((line) => Number(line.split(' ')[1]))
  const upTo = (last: number): number[] => Array.from({ length: last }, (_, index) => index + 1)
  /** Returns the numbers that a service has logged, once they include the lines that the node has printed so far. */
  const logged = async (service: string): Promise<number[]> => {
    const printed = node.output().match(new RegExp(`(?<=Service\\.${service} +\\| )line \\d+`, 'g')) ?? []
    const last = numbersOf(printed).at(-1) ?? 0
    const numbers = await eventually(
      async () => numbersOf(await linesOf(service)),
      (all) => all.some((number) => number > last),
    )
    return numbers
  }
  const writers = ['shop-web', ...(engine ? ['box'] : [])]

  await until(isReady)
  mkdirSync(notes)
  mkdirSync(join(cwd, 'shop'))
  const shared = { path: '.', secrets: { KEY: 'key' }, grant: ['net', `write=${notes}`] }
  const services = {
    store: { ...shared, command: 'node store.js {port}', ports: { echo: 0 }, env: { NOTES: notes, LOCK: `${lock}` } },
    web: {
      path: '.',
      secrets: { KEY: 'web-key' },
      command: 'node web.js',
      hosts: ['shop.example'],
      uses: { store: 'store:echo' },
      env: { STORE_PORT: '{uses:store.port}' },
    },
    job: { ...shared, command: `sh job.sh ${notes}`, cron: '0 0 29 2 *', retries: 0 },
  }
  const job = 'echo ran >>$1/job; until [ -e $1/finish ]; do sleep 0.1; done; echo last words; exit 7'
  const files = {
    'p2p.yaml': JSON.stringify({ name: 'shop', services }),
    'store.js': STORE,
    'web.js': WEB,
    'job.sh': job,
  }
  for (const [name, content] of Object.entries(files)) writeFileSync(join(cwd, 'shop', name), content)
  const setSecret = async (name: string, input: string): Promise<void> =>
    assert.equal((await p2p(['secrets', 'set', name], { cwd, input })).code, 0)
  await run('login', '--credential-file', join(state, 'operator.json'))
  await Promise.all([
    setSecret('shop/key', 'first-key'),
    setSecret('shop/web-key', 'never-in-a-log'),
    run('gateways', 'add', 'c1', '--http-port', `${httpPort}`, '--https-port', `${httpsPort}`),
  ])
  await engine?.load(await busyboxImage({ Cmd: ['sh', '-c', BOX], StopSignal: 'SIGKILL' }), 'box:1')
  await Promise.all([
    run('deploy', 'shop', '--healthy-for', '1s'),
    engine && run('deploy', '--image', 'box:1', '--grant', 'net', '--healthy-for', '1s'),
  ])
  const before = await everything()
  const [, webPid] = (await eventually(visit, (page) => page.startsWith('200'))).split(' ')
  const served = new RegExp(`^200 ${webPid} \\d+$`)

  await t.test('a reload with an invalid configuration names the line and changes nothing', async () => {
    const valid = readFileSync(config, 'utf8')
    const pid = nodePid()
    appendFileSync(config, 'log_levle: DEBUG\n')
    const refused = await p2p(['service', 'reload', '--config', config], { cwd })
    assert.equal(refused.code, 2)
    assert.match(refused.stderr, new RegExp(`c1\\.yaml:${valid.split('\n').length}:`))
    node.kill('SIGUSR2')
    await until(() => /Reload refused.*c1\.yaml:\d+:/.test(node.output()))
    writeFileSync(config, valid.replace('"c1"', '"c2"'))
    assert.match((await p2p(['service', 'reload', '--config', config], { cwd })).stderr, /node_id has changed/)
    writeFileSync(config, valid.replace(`\nport: ${port}`, `\nport: ${httpPort}`))
    assert.match(
      (await p2p(['service', 'reload', '--config', config], { cwd })).stderr,
      /c1\.yaml:\d+:\d+: port \d+ on \S+ is already in use\. .* change port\n/,
    )
    writeFileSync(config, valid)
    assert.equal(nodePid(), pid)
  })

  await t.test('a reload, an upgrade and a rollback fail no request, and log every line once', async () => {
    const version = (await run('--version')).trim().replace(/\d+$/, '901')
    const next = packReleaseAs(version, join(cwd, 'next'))
    const broken = packReleaseAs(version.replace(/1$/, '2'), join(cwd, 'broken'), (folder) =>
      writeFileSync(join(folder, 'dist/p2p.js'), "throw new Error('broken on purpose')\n"),
    )
    const pages: string[] = []
    const done = new AbortController()
    const visiting = (async () => {
      while (!done.signal.aborted) pages.push(await pause(50).then(visit).catch(String))
    })()
    try {
      appendFileSync(config, 'labels: { reloaded: "yes" }\n')
      await run('service', 'reload', '--config', config)
      assert.match(await run('nodes', '--output', 'json'), /"reloaded": "yes"/)
      await run('upgrade', next)
      assert.match((await p2p(['upgrade', broken], { cwd })).stderr, /broken on purpose/)
    } finally {
      done.abort()
      await visiting
    }
    assert.deepEqual(
      pages.filter((page) => !served.test(page)),
      [],
      ownLog(node),
    )
    assert.equal(count(/Gateway is accepting/g), 2, 'only the upgrade has replaced the gateway')
    assert.deepEqual(await everything(), before)
    for (const service of writers) {
      const numbers = await logged(service)
      assert.deepEqual(numbers, upTo(numbers.length))
    }
  })

  await t.test(`kills at random moments lose no process, connection or log line (seed ${SEED})`, async () => {
    const random = new SimulatedRandom(SEED)
    const command = engine && p2p(['exec', 'box', '--', 'sleep', '4321'], { cwd })
    const hasCommand = (): boolean => engine?.docker('top', containers()).includes('sleep 4321') ?? false
    if (engine) await until(hasCommand)
    await killNode()
    // The gateway finds no node, and asks it to dial back.
    const [early] = await Promise.all([visit(), until(isReady)])
    assert.match(early, /^(200|503) /, 'a request waits for the node, but not forever')
    for (let kill = 0; kill < KILLS; kill++) {
      await killNode()
      const start = node.output().lastIndexOf('| Starting ')
      const moment = MOMENTS[kill % MOMENTS.length] as RegExp
      await new Promise<void>((resolve) => node.whenWritten(new RegExp(`^[^]{${start}}[^]*?${moment.source}`), resolve))
      await pause(random.float() * 100)
    }
    await until(isReady)
    assert.match(await eventually(visit, (page) => page.startsWith('200')), served)
    assert.deepEqual(await everything(), before)
    await command
    await until(() => !hasCommand())
    for (const service of writers) {
      const numbers = [...new Set(await logged(service))].sort((a, b) => a - b)
      assert.deepEqual(numbers, upTo(numbers.length))
    }
    assert.doesNotMatch(node.output(), /never-in-a-log/)
    t.diagnostic(`private memory of the shim: ${(await residentOf(node.pid))?.own} bytes`)
  })

  await t.test('a job that exits while the node is away runs once, and keeps its output and exit code', async () => {
    const waiting = p2p(['jobs', 'run', 'shop-job'], { cwd })
    await until(() => existsSync(join(notes, 'job')))
    process.kill(nodePid(), 'SIGSTOP')
    writeFileSync(join(notes, 'finish'), '')
    await until(async () => (await processes('shop-job')) === '')
    await killNode()
    assert.equal((await waiting).code, 7)
    await until(isReady)
    await until(async () => /last words/.test(await run('logs', 'shop-job')))
    assert.equal(readFileSync(join(notes, 'job'), 'utf8'), 'ran\n')
  })

  await t.test('a kill during an update leaves one writer, with the new secret', async () => {
    const events = (): string => readFileSync(join(notes, 'store'), 'utf8')
    await setSecret('shop/key', 'second-key')
    const deploying = p2p(['deploy', 'shop', '--healthy-for', '1s'], { cwd })
    await until(() => events().includes('stopped'))
    await killNode()
    await until(isReady)
    await deploying
    await until(async () => events().endsWith('started with second-key\n') && (await processes('shop-store')) !== '')
    assert.doesNotMatch(events(), /second writer/)
    assert.ok(!(await processes('shop-store')).split(',').some((pid) => before[0]?.split(',').includes(pid)))
  })

  await t.test('SIGKILL of the main process still takes everything with it', async () => {
    node.kill('SIGKILL')
    assert.equal(await node.exited, 'SIGKILL')
    await until(async () => (await everything()).join('') === '')
    await assert.rejects(visit(), /ECONNREFUSED/)
  })

  await t.test('SIGTERM still stops the services gracefully', async () => {
    writeFileSync(join(notes, 'store'), '')
    const next = startNode(cleanup, config, { cwd, isAlone: true })
    await until(() => next.output().includes('Ready: ') && readFileSync(join(notes, 'store'), 'utf8') !== '')
    assert.equal(await next.stop(), 0)
    assert.equal(readFileSync(join(notes, 'store'), 'utf8'), 'started with second-key\nstopped\n')
    await until(async () => (await everything()).join('') === '')
  })
}

function ownLog(node: NodeProcess): string {
  return node.output().replace(/^.*\| line \d+.*\n/gm, '')
}
