/* Moves a cluster between two real releases of Node.js. The kernel, not the node, is asked which binary each process runs. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, realpathSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { FLAWED_NODEJS, nodejsArchive } from '../../../scripts/parts.ts'
import { PINNED_NODE } from '../../../src/base/pinned-node.ts'
import { VERSION } from '../../../src/base/version.ts'
import { pinnedNpmDirectory } from '../../../src/upgrades/releases/own-npm.ts'
import { startNodejsMirror } from '../../support/nodejs-mirror.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort, makeHome, type NodeProcess, P2P, p2p, startNode } from '../support/node-process.ts'
import { packReleaseAs } from '../support/release-tarball.ts'

const FIXED = PINNED_NODE.version
const WEB = `require('http').createServer((_, response) => response.end(process.pid + ' ' + process.version)).listen(process.env.PORT)`

const nodejsOfProcess = (pid: number | string): string =>
  execFileSync(`/proc/${pid}/exe`, ['--version'], { encoding: 'utf8' }).trim().slice(1)
const nodePid = (node: NodeProcess): number =>
  Number([...node.output().matchAll(/\| Starting .*pid=(\d+)/g)].at(-1)?.[1])

function gatewayPids(shim: NodeProcess): string[] {
  const children = readFileSync(`/proc/${shim.pid}/task/${shim.pid}/children`, 'utf8').trim().split(' ')
  return children.filter((pid) => readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('gateway.js'))
}

test('nodes move to another Node.js and back, with the release that they run', {
  skip: isLeftOut('nodejs archives') && 'needs the archives of Node.js for Linux',
}, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory

  // As on a server from `p2p setup`, Node.js and npm are side by side, and not in the PATH.
  execFileSync(
    'tar',
    ['-xzf', nodejsArchive(FLAWED_NODEJS), 'package/bin/node', 'package/include/node/node_version.h'],
    { cwd },
  )
  symlinkSync(realpathSync(join(pinnedNpmDirectory(), 'npm')), join(cwd, 'package/bin/npm'))
  mkdirSync(join(cwd, 'tools'))
  for (const tool of ['sh', 'env']) symlinkSync(join('/bin', tool), join(cwd, 'tools', tool))
  const machine = { cwd, node: join(cwd, 'package/bin/node'), env: { PATH: join(cwd, 'tools') } }

  const port = await freePort()
  const common = { bind_address: '127.0.0.1', rate_limit_enabled: false }
  const coordinatorFile = home.config('c1', { ...common, port, coordinator_mode: true })
  const workerFile = home.config('w1', {
    ...common,
    port: await freePort(),
    coordinator_addresses: [`127.0.0.1:${port}`],
  })
  const coordinator = startNode(t, coordinatorFile, { ...machine, isAlone: true })
  await new Promise<void>((resolve) => coordinator.whenWritten(/Ready: /, resolve))
  // The coordinator has a shim, and the worker replaces its own process.
  let worker = startNode(t, workerFile, { ...machine, isReplaceable: true })
  await worker.event('joined')

  const mirror = await startNodejsMirror(t, FIXED, { [process.arch]: readFileSync(nodejsArchive(FIXED)) })
  const run = async (expected: number, ...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await p2p(args, { cwd, env: { NODEJS_ORG_MIRROR: mirror.url } })
    assert.equal(
      code,
      expected,
      `p2p ${args.join(' ')}\n${stdout}${stderr}\n${worker.output()}\n${coordinator.output()}`,
    )
    return stdout + stderr
  }
  const running = (): string[] => [worker, coordinator].map(nodePid).map(nodejsOfProcess)
  const doctor = (): string =>
    execFileSync('sh', ['-c', '"$@" || :', 'sh', machine.node, P2P, 'doctor', '--config', coordinatorFile], {
      cwd,
      encoding: 'utf8',
    })

  const httpPort = await freePort()
  const visit = (): Promise<string> =>
    new Promise((resolve, reject) => {
      const options = { host: '127.0.0.1', port: httpPort, agent: false, headers: { host: 'shop.example' } }
      get(options, (response) => resolve(text(response))).on('error', reject)
    })
  await run(0, 'login', '--credential-file', join(cwd, 'data/c1/operator.json'))
  await run(0, 'gateways', 'add', 'c1', '--http-port', `${httpPort}`, '--https-port', `${await freePort()}`)
  mkdirSync(join(cwd, 'web'))
  writeFileSync(join(cwd, 'web/app.cjs'), WEB)
  const web = { path: '.', command: 'node app.cjs', hosts: ['shop.example'], labels: { node: 'c1' } }
  writeFileSync(join(cwd, 'web/p2p.yaml'), JSON.stringify({ name: 'shop', services: { web } }))
  await run(0, 'deploy', 'web', '--healthy-for', '1s')
  const firstResponse = await eventually(
    () => visit().catch(String),
    (body) => body.endsWith(` v${FLAWED_NODEJS}`),
  )

  await t.test('status and doctor warn of the flawed version', async () => {
    const status = await eventually(
      () => run(0, 'status'),
      (output) => output.includes('c1, w1 run'),
    )
    assert.match(
      status,
      /Security +c1, w1 run Node\.js 26\.10\.0, which has known security flaws\n.*p2p upgrade --nodejs 26\n/,
    )
    assert.match(doctor(), /26\.10\.0, with known security flaws/)
  })

  await t.test('a Node.js that does not run on the machine changes nothing', async () => {
    execFileSync('cp', ['-r', 'package', 'cut'], { cwd })
    truncateSync(join(cwd, 'cut/bin/node'), 100_000)
    execFileSync('tar', ['-czf', 'cut.tar.gz', 'cut'], { cwd })

    assert.match(
      await run(1, 'upgrade', '--nodejs', 'cut.tar.gz', '--force'),
      /w1: failed: The delivered Node\.js does not run/,
    )
    assert.equal(worker.output().match(/\| Starting .*pid=/g)?.length, 1)
  })

  await t.test('a node that fails on the new Node.js returns to its old one', async () => {
    const picky = packReleaseAs(VERSION.replace(/\d+$/, '902'), join(cwd, 'picky'), (folder) => {
      const entry = join(folder, 'dist/p2p.js')
      const failure = `if (process.version === 'v${FIXED}') throw new Error('not on this Node.js');`
      writeFileSync(entry, readFileSync(entry, 'utf8').replace(/^(#!.*\n)?/, `$1${failure}`))
    })

    assert.match(
      await run(1, 'upgrade', picky, '--nodejs', nodejsArchive(FIXED)),
      /w1: returned: .*not on this Node\.js/,
    )
    assert.deepEqual(running(), [FLAWED_NODEJS, FLAWED_NODEJS])
  })

  await t.test('nodes and gateways move, and programs follow at their next start', async () => {
    const output = await run(0, 'upgrade', '--nodejs', '26')
    assert.ok(output.includes(`From ${VERSION} on Node.js ${FLAWED_NODEJS} to ${VERSION} on Node.js ${FIXED}`), output)
    assert.deepEqual(running(), [FIXED, FIXED])
    await eventually(
      async () => gatewayPids(coordinator).map(nodejsOfProcess).join(),
      (versions) => versions === FIXED,
    )
    assert.doesNotMatch(await run(0, 'status'), /Security/)
    assert.ok(doctor().includes(`${FIXED} for the node, and ${FLAWED_NODEJS} for this command\n`))
    assert.match(output, /These programs have kept running: shop-web\./)
    assert.match(await run(0, 'upgrade', '--nodejs', FIXED), /Skipped: c1 already runs[^]*Nothing to do/)

    assert.equal(
      await eventually(
        () => visit().catch(String),
        (body) => body.includes(' v'),
      ),
      firstResponse,
    )
    await run(0, 'restart', 'shop-web')
    await eventually(visit, (body) => body.endsWith(` v${FIXED}`))
    assert.match(await run(0, 'exec', 'shop-web', '--', 'npm', '--version'), new RegExp(`^${PINNED_NODE.npm}$`, 'm'))
  })

  await t.test('the Node.js stays through a crash, the next release and a new installation', async () => {
    const crashed = nodePid(coordinator)
    process.kill(crashed, 'SIGKILL')
    await eventually(
      async () => nodePid(coordinator),
      (pid) => pid !== crashed,
    )
    await eventually(
      () => p2p(['nodes'], { cwd }),
      ({ stdout }) => /w1 .*alive/.test(stdout),
    )

    await run(0, 'upgrade', packReleaseAs(VERSION.replace(/\d+$/, '901'), join(cwd, 'next')), '--node', 'w1')
    assert.deepEqual(running(), [FIXED, FIXED])
    assert.match(
      await run(1, 'upgrade', '--nodejs', 'installed', '--force'),
      /Refused: node w1 runs \S+901, but your CLI/,
    )

    await worker.stop()
    const pointerFile = join(cwd, 'data/w1/program.json')
    writeFileSync(
      pointerFile,
      JSON.stringify({ ...JSON.parse(readFileSync(pointerFile, 'utf8')), installed: '3.19.2' }),
    )
    worker = startNode(t, workerFile, { ...machine, isReplaceable: true })
    await worker.event('joined')
    assert.match(worker.output(), /The installed version changed/)
    assert.deepEqual(running(), [FIXED, FIXED])
  })

  await t.test('going back needs --force', async () => {
    await eventually(
      () => run(0, 'nodes'),
      (output) => !output.includes('901') && /w1 .*alive/.test(output),
    )
    assert.match(
      await run(1, 'upgrade', '--nodejs', 'installed'),
      /Refused: Node\.js 26\.10\.0 has known security flaws/,
    )

    await run(0, 'upgrade', '--nodejs', 'installed', '--force')
    assert.deepEqual(running(), [FLAWED_NODEJS, FLAWED_NODEJS])
  })

  assert.equal(await worker.stop(), 0)
  assert.equal(await coordinator.stop(), 0)
})
