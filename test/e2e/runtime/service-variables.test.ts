import assert from 'node:assert/strict'
import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { ReleaseCommandRunner } from '../../../src/deploy/agent/release-command-runner.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { deployment } from '../../unit/deploy/plan/fixture.ts'
import { eventually } from '../support/node-process.ts'
import { startServices } from '../support/service-node.ts'

const ENV = { GIVEN: '{port} $HOME\n"ü"', BOTH: 'deployment' }
const MANIFEST = { env: { BOTH: 'manifest', DB: '{data}/db' } }
const CODE = {
  definition: `import { defineService, method } from 'p2p-core/service'
const atLoad = { ...process.env }
export default defineService({
  name: 'shop', version: '1.0.0', description: 'x',
  methods: { env: method({ description: 'x', public: true, handler: () => atLoad }) },
})`,
  program:
    'console.log(JSON.stringify([process.env.GIVEN, process.env.BOTH]).replace(/^/, "has ")); setInterval(() => {}, 1000)',
}

for (const kind of ['process', 'thread'] as const) {
  test(`gives a renamed TypeScript service its variables before its code loads (${kind})`, async (t) => {
    const manifest = JSON.stringify({ name: 'staging', renamedFrom: 'shop', kind, ...MANIFEST })
    const node = await startServices(t, { 'shop/main.js': CODE.definition, 'shop/manifest.json': manifest })
    await node.manager.settled()
    await node.manager.host.deploy(node.spec('shop', { name: 'staging', generation: 1, env: ENV }))
    const { GIVEN, BOTH, DB } = (await node.call('staging/env')) as Record<string, string>
    assert.deepEqual({ GIVEN, BOTH }, ENV)
    assert.match(DB ?? '', /staging.data.db$/)
    assert.equal(process.env.GIVEN, undefined)
  })
}

test('gives a program and its commands the same variables, and logs a release command', async (t) => {
  const exec = { command: process.execPath, args: ['app.cjs'], env: { BOTH: 'exec' } }
  const node = await startServices(t, {
    'shop/app.cjs': CODE.program,
    'shop/manifest.json': JSON.stringify({ name: 'shop', exec, ...MANIFEST }),
  })
  await node.manager.settled()
  const spec = node.spec('shop', { name: 'shop', generation: 1, env: ENV })
  await node.manager.host.deploy(spec)
  const isLogged = (line: string) => (): boolean => node.log.some(({ message }) => message === line)
  await node.until(isLogged(`has ${JSON.stringify([ENV.GIVEN, ENV.BOTH])}`))

  let output = Promise.resolve('')
  const takeOutput = (stdout: Readable): void => void (output = text(stdout))
  const args = ['-e', 'console.log("migrated " + process.env.BOTH); process.exitCode = 3']
  const command = { command: process.execPath, args, signal: t.signal, takeOutput }
  assert.equal((await node.manager.host.runCommand('shop', command)).code, 3)
  assert.equal(await output, 'migrated deployment\n')

  const release = { ...command, isRelease: true, takeOutput: () => {} }
  await node.manager.host.runCommand('shop', release, { ...spec, env: { BOTH: 'next' } })
  await node.until(isLogged('migrated next'))
  assert.equal(isLogged('migrated deployment')(), false)
})

test('runs a release command in a shell with the data directory, and kills it when it hangs', async (t) => {
  const manifest = JSON.stringify({ name: 'shop', ...MANIFEST })
  const node = await startServices(t, { 'shop/main.js': CODE.definition, 'shop/manifest.json': manifest })
  await node.manager.settled()
  const clock = new ManualClock()
  const runner = new ReleaseCommandRunner({
    clock,
    log: silentLogger,
    specOf: async () => node.spec('shop', { name: 'shop', generation: 2, env: ENV }),
    run: (command, spec) => node.manager.host.runCommand('shop', command, spec),
    lastRun: () => undefined,
    saveRun: async () => {},
    onChange: () => {},
  })
  t.after(() => runner.stop())
  const start = (command: string): void =>
    runner.setTarget({ id: command, deployment: deployment({ release: { command }, releaseTimeoutMs: 5_000 }) })
  const report = async () => runner.report()
  const ended = () => eventually(report, (now) => now?.state === 'succeeded' || now?.state === 'failed')

  start(`node -p process.env.BOTH > "$DB" && cat "$P2P_DATA/db" && printf 'no newline'`)
  const first = await ended()
  assert.deepEqual([first?.state, first?.output?.lines], ['succeeded', ['deployment', 'no newline']])

  start('no-such-program')
  assert.match((await ended())?.reason ?? '', /^exited with code 127: .*no-such-program: .*not found$/)

  start('trap "" TERM; sleep 600 & echo waiting; wait')
  await eventually(report, (now) => now?.output?.total === 1)
  clock.advance(5_000)
  assert.match((await ended())?.reason ?? '', /^timed out after 5 s/)
})
