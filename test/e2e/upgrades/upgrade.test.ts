import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { test } from 'node:test'
import { SANDBOX } from '../../../scripts/parts.ts'
import { callMethod, signIn } from '../support/node-api.ts'
import { freePort, makeHome, type NodeProcess, P2P, p2p, startNode } from '../support/node-process.ts'
import { packReleaseAs } from '../support/release-tarball.ts'

interface Program {
  version: string
  upgrade?: { state: string; reason?: string }
}

/** Returns the node and cluster identity that the node reported at each start. */
const identitiesOf = (node: NodeProcess): string[] =>
  node.events.flatMap((event) =>
    event.type === 'ready' ? [`${event.nodeId} ${event.cluster} ${event.caFingerprint}`] : [],
  )

test('upgrades a worker and then the coordinator in place, and rolls back a broken release automatically', {
  skip: typeof process.execve !== 'function' && 'this Node cannot replace a running program',
}, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const { version: installed } = JSON.parse(readFileSync(join(P2P, '../../package.json'), 'utf8')) as {
    version: string
  }
  const [major = '0', minor = '0'] = installed.split('.')
  const next = `${major}.${minor}.901`
  const broken = `${major}.${minor}.902`
  const goodTarball = packReleaseAs(next, join(cwd, 'next'))
  const brokenTarball = packReleaseAs(broken, join(cwd, 'broken'), (folder) =>
    writeFileSync(join(folder, 'dist/p2p.js'), "throw new Error('broken on purpose')\n"),
  )

  const port = await freePort()
  const common = { bind_address: '127.0.0.1' }
  const env = { PATH: [process.env['PATH'], SANDBOX].join(delimiter) }
  const start = (file: string): NodeProcess => startNode(t, file, { cwd, env, isReplaceable: true })
  const coordinator = start(home.config('coordinator-1', { ...common, port, coordinator_mode: true }))
  await coordinator.ready()
  const workerFile = home.config('worker-1', {
    ...common,
    port: await freePort(),
    coordinator_addresses: [`127.0.0.1:${port}`],
  })
  const worker = start(workerFile)
  await worker.event('joined')

  const run = async (expected: number, ...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await p2p(args, { cwd })
    const logs = `${worker.output()}\n${coordinator.output()}`
    assert.equal(code, expected, `p2p ${args.join(' ')}\n${stdout}${stderr}\n${logs}`)
    return stdout + stderr
  }
  await run(0, 'login')
  const { url, operatorFile = '' } = await coordinator.ready()
  const api = { url, ...(await signIn(url, operatorFile)) }
  const programOf = async (node: string): Promise<Program> =>
    (await callMethod(api, { method: 'program/get_program', node, timeoutMs: 20_000 })) as Program
  const versions = async (): Promise<string[]> => [
    (await programOf('worker-1')).version,
    (await programOf('coordinator-1')).version,
  ]
  assert.deepEqual(await versions(), [installed, installed])

  // A node whose config file has a typo refuses, and keeps its process.
  const valid = readFileSync(workerFile, 'utf8')
  writeFileSync(workerFile, `${valid}\nprot: 1\n`)
  assert.match(
    await run(1, 'upgrade', goodTarball),
    /worker-1: failed: .*nothing was changed: .*worker-1\.yaml:\d+:1: /,
  )
  writeFileSync(workerFile, valid)
  assert.equal(identitiesOf(worker).length, 1)

  // Nodes of both versions can call each other in one cluster.
  await run(0, 'upgrade', goodTarball, '--node', 'worker-1')
  assert.deepEqual(await versions(), [next, installed])
  const workerApi = { ...api, url: (await worker.ready()).url }
  const asked = { method: 'program/get_program', node: 'coordinator-1', timeoutMs: 20_000 }
  assert.equal(((await callMethod(workerApi, asked)) as Program).version, installed)

  const ended = await run(0, 'upgrade', goodTarball)
  assert.match(ended, /Skipped: worker-1 already runs [^]*coordinator-1: done[^]*Done: p2p-core/)
  assert.match(
    ended,
    /The p2p CLI is version \S+, but the cluster runs \S+901\. To update: npm install --global \S+901\.tgz\n/,
  )
  assert.match(await run(0, 'nodes'), /The p2p CLI is version \S+, but the cluster runs \S+901\./)
  assert.deepEqual(await versions(), [next, next])

  // A build's sandbox has the packages of the new release, which are links to the installed ones.
  mkdirSync(join(cwd, 'app'))
  writeFileSync(join(cwd, 'app/build.sh'), 'echo "sleep 86400" > start.sh')
  const services = { app: { path: '.', build: 'sh build.sh', command: 'sh start.sh' } }
  writeFileSync(join(cwd, 'app/p2p.yaml'), JSON.stringify({ name: 'built', services }))
  await run(0, 'deploy', 'app', '--healthy-for', '1s')

  // The upgrade fails on the worker, which rolls back automatically. The coordinator is not touched.
  const failed = await run(1, 'upgrade', brokenTarball)
  assert.match(failed, /worker-1: returned: [^\n]*broken on purpose[^]*Failed: p2p-core/)
  assert.deepEqual(await versions(), [next, next])
  assert.equal((await programOf('worker-1')).upgrade?.state, 'returned')

  // The processes and member identities never changed.
  for (const node of [worker, coordinator]) {
    process.kill(node.pid, 0)
    const told = identitiesOf(node)
    assert.ok(told.length >= 2, 'it was ready more than once')
    assert.equal(new Set(told).size, 1, told.join('\n'))
  }
  assert.equal(await worker.stop(), 0)
  assert.equal(await coordinator.stop(), 0)
})
