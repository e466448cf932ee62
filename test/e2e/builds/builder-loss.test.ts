import assert from 'node:assert/strict'
import { existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { eventually, p2p, p2pRunner } from '../support/node-process.ts'
import { startVisitedNode } from '../support/visited-node.ts'

/** The node whose log marks each step of a deploy, and that line. */
const STEPS = [
  ['runner', 'Build started'],
  ['runner', 'Build ended'],
  ['c1', 'A deployment was changed'],
  ['runner', 'app is listening'],
] as const

test('a deploy survives the loss of its builder with all its files at each step', async (t) => {
  const { cwd, cluster, visit } = await startVisitedNode(t)
  for (const nodeId of ['runner', 'idle']) await (await cluster.addWorker(nodeId, {})).event('joined')
  const json = async (...args: string[]) => JSON.parse(await p2pRunner({ cwd })(...args, '-o', 'json'))
  const stored = (nodeId: string, name: string): string => join(cwd, 'data', nodeId, name)
  const deploy = async (version: number) => {
    const web = { path: '.', hosts: ['app.example'], 'healthy-for': '1s', label: { node: 'runner' } }
    // Copying this much takes long enough to be interrupted.
    const build = { command: 'head -c 20000000 /dev/urandom >blob', label: { role: 'worker' } }
    await writeFolder(join(cwd, 'app'), {
      'p2p.yaml': JSON.stringify({ name: 'app', services: { web: { ...web, build, command: 'node main.cjs' } } }),
      'main.cjs': `const { size } = require('fs').statSync('blob')
require('http').createServer((_, response) => response.writeHead(size === 2e7 ? ${200 + version} : 500).end())
  .listen(process.env.PORT, () => console.log('app is listening'))`,
    })
    return p2p(['deploy', 'app'], { cwd })
  }

  const first = await deploy(0)
  assert.match(first.stdout + first.stderr, /Building app-web on runner/)
  const fetched = cluster.nodes['runner']?.output().match(/Artifact fetched.*bytes=\d{8}.*/g)
  assert.equal(fetched?.length, 1)
  assert.match(fetched[0], /its own build/, 'the large layer does not travel back')

  let served = 200
  for (const [at, [nodeId, line]] of STEPS.entries()) {
    const runner = cluster.nodes['runner']
    const watched = cluster.nodes[nodeId]
    assert.ok(runner && watched)
    const seen = watched.output().split(line).length
    watched.whenWritten(new RegExp(`^(?:[^]*?${line}){${seen}}`), () => runner.kill('SIGKILL'))
    const deployed = deploy(at + 1)
    const isKilled = await Promise.race([runner.exited.then(() => true), deployed.then(() => false)])
    assert.ok(isKilled, `the deploy has ended before "${line}"`)
    for (const name of ['builds', 'artifacts', 'bundles']) {
      assert.ok(existsSync(stored('runner', name)), name)
      rmSync(stored('runner', name), { recursive: true, maxRetries: 10 })
    }
    await cluster.launch('runner').ready()
    if ((await deployed).code === 0) served = 201 + at
    await eventually(
      () => visit('app.example'),
      (status) => status === served,
    )
    const history = JSON.stringify(await json('history', 'app-web'))
    const bundles = readdirSync(stored('c1', 'artifacts'))
    const named = [...history.matchAll(/"artifact":"(\w{64})"/g)]
    assert.ok(named.length > 0, history)
    for (const [, digest] of named) assert.ok(bundles.includes(`${digest}.bundle`), `after "${line}"`)
  }
  assert.notEqual(served, 200, 'a deploy has finished')
})
